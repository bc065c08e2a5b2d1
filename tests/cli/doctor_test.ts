// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { createServer as createWebServer } from "node:http";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { main } from "../../tools/tikv.ts";
import { createAuthority } from "../helpers/certificates.ts";
import { temporaryFiles } from "../helpers/command_line.ts";
import { closedAddress } from "../helpers/network_faults.ts";
import { withGrowingTimeout } from "../helpers/growing_timeout.ts";

interface Diagnosis {
  readonly code: number;
  /** The failed checks, in order. */
  readonly bad: readonly string[];
  /** The hints of all checks, without duplicates. */
  readonly advice: readonly string[];
}

type Diagnose = (pd: string, ...args: readonly string[]) => Promise<Diagnosis>;

/** Registers a test. Some faults are diagnosed only when a check times out. */
function doctorTest(title: string, body: (diagnose: Diagnose) => Promise<void>): void {
  test(
    title,
    () =>
      withGrowingTimeout(
        1_500,
        (timeoutMs) =>
          body((pd, ...args) => runDoctor(["--pd", pd, "--timeout-ms", `${timeoutMs}`, ...args])),
      ),
  );
}

async function runDoctor(args: readonly string[]): Promise<Diagnosis> {
  const findings: { what: string; isGood: boolean; advice?: string }[] = [];
  const print = (text: string): Promise<void> => {
    findings.push(JSON.parse(text));
    return Promise.resolve();
  };
  const code = await main(["--json", ...args, "doctor"], print);
  return {
    code,
    bad: findings.filter(({ isGood }) => !isGood).map(({ what }) => what),
    advice: [...new Set(findings.flatMap(({ advice }) => advice ?? []))],
  };
}

function assertHint(diagnosis: Diagnosis, failedChecks: readonly string[], advice: RegExp): void {
  assert.deepEqual(
    [diagnosis.code, diagnosis.bad, diagnosis.advice.length],
    [3, failedChecks, 1],
    JSON.stringify(diagnosis),
  );
  assert.match(diagnosis.advice[0] ?? "", advice);
}

async function withServer(server: Server, work: (address: string) => Promise<void>): Promise<void> {
  const sockets = new Set<Socket>();
  server.on("connection", (socket) => sockets.add(socket));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  try {
    await work(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  } finally {
    for (const socket of sockets) socket.destroy();
    await new Promise((resolve) => server.close(resolve));
  }
}

doctorTest(
  "doctor diagnoses a PD address that points to a store, an HTTP server or an unresponsive port",
  async (diagnose) => {
    await using cluster = await Playground.start({ ports: {} });
    const [pd = ""] = cluster.pdAddresses;
    const store = cluster.stores()[0]?.address ?? "";
    const pdChecks = ["PD as given"];
    assertHint(
      await diagnose(store),
      pdChecks,
      /^this is not PD, but perhaps a store .* port 2379 by default/,
    );
    assertHint(await diagnose(`${pd},${store}`), pdChecks, /^this is not PD, but perhaps a store/);
    await withServer(createWebServer((_, response) => response.end("hello")), async (address) => {
      assertHint(
        await diagnose(address),
        pdChecks,
        /^another program listens there: .* port 2379 by default/,
      );
    });
    for (const server of [createServer(() => {}), createServer((socket) => socket.destroy())]) {
      await withServer(server, async (address) => {
        assertHint(
          await diagnose(address),
          pdChecks,
          /^the port accepts connections but does not respond/,
        );
      });
    }
  },
);

doctorTest("doctor detects mismatches of API version, keyspace and cluster ID", async (diagnose) => {
  await using first = await Playground.start({ apiVersion: "v1", ports: {} });
  await using second = await Playground.start({ apiVersion: "v2", ports: {}, clusterId: 2n });
  const [v1 = "", v2 = ""] = [first, second].map((cluster) => cluster.pdAddresses[0]);
  assertHint(await diagnose(v2), ["read (API version 1)"], /--api-version does not match .* use v2$/);
  assertHint(
    await diagnose(v1, "--api-version", "v2"),
    ["read (API version 2)"],
    /--api-version does not match .* use v1, or v1ttl/,
  );
  assertHint(
    await diagnose(v1, "--keyspace", "orders"),
    ["read (API version 2)"],
    /omit --keyspace$/,
  );
  assertHint(
    await diagnose(v2, "--keyspace", "orders"),
    ["read (API version 2)"],
    /^create the keyspace in PD, or give the name of another/,
  );
  assertHint(await diagnose(`${v1},${v2}`), ["clusters"], /belong to different clusters/);
});

doctorTest("doctor --txn detects regions split at raw keys", async (diagnose) => {
  await using cluster = await Playground.start({ dataMode: "raw", splitKeys: ["m"], ports: {} });
  const [pd = ""] = cluster.pdAddresses;
  assert.equal((await diagnose(pd)).code, 0);
  assertHint(
    await diagnose(pd, "--txn"),
    ["read (API version 1, transactions)"],
    /^regions were split at raw keys, which transactions cannot read: omit --txn/,
  );
});

doctorTest("doctor detects an --address-map that points to the wrong server", async (diagnose) => {
  await using cluster = await Playground.start({ stores: 2, ports: {} });
  const [pd = ""] = cluster.pdAddresses;
  const [first = "", second = ""] = cluster.stores().map(({ address }) => address);
  const map = (...pairs: readonly string[]): string[] => pairs.flatMap((pair) => ["--address-map", pair]);
  const read = ["read (API version 1)"];
  assertHint(
    await diagnose(pd, ...map(`${first}=${pd}`, `${second}=${pd}`)),
    read,
    /^the dialled address is not a store: look at --address-map/,
  );
  assertHint(
    await diagnose(pd, ...map(`${first}=${second}`, `${second}=${first}`)),
    read,
    /^store IDs do not match: does --address-map lead/,
  );
});

doctorTest("[PD-014] doctor checks the TSO servers in microservice mode", async (diagnose) => {
  await using cluster = await Playground.start({ ports: {}, services: {} });
  const [pd = ""] = cluster.pdAddresses;
  assert.deepEqual(await diagnose(pd), { code: 0, bad: [], advice: [] });
  const [tso] = cluster.services.servers();
  const map = `${tso?.address}=${await closedAddress()}`;
  const diagnosis = await diagnose(pd, "--address-map", map);
  assertHint(diagnosis, ["server of timestamps"], /is the target address in --address-map correct/);
});

doctorTest("doctor distinguishes a leaderless region from a store that is down", async (diagnose) => {
  await using cluster = await Playground.start({ stores: 3, ports: {} });
  const [pd = ""] = cluster.pdAddresses;
  await cluster.dropLeader("a");
  assertHint(await diagnose(pd), ["read (API version 1)"], /^a region has no leader/);
  await using other = await Playground.start({ stores: 1, ports: {} });
  const [store] = other.stores();
  await other.stopStore(store?.id ?? 0n);
  assertHint(
    await diagnose(other.pdAddresses[0] ?? ""),
    ["store 1 (up, 9.0.0-beta.2)"],
    /^is the process running/,
  );
});

doctorTest("doctor distinguishes the causes of TLS failures", async (diagnose) => {
  await using file = await temporaryFiles();
  const write = async (name: string, content: string): Promise<string> => {
    await writeFile(file(name), content);
    return file(name);
  };
  const [trustedCa, untrustedCa] = [createAuthority(), createAuthority("Another CA")];
  const identity = trustedCa.issue({ ips: ["127.0.0.1"] });
  const untrustedIdentity = untrustedCa.issue({ ips: ["127.0.0.1"] });
  const caArgs = ["--tls-ca", await write("ca.pem", trustedCa.cert)];
  const untrustedCertArgs = [
    ...["--tls-cert", await write("cert.pem", untrustedIdentity.cert)],
    ...["--tls-key", await write("key.pem", untrustedIdentity.key)],
  ];
  const pdChecks = ["PD as given"];
  await using plaintextCluster = await Playground.start({ ports: {} });
  await using tlsCluster = await Playground.start({ ports: { tls: identity } });
  await using mutualTlsCluster = await Playground.start({
    ports: { tls: { ...identity, ca: trustedCa.cert } },
  });
  const other = trustedCa.issue({ dnsNames: ["tikv.example"] });
  await using otherNameCluster = await Playground.start({ ports: { tls: other } });
  const [noTls = "", tls = "", mutual = "", otherName = ""] = [
    plaintextCluster,
    tlsCluster,
    mutualTlsCluster,
    otherNameCluster,
  ].map((
    cluster,
  ) => cluster.pdAddresses[0]);
  assert.equal((await diagnose(tls, ...caArgs)).code, 0);
  assertHint(await diagnose(tls), pdChecks, /^the servers use TLS: pass --tls-ca/);
  assertHint(
    await diagnose(noTls, ...caArgs),
    pdChecks,
    /^there is no TLS on this port: omit --tls-ca/,
  );
  assertHint(
    await diagnose(tls, "--tls-ca", await write("other.pem", untrustedCa.cert)),
    pdChecks,
    /^--tls-ca has to be the authority that issued the server's certificate/,
  );
  assertHint(await diagnose(otherName, ...caArgs), pdChecks, /^compare the name in the certificate/);
  assertHint(
    await diagnose(mutual, ...caArgs),
    pdChecks,
    /^the servers require a client certificate/,
  );
  assertHint(
    await diagnose(mutual, ...caArgs, ...untrustedCertArgs),
    pdChecks,
    /^the servers may have rejected the certificate of --tls-cert/,
  );
});

doctorTest("doctor reports a region boundary at a raw key next to transactional data", async (diagnose) => {
  for (const key of ["user/ada", "user/zoe", undefined]) {
    await using cluster = await Playground.start({ stores: 1, ports: {} });
    const [pd = ""] = cluster.pdAddresses;
    await using client = await connect(pd);
    if (key !== undefined) await client.transaction((txn) => txn.put(key, "1"));
    await using raw = await connect(pd, { dataMode: "raw" });
    await raw.pd.splitRegions(["user/m"]);
    const diagnosis = await diagnose(pd);
    if (key === undefined) assert.equal(diagnosis.code, 0);
    else assertHint(diagnosis, ["region boundaries"], /merge region/);
  }
});
