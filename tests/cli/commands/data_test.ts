// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { test } from "node:test";
import { Playground } from "../../../src/playground/mod.ts";
import { createAuthority } from "../../helpers/certificates.ts";
import { type CliResult, temporaryFiles, tikv } from "../../helpers/command_line.ts";
import { startCliFixture } from "../fixture.ts";
import { closedAddress } from "../../helpers/network_faults.ts";

const V2 = { stores: 2, apiVersion: "v2" } as const;

test("tikv put, get, ttl, cas and delete print results and set exit codes", async () => {
  await using fixture = await startCliFixture(V2);
  const { run } = fixture;
  assert.deepEqual(await run("put", "a", "one", "--ttl", "100"), { code: 0, out: "", err: "" });
  assert.equal((await run("get", "a")).out, "one");
  assert.equal(
    (await run("get", "a", "b", "--json")).out,
    '{"key":"a","value":"one"}\n{"key":"b","value":null}',
  );
  assert.equal((await run("get", "b")).code, 1);
  assert.match((await run("ttl", "a")).out, /^(100|9\d) s$/);
  assert.equal((await run("cas", "a", "two", "--expect", "one")).code, 0);
  assert.equal((await run("cas", "a", "three", "--expect", "one")).code, 1);
  assert.equal((await run("delete", "a")).code, 0);
  assert.equal((await run("get", "a")).code, 1);
});

test("tikv prints and parses keys as utf8, hex or escaped", async () => {
  await using fixture = await startCliFixture(V2);
  const { run } = fixture;
  await run("put", "k\\x00\\xff", "v");
  assert.equal((await run("scan", "--keys-only")).out, "k\\x00\\xff");
  assert.equal((await run("scan", "--keys-only", "--keys", "hex")).out, "6b00ff");
  assert.equal((await run("get", "6b00ff", "--keys", "hex")).out, "v");
  await run("put", "é", "v", "--keys", "utf8");
  assert.equal((await run("get", "c3a9", "--keys", "hex")).code, 0);
});

test("tikv dump and load transfer a range between clusters", async () => {
  await using file = await temporaryFiles();
  await using source = await startCliFixture(V2);
  for (const key of ["a", "b\\x00", "c"]) await source.run("put", key, `value of ${key}`);
  const dumpResult = await source.run("dump");
  await writeFile(file("dump.jsonl"), `${dumpResult.out}\n`);
  await using target = await startCliFixture(V2);
  assert.equal((await target.run("load", file("dump.jsonl"))).out, "3 rows loaded");
  assert.equal((await target.run("get", "b\\x00")).out, "value of b\\x00");
  await writeFile(file("dump.jsonl"), '{"key":"x"}\n');
  const rejected = await target.run("load", file("dump.jsonl"));
  assert.equal(rejected.code, 2);
  assert.match(rejected.err, /line 1 is not/);
});

test("tikv regions, stores and tso print cluster information", async () => {
  await using fixture = await startCliFixture(V2);
  const { run } = fixture;
  const [region] = (await run("regions", "--json")).out.split("\n").map((line) => JSON.parse(line));
  assert.deepEqual([region.start, region.end], ["", ""]);
  assert.equal((await run("stores", "--json")).out.split("\n").length, 2);
  assert.match((await run("tso")).out, /^\d{18}/);
});

test("tikv doctor passes a healthy cluster and diagnoses API version and DNS errors", async () => {
  await using cluster = await Playground.start({ stores: 1, apiVersion: "v2", ports: {} });
  const pd = cluster.pdAddresses.join(",");
  assert.equal((await tikv("--pd", pd, "--api-version", "v2", "doctor")).code, 0);
  const wrongVersion = await tikv("--pd", pd, "doctor");
  assert.equal(wrongVersion.code, 3);
  assert.match(wrongVersion.out, /--api-version does not match/);
  const unresolvedHostResult = await tikv(
    "--pd",
    "no-such-host.invalid:2379",
    "doctor",
  );
  assert.equal(unresolvedHostResult.code, 3);
  assert.match(unresolvedHostResult.out, /does not resolve from here: give --address-map/);
});

test("tikv connects over TLS, and doctor reports a certificate name mismatch", async () => {
  await using file = await temporaryFiles();
  const authority = createAuthority();
  const matchingIdentity = authority.issue({ ips: ["127.0.0.1"] });
  const mismatchedIdentity = authority.issue({ dnsNames: ["tikv.example"] });
  const ca = file("ca.pem");
  await writeFile(ca, authority.cert);
  for (const [identity, code] of [[matchingIdentity, 0], [mismatchedIdentity, 3]] as const) {
    await using cluster = await Playground.start({
      ports: { tls: { cert: identity.cert, key: identity.key } },
    });
    const pd = cluster.pdAddresses.join(",");
    const result = await tikv("--pd", pd, "--tls-ca", ca, "doctor");
    assert.equal(result.code, code, result.out + result.err);
    if (code !== 0) assert.match(result.out, /compare the name in the certificate/);
    const serverNameResult = await tikv(
      "--pd",
      pd,
      "--tls-ca",
      ca,
      "--server-name",
      "tikv.example",
      "stores",
    );
    assert.equal(serverNameResult.code, code === 0 ? 3 : 0, serverNameResult.err);
  }
});

test("tikv rejects invalid commands and options, with suggestions", async () => {
  const unusedAddress = await closedAddress();
  const cases: readonly (readonly [args: readonly string[], pattern: RegExp])[] = [
    [["--pd", unusedAddress, "gett", "a"], /unknown command "gett", did you mean "get"\?/],
    [["--pd", unusedAddress, "get", "a", "--jsn"], /unknown option "--jsn", did you mean "--json"\?/],
    [["--pd", unusedAddress, "scan", "--limit", "many"], /--limit is "many"/],
    [["--pd", unusedAddress, "scan", "--keys", "base64"], /--keys is "base64"/],
    [["--pd", unusedAddress, "get", "a", "--api-version", "3"], /--api-version is "3"/],
    [["--pd", `root:pw@${unusedAddress}`, "get", "a"], /no authentication|user|password/i],
  ];
  for (const [args, pattern] of cases) {
    const { code, err } = await tikv(...args);
    assert.equal(code, 2, args.join(" "));
    assert.match(err, pattern);
  }
});

test("deleting a range requires --yes", async () => {
  await using fixture = await startCliFixture(V2);
  const { run } = fixture;
  await run("put", "a", "1");
  assert.equal((await run("delete", "--prefix", "")).code, 2);
  assert.equal((await run("get", "a")).code, 0);
  assert.equal((await run("delete", "--prefix", "", "--yes")).code, 0);
  assert.equal((await run("get", "a")).code, 1);
});

test("tikv --txn reads and writes transactional data, and --ts reads an older snapshot", async () => {
  await using cluster = await Playground.start({ stores: 2, dataMode: "txn", ports: {} });
  const run = (...args: string[]): Promise<CliResult> =>
    tikv("--pd", cluster.pdAddresses.join(","), "--txn", ...args);
  assert.deepEqual(await run("put", "a", "one"), { code: 0, out: "", err: "" });
  await cluster.split("b");
  const before = JSON.parse((await run("tso", "--json")).out) as { timestamp: string };
  assert.equal((await run("put", "a", "two")).code, 0);
  assert.equal((await run("put", "c", "three")).code, 0);
  assert.equal((await run("get", "a")).out, "two");
  assert.equal((await run("get", "a", "--ts", before.timestamp)).out, "one");
  assert.equal((await run("scan", "--keys-only")).out, "a\nc");
  assert.equal((await run("scan", "--keys-only", "--ts", before.timestamp)).out, "a");
  assert.match((await run("regions")).out, /\bb\b/);
  assert.equal((await run("delete", "--prefix", "a", "--yes")).code, 0);
  assert.equal((await run("get", "a")).code, 1);
  for (
    const args of [["ttl", "a"], ["put", "a", "b", "--ttl", "1"], ["put", "a", "b", "--ts", before.timestamp]]
  ) {
    assert.equal((await run(...args)).code, 2, args.join(" "));
  }
});
