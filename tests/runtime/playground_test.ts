// SPDX-License-Identifier: Apache-2.0
// Tests the playground over TCP in each runtime, both with direct HTTP/2 requests and through its CLI.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { PD } from "../../gen/pdpb_pb.ts";
import { Tikv } from "../../gen/tikvpb_pb.ts";
import { connect } from "../../mod.ts";
import { Pd } from "../../src/pd/mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { createHttp2Transport } from "../../src/rpc/http2/transport.ts";
import type { TransportTlsOptions } from "../../src/rpc/http2/tls.ts";
import { createAuthority } from "../helpers/certificates.ts";
import { bytes, contextFor, leaderAddress, openStream, text, unary } from "../helpers/gen_client.ts";
import { testUnless } from "../helpers/skip.ts";

/** Sends a unary put, a batched get and PD requests over TCP. */
async function roundTrip(cluster: Playground, tls?: TransportTlsOptions): Promise<void> {
  const transport = createHttp2Transport(tls === undefined ? {} : { tls });
  try {
    const region = cluster.regionOf("k");
    const address = leaderAddress(cluster, region);
    const context = contextFor(region);
    await unary(transport, address, Tikv.method.rawPut, { context, key: bytes("k"), value: bytes("v") });
    const stream = openStream(transport, address, Tikv.method.batchCommands);
    stream.send({
      requests: [{ cmd: { case: "RawGet", value: { context, key: bytes("k") } } }],
      requestIds: [5n],
    });
    const [response] = await stream.until(1);
    const cmd = response?.responses[0]?.cmd;
    assert.equal(cmd?.case === "RawGet" && text(cmd.value.value), "v");
    const pd = cluster.pdAddresses[0] ?? "";
    const header = { clusterId: cluster.clusterId };
    const regionResponse = await unary(transport, pd, PD.method.getRegion, { header, regionKey: bytes("k") });
    assert.equal(regionResponse.region?.id, region.id);
    const { members } = await unary(transport, pd, PD.method.getMembers, {});
    assert.deepEqual(members[0]?.clientUrls, [`${tls === undefined ? "http" : "https"}://${pd}`]);
  } finally {
    await transport.close();
  }
}

test("a playground on TCP ports serves plaintext HTTP/2", async () => {
  await using cluster = await Playground.start({ stores: 3, ports: {} });
  await roundTrip(cluster);
});

test("a playground on TCP ports serves TLS, and requires client certificates if it has a CA", async () => {
  const ca = createAuthority();
  const server = ca.issue({ ips: ["127.0.0.1"] });
  const client = ca.issue({ commonName: "client" });
  {
    await using cluster = await Playground.start({ ports: { tls: { cert: server.cert, key: server.key } } });
    await roundTrip(cluster, { ca: ca.cert });
  }
  const tls = { cert: server.cert, key: server.key, ca: ca.cert };
  await using cluster = await Playground.start({ ports: { tls } });
  await roundTrip(cluster, { ca: ca.cert, cert: client.cert, key: client.key });
  await assert.rejects(roundTrip(cluster, { ca: ca.cert }));
});

test("[TST-006] a store stops, restarts on the same port, and moves to a new port", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const transport = createHttp2Transport({});
  try {
    const get = (address: string) => unary(transport, address, Tikv.method.rawGet, {});
    const address = cluster.stores()[0]?.address ?? "";
    await get(address);
    await cluster.stopStore(1n);
    await assert.rejects(get(address), { origin: "transport" });
    await cluster.startStore(1n);
    assert.equal(cluster.stores()[0]?.address, address);
    await get(address);
    await cluster.readdressStore(1n);
    await assert.rejects(get(address), { origin: "transport" });
    await get(cluster.stores()[0]?.address ?? "");
  } finally {
    await transport.close();
  }
});

test("Playground.start() fails if the PD port is in use", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const pdPort = Number(cluster.pdAddresses[0]?.split(":")[1]);
  await assert.rejects(Playground.start({ ports: { pdPort } }), /the port is in use/);
});

interface CommandResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

const COMMAND = fileURLToPath(new URL("../../tools/playground.ts", import.meta.url));

/** Runs the command in the runtime of this test; `onOutput` may stop it with a signal. */
function runCommand(
  args: readonly string[],
  onOutput: (stdout: string, kill: (signal: "SIGINT" | "SIGTERM") => void) => void = () => {},
): Promise<CommandResult> {
  const prefix = "Deno" in globalThis ? ["run", "-A", COMMAND] : [COMMAND];
  const child = spawn(process.execPath, [...prefix, ...args], { stdio: ["ignore", "pipe", "pipe"] });
  let stdout = "";
  let stderr = "";
  child.stderr.on("data", (data) => stderr += String(data));
  child.stdout.on("data", (data) => {
    stdout += String(data);
    // With `child.kill()`, Deno loses the exit code.
    onOutput(stdout, (signal) => process.kill(child.pid ?? 0, signal));
  });
  return new Promise((resolve, reject) => {
    child.once("error", reject);
    child.once("close", (code) => resolve({ code, stdout, stderr }));
  });
}

const testOnUnix = testUnless(process.platform === "win32" && "Windows cannot send a signal to a process");

testOnUnix(
  "the playground command prints its addresses, and stops cleanly on SIGTERM and SIGINT",
  async () => {
    for (const signal of ["SIGTERM", "SIGINT"] as const) {
      let isSignaled = false;
      const args = ["--stores", "2", "--services", "--pd-port", "0"];
      const { code, stdout, stderr } = await runCommand(args, (output, kill) => {
        if (isSignaled || !output.includes("Ctrl-C")) return;
        isSignaled = true;
        kill(signal);
      });
      assert.equal(code, 0, stderr);
      for (
        const part of [
          "pd-1",
          "tso-2",
          "store-2",
          "in memory only",
          `connect("http://127.0.0.1:`,
          "npx @tikv/client --pd 127.0.0.1:",
          `${signal}: stopping`,
        ]
      ) {
        assert.equal(stdout.includes(part), true, `${part} is missing in:\n${stdout}`);
      }
    }
  },
);

test("the playground command applies --cluster-id and rejects invalid IDs", async () => {
  let pending: Promise<bigint> | undefined;
  await runCommand(["--pd-port", "0", "--cluster-id", "18446744073709551615"], (output, kill) => {
    const address = /pd-1 +(\S+)/.exec(output)?.[1];
    if (pending !== undefined || address === undefined || !output.includes("Ctrl-C")) return;
    pending = (async () => {
      await using client = await connect(address);
      return client.clusterId;
    })().finally(() => kill("SIGTERM"));
  });
  assert.equal(await pending, 2n ** 64n - 1n);
  for (const id of ["0", "two", "18446744073709551616"]) {
    const { code, stderr } = await runCommand(["--pd-port", "0", "--cluster-id", id]);
    assert.deepEqual([code, stderr.includes(`--cluster-id is "${id}"`)], [2, true]);
  }
});

test("the playground command logs the request that crashed a store, and restarts the store", async () => {
  const transport = createHttp2Transport();
  let pending: Promise<string[]> | undefined;
  const { stderr } = await runCommand(["--pd-port", "0"], (output, kill) => {
    const address = /store-1 +(\S+)/.exec(output)?.[1];
    if (pending !== undefined || address === undefined || !output.includes("Ctrl-C")) return;
    const destroy = (endKey: string): Promise<string> =>
      unary(transport, address, Tikv.method.unsafeDestroyRange, {
        startKey: bytes("a"),
        endKey: bytes(endKey),
      })
        .then(({ error }) => `returned "${error}"`, () => "failed");
    pending = destroy("").then(async (first) => [first, await destroy("b")]).finally(() => kill("SIGTERM"));
  });
  await transport.close();
  assert.deepEqual(await pending, ["failed", 'returned ""']);
  assert.match(stderr, /^store-1 crashed as TiKV would, and restarted: UnsafeDestroyRange: .*get_end_key/);
});

test("the playground command exits with 1 if the port is in use, and with 2 on usage errors", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const port = cluster.pdAddresses[0]?.split(":")[1] ?? "";
  const portInUseResult = await runCommand(["--pd-port", port]);
  assert.deepEqual(
    [portInUseResult.code, /port is in use\n--pd-port 0 takes a free/.test(portInUseResult.stderr)],
    [1, true],
    portInUseResult.stderr,
  );
  const cases: readonly (readonly [string[], RegExp])[] = [
    [["--stroes", "3"], /unknown option "--stroes", did you mean "--stores"/],
    [["--stores", "many"], /--stores is "many", expected a whole number/],
    [["--api-version", "v3"], /--api-version is "v3", expected v1, v1ttl, v2/],
    [["--tls-cert", "missing.pem"], /TLS needs --tls-cert and --tls-key/],
    [["--keyspace", "a"], /keyspaces need API version "v2"/],
    [["--pd-port", "99999"], /expected 0 to 65535/],
    [["extra"], /extra/],
  ];
  for (const [args, message] of cases) {
    const { code, stderr } = await runCommand(args);
    assert.deepEqual([code, message.test(stderr)], [2, true], stderr);
  }
});

test("a store serves its configuration over HTTP while it is running", async () => {
  await using cluster = await Playground.start({ stores: 2, apiVersion: "v2", ports: {} });
  await using pd = await Pd.connect(cluster.pdAddresses);
  const [first] = await pd.stores();
  assert.ok(first !== undefined);
  const url = `http://${first.statusAddress}`;
  const config = await (await fetch(`${url}/config`)).json();
  assert.deepEqual(config.storage, { "api-version": 2, "enable-ttl": true, "max-key-size": 8192 });
  const notFoundResponse = await fetch(`${url}/nothing`);
  assert.deepEqual([notFoundResponse.status, await notFoundResponse.text()], [404, ""]);
  await cluster.stopStore(first.id);
  await assert.rejects(fetch(`${url}/status`));
  await cluster.startStore(first.id);
  assert.deepEqual(await (await fetch(`${url}/status`)).json(), {});
});
