// SPDX-License-Identifier: Apache-2.0
// Certificate reload and connection failure logging in long-running commands.

import assert from "node:assert/strict";
import { rm, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { loadConnectOptions } from "../../../cli/args/options.ts";
import { parseCommandLine } from "../../../cli/args/parse.ts";
import { connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { streamTransport, webSocketDialer } from "../../../src/rpc/edge/mod.ts";
import { createAuthority, type Identity } from "../../helpers/certificates.ts";
import { temporaryFiles } from "../../helpers/command_line.ts";
import { RELAY_TOKEN, startRelay } from "../../helpers/relay.ts";
import { startTcpProxy } from "../../helpers/network_faults.ts";
import { until } from "../../helpers/until.ts";

function captureErrors(): { readonly lines: string[] } & Disposable {
  const { error } = console;
  const lines: string[] = [];
  console.error = (line: string): void => void lines.push(line);
  return { lines, [Symbol.dispose]: () => void (console.error = error) };
}

/** Starts a cluster with mTLS. Returns the client's TLS flags, whose files the test can replace. */
async function startTlsFixture(): Promise<
  {
    readonly cluster: Playground;
    readonly address: string;
    readonly flags: string[];
    readonly file: (name: string) => string;
    issue(options?: { readonly isExpired: boolean }): Promise<Identity>;
  } & AsyncDisposable
> {
  const ca = createAuthority();
  const tls = { ca: ca.cert, ...ca.issue({ ips: ["127.0.0.1"] }) };
  const cluster = await Playground.start({ stores: 1, dataMode: "txn", ports: { tls } });
  const file = await temporaryFiles();
  const address = `https://${cluster.pdAddresses[0]?.replace(/.*\/\//, "")}`;
  const issue = async (options?: { readonly isExpired: boolean }): Promise<Identity> => {
    const identity = ca.issue(options);
    for (const [name, pem] of Object.entries(identity)) await writeFile(file(name), pem);
    return identity;
  };
  await writeFile(file("ca"), ca.cert);
  await issue();
  const flags = ["--pd", address, ...["ca", "cert", "key"].flatMap((name) => [`--tls-${name}`, file(name)])];
  const close = async (): Promise<void> => {
    await cluster.close();
    await file[Symbol.asyncDispose]();
  };
  return { cluster, address, flags, file, issue, [Symbol.asyncDispose]: close };
}

test("the relay logs that its certificate has expired, and uses the renewed one without a restart", async () => {
  await using fixture = await startTlsFixture();
  using errors = captureErrors();
  await using relay = await startRelay(...fixture.flags);
  const transport = streamTransport(webSocketDialer(relay.url, { token: RELAY_TOKEN }));
  await fixture.issue({ isExpired: true });
  await assert.rejects(connect(fixture.address, { transport }).then((client) => client.close()), {
    kind: "tls",
  });
  assert.match(errors.lines.join("\n"), /^tikv: warning: 127.*"tls.cert" has expired on/m);
  await fixture.issue();
  await using client = await connect(fixture.address, { transport, dataMode: "txn" });
  await client.transaction((txn) => txn.put("k", "v"));
});

test("while the certificate files are being replaced, a command keeps the last valid ones and warns once", async () => {
  await using fixture = await startTlsFixture();
  using errors = captureErrors();
  const { tls } = await loadConnectOptions(parseCommandLine(["serve-kv", ...fixture.flags]));
  const reload = tls?.reload ?? assert.fail("no reload");
  const renewedIdentity = await fixture.issue();
  assert.equal((await reload()).cert, renewedIdentity.cert);
  await writeFile(fixture.file("cert"), createAuthority().issue().cert);
  for (let i = 0; i < 2; i++) assert.equal((await reload()).cert, renewedIdentity.cert);
  await rm(fixture.file("key"));
  assert.equal((await reload()).key, renewedIdentity.key);
  assert.equal(errors.lines.length, 2);
  assert.match(errors.lines[0] ?? "", /keeping the previous certificates: .*not the key of the certificate/);
  assert.match(errors.lines[1] ?? "", /keeping the previous certificates: --tls-key: cannot read/);
});

test("a long-running command logs each cause of a connection failure once, and logs the reconnection", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  using errors = captureErrors();
  const options = await loadConnectOptions(parseCommandLine(["serve-kv"]));
  await using client = await connect(cluster.pdAddresses, options);
  await client.raw.put("k", "v");
  const { id, address } = cluster.stores()[0] ?? assert.fail();
  await cluster.stopStore(id);
  const read = client.raw.get("k");
  const failures = (): string[] => errors.lines.filter((line) => line.includes("ECONNREFUSED"));
  await until(() => failures().length > 0, "the failure is logged");
  await client.raw.get("k", { timeoutMs: 300 }).catch(() => {});
  await cluster.startStore(id);
  await read;
  assert.deepEqual(failures(), [
    `tikv: warning: the connection to ${address} failed: connection refused (ECONNREFUSED)`,
  ]);
  assert.match(errors.lines.join("\n"), new RegExp(`^tikv: connected to ${address} again after`, "m"));
});

test("a long-running command that reaches PD through a load balancer follows a failover", async () => {
  await using cluster = await Playground.start({ pdMembers: 3, dataMode: "txn", ports: {} });
  using _errors = captureErrors();
  const formerLeader = cluster.pdLeader ?? assert.fail();
  const balancer = await startTcpProxy(cluster.pdAddresses.at(-1) ?? "");
  try {
    const options = await loadConnectOptions(parseCommandLine(["serve-kv"]));
    await using client = await connect(balancer.address, { ...options, dataMode: "txn" });
    const before = await client.pd.timestamp();
    await cluster.transferPdLeader();
    await cluster.stopPd(formerLeader);
    assert.ok(await client.pd.timestamp() > before);
    await client.transaction((txn) => txn.put("k", "v"));
  } finally {
    await balancer.close();
  }
});

test("only long-running commands log connection failures", async () => {
  const logsFailures = async (...args: string[]): Promise<boolean> =>
    (await loadConnectOptions(parseCommandLine(args))).observe !== undefined;
  for (
    const args of [["relay"], ["serve-kv"], ["backup", "d"], ["copy"], ["changes"], ["gc", "--every", "10m"]]
  ) {
    assert.ok(await logsFailures(...args), args.join(" "));
  }
  for (const args of [["gc"], ["get", "k"]]) assert.ok(!await logsFailures(...args), args.join(" "));
});
