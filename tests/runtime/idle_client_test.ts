// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { createHttp2Transport, type Http2Transport } from "../../src/rpc/http2/transport.ts";
import { until } from "../helpers/until.ts";

test("an idle client closes its sockets without an error, and calls that race with the close succeed", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  let transport: Http2Transport | undefined;
  const problems: unknown[] = [];
  await using client = await connect(cluster.pdAddresses, {
    dataMode: "txn",
    idleCloseMs: 5,
    transport: (options) => transport = createHttp2Transport(options),
    observe: (event) => {
      if (event.type === "warning" || ("isError" in event && event.isError)) problems.push(event);
    },
  });
  for (let i = 0; i < 24; i++) {
    await client.transaction((txn) => txn.put("k", `${i}`));
    if (i % 12 === 11) await until(() => transport?.stats().sockets === 0, "the sockets close");
    else await new Promise((resolve) => setTimeout(resolve, i % 12));
  }
  assert.deepEqual(await (await client.snapshot()).get("k"), new TextEncoder().encode("23"));
  assert.deepEqual(problems, []);
});

test("an idle client keeps the process alive until it is closed", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  const program = fileURLToPath(new URL("idle_client_program.ts", import.meta.url));
  const flags = "Deno" in globalThis ? ["run", "-A", "--no-check"] : [];
  const child = spawn(process.execPath, [...flags, program, cluster.pdAddresses.join()], {
    stdio: ["ignore", "pipe", "inherit"],
    timeout: 60_000,
  });
  let output = "";
  child.stdout.on("data", (chunk) => output += chunk);
  assert.deepEqual([(await once(child, "close"))[0], output.trim()], [0, "alive without sockets"]);
});
