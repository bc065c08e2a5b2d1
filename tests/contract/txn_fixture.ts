// SPDX-License-Identifier: Apache-2.0
// Helpers for the transaction suites: reads and writes under the test's prefix, lock scans and client
// crashes.

import {
  type Client,
  type ConnectOptions,
  type Environment,
  type InterceptedCall,
  type Interceptor,
  Rpc,
  type Snapshot,
} from "../../mod.ts";
import { systemEnvironment } from "../../src/async/time/clock.ts";
import { compareBytes } from "../../src/bytes/compare.ts";
import { until } from "../helpers/until.ts";
import { PD } from "../../gen/pdpb_pb.ts";
import { GRPC, RpcError } from "../../src/rpc/grpc_status.ts";
import { directCalls } from "./direct_calls.ts";
import type { ClusterControl, Fixture } from "./backend.ts";

const TEXT = new TextDecoder();
const MAX_TS = 0xffff_ffff_ffff_ffffn;

export function text(bytes: Uint8Array | undefined): string | undefined {
  return bytes === undefined ? undefined : TEXT.decode(bytes);
}

/** Decodes the result of a scan or batchGet into an object. */
export function entriesOf(
  pairs: Iterable<readonly [Uint8Array, Uint8Array]> | readonly { key: Uint8Array; value: Uint8Array }[],
): Record<string, string> {
  const entries: [string, string][] = [];
  for (const pair of pairs) {
    const [key, value] = "key" in pair ? [pair.key, pair.value] : pair;
    entries.push([TEXT.decode(key), TEXT.decode(value)]);
  }
  return Object.fromEntries(entries);
}

/** Returns `count` sorted keys of equal length. */
export function namesOf(count: number, start = "k"): string[] {
  const { length } = String(count);
  return Array.from({ length: count }, (_, i) => `${start}${String(i).padStart(length, "0")}`);
}

/** Scans the test's prefix at a new timestamp. */
export async function scanAll(
  { client, prefix }: Pick<Fixture, "client" | "prefix">,
): Promise<Record<string, string>> {
  return entriesOf(await (await client.snapshot()).sub(prefix).scan({}).toArray());
}

/** Returns a new snapshot of the test's prefix. */
export async function snapshotNow({ client, prefix }: Pick<Fixture, "client" | "prefix">): Promise<Snapshot> {
  return (await client.snapshot()).sub(prefix);
}

/** Commits the entries in a separate transaction. */
export async function write(
  { client, prefix }: Pick<Fixture, "client" | "prefix">,
  entries: Readonly<Record<string, string>>,
): Promise<void> {
  await client.transaction((txn) => {
    const view = txn.sub(prefix);
    for (const [key, value] of Object.entries(entries)) view.put(key, value);
  });
}

/** Returns the locked keys under the test's prefix, sorted and with the prefix stripped. */
export async function lockedKeys({ client, prefix }: Pick<Fixture, "client" | "prefix">): Promise<string[]> {
  const responses = await client.plan(Rpc.kvScanLock, { maxVersion: MAX_TS, limit: 10_000 })
    .toRegionsOf({ prefix }, ({ start, end }) => ({ startKey: start, endKey: end }))
    .retryRegionErrors()
    .run();
  return responses.flatMap(({ locks }) => locks.map(({ key }) => key)).sort(compareBytes)
    .map((key) => TEXT.decode(key).slice(prefix.length));
}

/** Waits until no key under the test's prefix is locked. */
export async function untilUnlocked(fixture: Pick<Fixture, "client" | "prefix">): Promise<void> {
  await until(async () => (await lockedKeys(fixture)).length === 0, "no lock is left");
}

/**
 * Reads until all locks are resolved. One read may not suffice: a reader can bypass a finished transaction's
 * lock.
 */
export async function resolveAllLocks(fixture: Pick<Fixture, "client" | "prefix">): Promise<void> {
  await until(
    async () => {
      await scanAll(fixture);
      return (await lockedKeys(fixture)).length === 0;
    },
    "readers have resolved every lock",
  );
}

/** Splits regions at these keys under the test's prefix. */
export async function splitAt(
  { control, prefix }: { readonly control: ClusterControl; readonly prefix: string },
  ...keys: readonly string[]
): Promise<void> {
  for (const key of keys) await control.split?.(`${prefix}${key}`);
}

export interface CrashOptions {
  /** The number of requests to allow per method. The client crashes at the first one beyond that. */
  readonly before: Readonly<Record<string, number>>;
  /** The TTL of the client's locks. @default {1} */
  readonly ttlMs?: number;
  readonly client?: ConnectOptions;
}

export interface CrashingClient {
  readonly client: Client;
  /** Resolves when the client has crashed and its in-flight requests have completed. */
  readonly crashed: Promise<void>;
}

/**
 * Connects a client that simulates a crash at a given request: that request and all later ones hang without
 * being sent. Its locks have a short TTL, so tests need not wait for them.
 */
export async function crashingClient(fixture: Fixture, options: CrashOptions): Promise<CrashingClient> {
  const quotas = new Map(Object.entries(options.before));
  let hasCrashed = false;
  let onCrash = (): void => {};
  const inFlight = new Set<Promise<unknown>>();
  const crashPromise = new Promise<void>((resolve) => onCrash = resolve).then(async () => {
    await Promise.all(inFlight);
  });
  const consumeQuota = ({ method }: InterceptedCall): boolean => {
    const remaining = quotas.get(method) ?? 0;
    if (remaining > 0) quotas.set(method, remaining - 1);
    return remaining > 0;
  };
  const refundQuota = ({ method }: InterceptedCall, rpcResponse: unknown): void => {
    const { regionError } = rpcResponse as { readonly regionError?: unknown };
    const remaining = quotas.get(method);
    if (remaining !== undefined && regionError !== undefined) quotas.set(method, remaining + 1);
  };
  const client = await fixture.connect({
    ...options.client,
    // Speed up timers after the crash, so that close() reaches its drain timeout quickly.
    environment: acceleratedEnvironment(fixture.cluster.options.environment, 50, () => hasCrashed),
    interceptors: [async (call, next) => {
      // A request that hits a region error does not count against the limit, so wait for in-flight responses
      // before crashing. An admitted request is registered synchronously, or a concurrent one could trigger
      // the crash first.
      while (!hasCrashed && quotas.has(call.method) && !consumeQuota(call)) {
        if (inFlight.size > 0) await Promise.all(inFlight);
        else hasCrashed = true;
      }
      if (hasCrashed) onCrash();
      if (hasCrashed) return await new Promise<never>(() => {});
      const response = next(withTtl(call, options.ttlMs ?? 1));
      const completion = response.then((rpcResponse) => refundQuota(call, rpcResponse), () => {}).finally(
        () => inFlight.delete(completion),
      );
      inFlight.add(completion);
      return await response;
    }],
  });
  return { client, crashed: crashPromise };
}

/** Runs `work` on a new client until that client crashes. */
export async function crash(
  fixture: Fixture,
  options: CrashOptions,
  work: (client: Client) => Promise<unknown>,
): Promise<void> {
  const { client, crashed } = await crashingClient(fixture, options);
  // `work` may resolve before its background requests trigger the crash.
  work(client).catch(() => {});
  let hasCrashed = false;
  crashed.then(() => hasCrashed = true);
  await until(() => hasCrashed, "the client crashes");
  await client.close();
}

/** Returns an environment whose timers run `factor` times faster while `isAccelerated()` is true. */
export function acceleratedEnvironment(
  base: Environment = systemEnvironment,
  factor: number,
  isAccelerated: () => boolean = () => true,
): Environment {
  const { clock, random } = base;
  return {
    random,
    clock: {
      now: () => clock.now(),
      wallNow: () => clock.wallNow(),
      timer: (ms, callback, options) => clock.timer(isAccelerated() ? ms / factor : ms, callback, options),
    },
  };
}

/** An interceptor that overrides the lock TTL of every request. */
export function withLockTtl(ttlMs: number): Interceptor {
  return (call, next) => next(withTtl(call, ttlMs));
}

function withTtl(call: InterceptedCall, ttlMs: number): InterceptedCall {
  const request = call.request as { readonly lockTtl?: bigint };
  if (request.lockTtl === undefined) return call;
  return { ...call, request: { ...request, lockTtl: BigInt(ttlMs) } };
}

/** Advances the txn and GC safe points directly in PD, as an external GC worker would. */
export async function advanceSafePoint(
  { cluster }: Pick<Fixture, "cluster">,
  ts: bigint,
): Promise<void> {
  const calls = await directCalls(cluster);
  try {
    const header = { clusterId: calls.clusterId };
    const scoped = {
      header,
      keyspaceScope: { keyspace: { case: "keyspaceId", value: NULL_KEYSPACE_ID } },
      target: ts,
    } as const;
    const { advanceTxnSafePoint, advanceGCSafePoint, updateGCSafePoint } = PD.method;
    try {
      await calls.unary(calls.pdAddress, advanceTxnSafePoint, scoped);
      await calls.unary(calls.pdAddress, advanceGCSafePoint, scoped);
    } catch (error) {
      if (!(error instanceof RpcError) || error.code !== GRPC.UNIMPLEMENTED) throw error;
      await calls.unary(calls.pdAddress, updateGCSafePoint, { header, safePoint: ts });
    }
  } finally {
    await calls.close();
  }
}

/** PD's null keyspace ID, which selects the GC state shared by all keyspaces. */
const NULL_KEYSPACE_ID = 0xffff_ffff;

/** Connects a client that records the methods of its store requests. */
export async function recordingClient(
  { connect }: Fixture,
): Promise<{ client: Client; methods: string[] }> {
  const methods: string[] = [];
  const client = await connect({
    interceptors: [(call, next) => {
      methods.push(call.method);
      return next(call);
    }],
  });
  return { client, methods };
}
