// SPDX-License-Identifier: Apache-2.0
// Snapshots and a lock resolver on fake regions with scripted responses.

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { Action, type KeyError, KeyErrorSchema, LockInfoSchema } from "../../../gen/kvrpcpb_pb.ts";
import { Background } from "../../../src/async/operation/background.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { Operation } from "../../../src/async/operation/operation.ts";
import { TikvError } from "../../../src/errors.ts";
import type { ClientEvent } from "../../../src/observe/events.ts";
import type { Region } from "../../../src/region/cache/region.ts";
import type { RegionRequest, STALE } from "../../../src/region/send.ts";
import type { ClientOptions } from "../../../src/config/client_options.ts";
import { resolveSettings } from "../../../src/config/settings.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { createLockClock } from "../../helpers/lock_clock.ts";
import { LockResolver } from "../../../src/txn/locks/lock_resolver.ts";
import { SafePointCache } from "../../../src/txn/snapshot/safe_point.ts";
import { openSnapshot, type Snapshot } from "../../../src/txn/snapshot/snapshot.ts";
import { StaleTsProvider } from "../../../src/txn/snapshot/stale_read.ts";
import type { SnapshotOptions } from "../../../src/txn/snapshot/snapshot_options.ts";
import type { SnapshotDependencies } from "../../../src/txn/snapshot/snapshot_context.ts";
import type { TxnSession } from "../../../src/txn/session.ts";
import { type Timestamp, timestampOf } from "../../../src/types.ts";
import { FakeRegions, type SentRequest } from "../../helpers/fake_regions.ts";
import { bytes, text } from "../../helpers/fake_store.ts";

/** Also records the options of each request. */
export class RecordingRegions extends FakeRegions {
  /** The options of each request, in the order of `sent`. */
  readonly sentOptions: RegionRequest<unknown, unknown>["options"][] = [];

  optionsSentTo(method: string): RegionRequest<unknown, unknown>["options"][] {
    return this.sentOptions.filter((_, index) => this.sent[index]?.method === method);
  }

  override send<I, O>(
    region: Region,
    request: RegionRequest<I, O>,
    operation: Operation,
  ): Promise<O | typeof STALE> {
    this.sentOptions.push(request.options);
    return super.send(region, request, operation);
  }

  override request<I, O>(...args: Parameters<FakeRegions["request"]>): RegionRequest<I, O> {
    const [command, body, options = {}] = args as unknown as [
      RegionRequest<I, O>["command"],
      I,
      RegionRequest<I, O>["options"]?,
    ];
    return { command, body, options } as RegionRequest<I, O>;
  }
}

export interface ScriptedFixture {
  readonly clock: ManualClock;
  readonly regions: RecordingRegions;
  readonly events: ClientEvent[];
  readonly timestamps: { requests: number; fails: boolean };
  readonly safePoint: { ts: bigint; requests: number; fails: boolean; isCollecting: boolean };
  readonly locks: LockResolver;
  /** Dependencies for `Transactions`. */
  readonly parts: SnapshotDependencies & { readonly session: TxnSession };
  operation(timeoutMs?: number): Operation;
  snapshot(options?: SnapshotOptions): Promise<Snapshot>;
}

export const START_MS = 1_000_000n;
export const READ_TS = timestampOf(START_MS, 500n);
export const LOCK_TS = timestampOf(START_MS, 1n);

export function scriptedFixture(
  respond: (sent: SentRequest, round: number) => unknown,
  client: ClientOptions = {},
): ScriptedFixture {
  const clock = new ManualClock(Number(START_MS));
  const events: ClientEvent[] = [];
  let round = 0;
  const regions = new RecordingRegions([], (sent) => respond(sent, ++round));
  const settings = resolveSettings({
    ...client,
    environment: { clock, random: new SeededRandom(1) },
    observe: (event) => events.push(event),
  });
  const background = new Background((_, cause) =>
    events.push({ type: "warning", message: "background", cause })
  );
  const timestamps = { requests: 0, fails: false };
  const lockClock = createLockClock({
    timestamp: () => {
      timestamps.requests++;
      if (timestamps.fails) return Promise.reject(new TikvError("connection", "PD is unreachable"));
      return Promise.resolve(timestampOf(BigInt(Math.floor(clock.now())), 1_000n));
    },
  }, settings.observe);
  const safePointState = { ts: 0n, requests: 0, fails: false, isCollecting: false };
  const safePoint = new SafePointCache({
    load: () => {
      safePointState.requests++;
      if (safePointState.fails) return Promise.reject(new TikvError("connection", "PD is unreachable"));
      return Promise.resolve({
        ts: safePointState.ts as Timestamp,
        isCollecting: safePointState.isCollecting,
      });
    },
    background,
    environment: settings.environment,
    observe: settings.observe,
  });
  const locks = new LockResolver({
    routing: regions.routing,
    settings,
    clock: lockClock,
    background,
    safePoint,
  });
  const staleTsProvider = new StaleTsProvider({
    clock: lockClock,
    safeTs: { minimum: () => Promise.resolve(0n) },
    background,
    environment: settings.environment,
    observe: settings.observe,
  });
  const session = { routing: regions.routing, settings, closing: new AbortController().signal };
  const parts = {
    session: { ...session, oracle: lockClock, background },
    locks,
    safePoint,
    clock: lockClock,
    staleTs: staleTsProvider,
  };
  return {
    clock,
    regions,
    events,
    timestamps,
    safePoint: safePointState,
    locks,
    parts,
    operation(timeoutMs = 20_000): Operation {
      const { environment, observe: observer } = settings;
      return new Operation("test", { deadline: Deadline.after(clock, timeoutMs), environment, observer });
    },
    snapshot: (options = {}) =>
      openSnapshot(parts, { ...defaultTsOf(options), ...options }, {
        defaults: {},
        timestamp: () => Promise.reject(new Error("unexpected TSO request")),
      }),
  };
}

function defaultTsOf({ staleMs, maxStaleMs }: SnapshotOptions): SnapshotOptions {
  return staleMs === undefined && maxStaleMs === undefined ? { ts: READ_TS } : {};
}

export function locked(key: string, init: MessageInitShape<typeof LockInfoSchema> = {}): KeyError {
  const lock = {
    key: bytes(key),
    primaryLock: bytes("p"),
    lockVersion: LOCK_TS,
    lockTtl: 3_000n,
    txnSize: 1n,
  };
  return create(KeyErrorSchema, { locked: { ...lock, ...init } });
}

export const EMPTY_RESPONSE = { regionError: undefined, error: undefined, execDetailsV2Bytes: undefined };
export const GET_RESPONSE = { ...EMPTY_RESPONSE, value: bytes("v"), notFound: false, commitTs: 0n };
export const COMMITTED = {
  ...EMPTY_RESPONSE,
  lockTtl: 0n,
  commitVersion: LOCK_TS + 1n,
  action: Action.NoAction,
};

export function pair(key: string, error?: KeyError): unknown {
  return error === undefined
    ? { key: bytes(key), value: bytes(`${key}!`), commitTs: 0n, error: undefined }
    : { key: bytes(""), value: bytes(""), commitTs: 0n, error };
}

export function keysOf({ body }: SentRequest): string[] {
  return ((body as { keys?: Uint8Array[] }).keys ?? []).map(text);
}
