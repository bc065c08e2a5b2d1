// SPDX-License-Identifier: Apache-2.0
// Validates the playground with client-go: one test per Go case and cluster configuration. Skipped if Go is
// not installed.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
import { goProgram } from "../../tools/native_programs.ts";
import { testUnless } from "../helpers/skip.ts";
import { clusterActions, runGoSession, type SessionResult } from "./go_session.ts";
import { writeIdentities } from "./tls_files.ts";

type Api = "v1" | "v1ttl" | "v2";

/** A cluster configuration and the cases to run on it. */
interface ClusterConfig {
  readonly api: Api;
  readonly only?: RegExp;
  readonly withTls?: boolean;
  /** Runs PD in microservice mode. */
  readonly withServices?: boolean;
}

/** A keyspace other than DEFAULT. */
const KEYSPACE = "orders";

const TIMEOUT_MS = 180_000;

const CONFIGS: Readonly<Record<string, ClusterConfig>> = {
  "v1": { api: "v1" },
  "v1ttl": { api: "v1ttl" },
  "v2": { api: "v2" },
  "v2 with services": { api: "v2", only: /PD-0[34]|TXN-0/, withServices: true },
  "v1ttl over mutual TLS": { api: "v1ttl", only: /RAW-0[01]|PD-03|PD-08/, withTls: true },
};

const program = await goProgram("tests/interop/go");
if (program.state === "absent") {
  testUnless(program.reason)("client-go's cases pass on the playground");
} else {
  const { path } = program;
  const cases = await listCases(path);
  // The first test runs all cases on all clusters concurrently; each test then checks its result.
  let sessions: ReadonlyMap<string, Promise<SessionResult>> | undefined;
  const resultOf = async (configName: string): Promise<SessionResult> => {
    sessions ??= new Map(Object.entries(CONFIGS).map(([name, config]) => [name, runSuite(path, config)]));
    return await sessions.get(configName) ?? assert.fail();
  };
  for (const [configName, { api, only }] of Object.entries(CONFIGS)) {
    for (const { name, apis } of cases) {
      if (!apis.includes(api) || only?.test(name) === false) continue;
      test(
        `client-go: ${withoutBrackets(name)} (${configName})`,
        { timeout: TIMEOUT_MS },
        async () => check(await resultOf(configName), name),
      );
    }
    test(`client-go finishes all cases (${configName})`, { timeout: TIMEOUT_MS }, async () => {
      const { lines, stderr } = await resultOf(configName);
      assert.equal(lines.at(-1)?.["done"], true, stderr);
    });
  }
}

// Bracketed IDs would count toward this client's parity coverage, but these cases test client-go.
function withoutBrackets(name: string): string {
  return name.replaceAll(/[[\]]/g, "");
}

async function listCases(path: string): Promise<readonly { readonly name: string; readonly apis: Api[] }[]> {
  const { lines, stderr } = await runGoSession(path, ["list"], { actions: {}, timeoutMs: TIMEOUT_MS });
  assert.equal(lines.length > 40, true, stderr);
  return lines as unknown as readonly { readonly name: string; readonly apis: Api[] }[];
}

async function runSuite(
  path: string,
  { api, only, withTls, withServices }: ClusterConfig,
): Promise<SessionResult> {
  const keyspace = api === "v2" ? KEYSPACE : undefined;
  await using tls = withTls === true ? await writeIdentities() : undefined;
  const ports = tls === undefined ? {} : { tls: tls.server };
  // One case sends a TTL request to a store without TTL support, which would crash it.
  const crashAction = "refuse";
  const services = withServices === true ? {} : undefined;
  const options: PlaygroundOptions = {
    stores: 3,
    pdMembers: 3,
    services,
    apiVersion: api,
    ports,
    crashAction,
  };
  await using cluster = await Playground.start(
    keyspace === undefined ? options : { ...options, keyspaces: [keyspace] },
  );
  const args = ["suite", "--pd", cluster.pdAddresses.join(","), "--api", api, "--keyspace", keyspace ?? ""];
  if (tls !== undefined) args.push("--tls", tls.folder);
  if (only !== undefined) args.push("--only", only.source);
  const result = await runGoSession(path, args, {
    actions: clusterActions(cluster, keyspace),
    timeoutMs: TIMEOUT_MS,
  });
  const usedTsoServers = cluster.services.servers().some(({ name }) => cluster.calls.get("Tso", name) > 0);
  assert.equal(usedTsoServers, withServices === true, "whether client-go found the TSO servers");
  return result;
}

/**
 * Asserts that a case passed. Each failure includes the call, client-go's result and the result expected from
 * TiKV.
 */
function check({ lines, exitCode, stderr }: SessionResult, name: string): void {
  const result = lines.find((line) => line["case"] === name);
  if (result === undefined) {
    assert.fail(`the case did not end, the program ended with ${exitCode}: ${stderr}`);
  }
  assert.deepEqual({ failures: result["failures"] ?? [], skip: result["skip"] }, {
    failures: [],
    skip: undefined,
  });
}
