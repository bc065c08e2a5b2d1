// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { kvrpcpb } from "../../../gen/mod.ts";
import { type Client, type Clock, connect, Kv } from "../../../mod.ts";
import { systemClock } from "../../../src/async/time/clock.ts";
import { parseHex } from "../../../src/bytes/hex.ts";
import { Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { SPLIT_KEYS, START_MS } from "./samples.ts";

export interface ReplayFixture extends AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;
}

/** The releases in which record.ts was run. */
export const RELEASES = ["954aacd", "f15b5da", "506cc425"] as const;
type Release = (typeof RELEASES)[number];

/** The path of a recorded file. */
export function fixture(name: string, release: Release = "954aacd"): string {
  return fileURLToPath(new URL(`../${release}/data/${name}`, import.meta.url));
}

/** A recorded cursor, versionstamp or timestamp. */
export function token(name: string, release?: Release): string {
  return JSON.parse(readFileSync(fixture("tokens.json", release), "utf8"))[name] ??
    assert.fail(`No token "${name}"`);
}

/** Starts an empty cluster whose time is five minutes after the start of the recording. */
export async function startEmptyFixture(options: PlaygroundOptions = {}): Promise<ReplayFixture> {
  const offsetMs = START_MS + 300_000 - Date.now();
  const clock: Clock = { ...systemClock, wallNow: () => Date.now() + offsetMs };
  const cluster = await Playground.start({ mode: "txn", clusterId: 2n, clock, ...options });
  const client = await connect(cluster, { timeoutMs: 60_000 });
  return {
    cluster,
    client,
    async [Symbol.asyncDispose](): Promise<void> {
      await client.close();
      await cluster.close();
    },
  };
}

/** Rebuilds the recorded cluster: the same ID, and every version with its original timestamps. */
export async function replay(options: PlaygroundOptions = {}, release?: Release): Promise<ReplayFixture> {
  const replayFixture = await startEmptyFixture({ clusterId: 1n, splitKeys: SPLIT_KEYS, ...options });
  for (const line of readFileSync(fixture("history.txt", release), "utf8").trimEnd().split("\n")) {
    const [startTs = "", commitTs = "", keyHex = "", value = ""] = line.split(" ");
    const [key, startVersion] = [parseHex(keyHex), BigInt(startTs)];
    const mutation = value === "-"
      ? { op: kvrpcpb.Op.Del, key }
      : { op: kvrpcpb.Op.Put, key, value: parseHex(value) };
    await replayFixture.client.plan(Kv.kvPrewrite, { startVersion, primaryLock: key, lockTtl: 3_000n })
      .toKeys([key], () => ({ mutations: [mutation] })).run();
    await replayFixture.client.plan(Kv.kvCommit, { startVersion, commitVersion: BigInt(commitTs) })
      .toKeys([key], () => ({ keys: [key] })).run();
  }
  return replayFixture;
}
