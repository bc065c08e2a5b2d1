// SPDX-License-Identifier: Apache-2.0
// The relay and the KV Connect server behind nginx with a minimal configuration.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { promisify } from "node:util";
import { connect } from "../../mod.ts";
import { serveKv } from "../../src/kv_connect/mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { streamTransport, webSocketDialer } from "../../src/rpc/edge/mod.ts";
import { parseAddress } from "../../src/rpc/http2/address.ts";
import { listenRelay } from "../../src/server/relay.ts";
import { createAuthority } from "../helpers/certificates.ts";
import { temporaryFiles } from "../helpers/command_line.ts";
import { RELAY_TOKEN, startRelay } from "../helpers/relay.ts";
import { until } from "../helpers/until.ts";
import { closedAddress } from "../helpers/network_faults.ts";

interface Nginx extends AsyncDisposable {
  readonly address: string;
  readonly caFile: string;
}

async function startNginx(locations: string, { hasTls = false } = {}): Promise<Nginx> {
  const file = await temporaryFiles();
  const ca = createAuthority();
  for (
    const [name, pem] of Object.entries({ ca: ca.cert, ...ca.issue({ ips: ["127.0.0.1"] }) })
  ) {
    await writeFile(file(name), pem);
  }
  const address = await closedAddress();
  const folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((tempName) =>
    `${tempName}_temp_path ${file(tempName)};`
  );
  await writeFile(
    file("nginx.conf"),
    `daemon off; master_process off; pid ${file("pid")}; events {}
    http {
      access_log off; ${folders.join(" ")}
      server {
        listen ${address} ${hasTls ? "ssl http2" : ""};
        ssl_certificate ${file("cert")}; ssl_certificate_key ${file("key")};
        ${locations}
      }
    }`,
  );
  const child = spawn("nginx", ["-p", file(""), "-c", file("nginx.conf"), "-e", "stderr"], {
    stdio: "inherit",
  });
  const closed = once(child, "close");
  // nginx writes its PID file after binding the port.
  await until(() => existsSync(file("pid")) || child.exitCode !== null, "nginx starts");
  assert.equal(child.exitCode, null);
  return {
    address,
    caFile: file("ca"),
    async [Symbol.asyncDispose](): Promise<void> {
      child.kill("SIGKILL");
      await closed;
      await file[Symbol.asyncDispose]();
    },
  };
}

for (const [path, target] of [["/", ""], ["/kv/", "/"]]) {
  test(`Deno.openKv() reads, writes and watches through nginx at ${path}`, async () => {
    await using cluster = await Playground.start({ dataMode: "txn" });
    const warnings: string[] = [];
    await using client = await connect(cluster, {
      timeoutMs: 60_000,
      observe: (event) => void (event.type === "warning" && warnings.push(event.message)),
    });
    await using server = await serveKv(client, { port: 0, accessToken: "a-long-secret" });
    await using nginx = await startNginx(`location ${path} { proxy_pass ${server.url}${target}; }`, {
      hasTls: true,
    });
    const program = join(import.meta.dirname ?? ".", "..", "integrations", "kv_client.ts");
    const run = (token: string): Promise<{ stdout: string }> =>
      promisify(execFile)(
        process.execPath,
        [
          "run",
          "-A",
          "--no-check",
          "--unstable-kv",
          "--cert",
          nginx.caFile,
          program,
          `https://${nginx.address}${path}`,
        ],
        { env: { ...process.env, DENO_KV_ACCESS_TOKEN: token }, timeout: 60_000 },
      );
    assert.equal((await run("a-long-secret")).stdout, "done\n");
    await assert.rejects(run("a-wrong-secret"), /Invalid access token/);
    assert.equal(warnings.filter((text) => text.includes("access token is missing or wrong")).length, 1);
  });
}

test("a client works through nginx and the relay, with the documented WebSocket settings", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  await using relay = await startRelay("--pd", cluster.pdAddresses.join());
  await using nginx = await startNginx(`location / {
    proxy_pass ${relay.url.replace("ws:", "http:")};
    proxy_http_version 1.1;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection upgrade;
  }`);
  const transport = streamTransport(webSocketDialer(`ws://${nginx.address}`, { token: RELAY_TOKEN }));
  await using client = await connect(cluster.pdAddresses, { transport, dataMode: "txn" });
  // Above nginx's limit for a request body.
  const value = Uint8Array.from({ length: 2 << 20 }, (_, index) => index % 251);
  await client.transaction((txn) => txn.put("large", value));
  assert.deepEqual(await (await client.snapshot()).get("large"), value);
});

test("without the WebSocket settings, connecting fails and the relay logs the required proxy settings", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const warnings: string[] = [];
  const relay = await listenRelay({
    token: RELAY_TOKEN,
    route: () => Promise.resolve(parseAddress(cluster.pdAddresses[0] ?? "")),
    warn: (text) => void warnings.push(text),
  });
  try {
    await using nginx = await startNginx(`location / { proxy_pass http://${relay.address}; }`);
    const transport = streamTransport(webSocketDialer(`ws://${nginx.address}`, { token: RELAY_TOKEN }));
    await assert.rejects(connect(cluster.pdAddresses, { transport }), { kind: "connection" });
    assert.match(warnings.join(), /a proxy must use HTTP\/1.1 and forward "Upgrade" and "Connection"/);
  } finally {
    await relay.close(0);
  }
});
