// SPDX-License-Identifier: Apache-2.0
// The client options that tune commits and lock resolution, on any cluster.

import assert from "node:assert/strict";
import type { BeginOptions, Client, CommitResult, ConnectOptions } from "../../mod.ts";
import { type Backend, contract, type Scene } from "./backend.ts";
import { allOf, namesOf, untilUnlocked } from "./txn_scene.ts";

/** Registers the tests of these options. */
export function txnSettingsSuite(backend: Backend): void {
  contract(
    backend,
    "[CFG-037] commitBatchBytes sets the size of prewrites, and so the reach of 1PC",
    {},
    async (scene) => {
      const entries = Object.fromEntries(namesOf(40).map((key) => [key, key.repeat(300)]));
      const rows = [[undefined, 3, "async"], [64 * 1024, 1, "1pc"], [1, 40, "async"]] as const;
      for (const [commitBatchBytes, prewrites, path] of rows) {
        const { client, sent } = await recording(scene, { commitBatchBytes });
        const result = await commit({ ...scene, client }, entries);
        assert.deepEqual([sent("KvPrewrite").length, result.path], [prewrites, path]);
        assert.deepEqual(await allOf(scene), entries);
      }
    },
  );
}

/** Connects a client that records the requests that stores served. */
async function recording(
  scene: Scene,
  options: ConnectOptions,
): Promise<{ client: Client; sent: <T>(method: string) => T[] }> {
  const calls: { method: string; request: unknown }[] = [];
  const client = await scene.connect({
    ...options,
    interceptors: [async (call, next) => {
      const reply = await next(call);
      if ((reply as { regionError?: unknown }).regionError === undefined) calls.push(call);
      return reply;
    }],
  });
  const sent = <T>(method: string): T[] =>
    calls.filter((call) => call.method === method).map(({ request }) => request as T);
  return { client, sent };
}

/** Commits the entries once no earlier commit has locks on them. */
async function commit(
  scene: Scene,
  entries: Readonly<Record<string, string>>,
  options?: BeginOptions,
): Promise<CommitResult> {
  await untilUnlocked(scene);
  const txn = await scene.client.begin(options);
  for (const [key, value] of Object.entries(entries)) txn.sub(scene.prefix).put(key, value);
  return await txn.commit();
}
