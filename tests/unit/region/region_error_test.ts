// SPDX-License-Identifier: Apache-2.0
// Checks the retry decision and the cache effects of each entry of REGION_ERRORS.

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { BackoffName } from "../../../src/async/operation/backoff.ts";
import type { ErrorKind } from "../../../src/errors.ts";
import type { Region } from "../../../src/region/cache/region.ts";
import { classify, REGION_ERRORS, type RegionErrorName } from "../../../src/region/failure/region_error.ts";
import type { ReadRoute } from "../../../src/region/replica/selector.ts";
import { STALE, type Stale } from "../../../src/region/send.ts";
import {
  bytes,
  failure,
  regionError,
  RegionFixture,
  regionMeta,
  type StoreStep,
  wireRegion,
} from "../../helpers/region_fixture.ts";
import {
  type AnyCommand,
  assertKind,
  notLeader,
  OK,
  PUT,
  request,
  routeOf,
  send,
  sendWithRetry,
  TXN_GET,
} from "./sending.ts";

/** The expected handling of an error from the only region, whose leader is on store 1. */
interface Expectation {
  readonly script: StoreStep[];
  readonly command?: AnyCommand;
  readonly route?: ReadRoute;
  readonly result: "ok" | "stale" | ErrorKind;
  /** The stores that receive the attempts, if their order is deterministic. */
  readonly storeIds?: bigint[];
  readonly retries: (BackoffName | RegionErrorName)[];
  readonly invalidated?: string[];
  readonly isMaybeExecuted?: boolean;
}

const ROWS: Record<RegionErrorName, Expectation> = {
  undeterminedWrite: {
    script: [regionError({ undeterminedResult: { message: "lost" } })],
    command: PUT,
    result: "undetermined",
    storeIds: [1n],
    retries: [],
  },
  undeterminedRead: {
    script: [regionError({ undeterminedResult: {} })],
    result: "stale",
    storeIds: [1n],
    retries: ["undeterminedRead", "regionMiss"],
  },
  notLeaderHinted: {
    script: [notLeader(3n)],
    result: "ok",
    storeIds: [1n, 3n],
    retries: ["notLeaderHinted"],
  },
  notLeaderHintUnreachable: {
    script: [(call) => {
      HINTED_STORE.liveness = "unreachable";
      return notLeader(2n)(call);
    }],
    result: "ok",
    storeIds: [1n, 3n],
    retries: ["notLeaderHintUnreachable"],
  },
  notLeaderHintUnknown: {
    script: [regionError({ notLeader: { leader: { id: 19n, storeId: 9n } } })],
    result: "stale",
    storeIds: [1n],
    retries: ["notLeaderHintUnknown", "regionMiss"],
    invalidated: ["store-not-found"],
  },
  notLeader: {
    script: [regionError({ notLeader: { regionId: 1n } })],
    result: "ok",
    retries: ["regionScheduling"],
  },
  diskFull: {
    script: [regionError({ diskFull: { storeId: [1n] } }), regionError({ diskFull: {} })],
    result: "ok",
    storeIds: [1n, 1n, 1n],
    retries: ["tikvDiskFull", "tikvDiskFull"],
  },
  recoveryInProgress: {
    script: [regionError({ RecoveryInProgress: { regionId: 1n } })],
    result: "stale",
    storeIds: [1n],
    retries: ["regionRecoveryInProgress", "regionMiss"],
    invalidated: ["other"],
  },
  isWitness: {
    script: [regionError({ isWitness: { regionId: 1n } })],
    result: "stale",
    storeIds: [1n],
    retries: ["isWitness", "regionMiss"],
    invalidated: ["other"],
  },
  flashbackOnReplica: {
    script: [failure("timeout"), regionError({ FlashbackInProgress: { regionId: 1n } })],
    command: TXN_GET,
    result: "ok",
    retries: ["deadlineExceeded", "flashbackOnReplica"],
  },
  flashbackInProgress: {
    script: [regionError({ FlashbackInProgress: { regionId: 1n } })],
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["regionRecoveryInProgress"],
  },
  flashbackNotPrepared: {
    script: [regionError({ FlashbackNotPrepared: { regionId: 1n } })],
    result: "server",
    storeIds: [1n],
    retries: [],
  },
  regionNotFoundOnReplica: {
    // The leader was unreachable and a follower returns RegionNotFound. The leader's store has recovered, so
    // it gets one attempt although the region is invalidated.
    script: [(call) => {
      LEADER_STORE.liveness = "reachable";
      return regionError({ regionNotFound: { regionId: 1n } })(call);
    }],
    result: "ok",
    retries: ["regionNotFoundOnReplica"],
    invalidated: ["region-not-found"],
  },
  regionNotFound: {
    script: [regionError({ regionNotFound: { regionId: 1n } })],
    result: "stale",
    storeIds: [1n],
    retries: ["regionNotFound", "regionMiss"],
    invalidated: ["region-not-found"],
  },
  keyNotInRegion: {
    script: [regionError({ keyNotInRegion: { key: bytes("k") } })],
    result: "stale",
    storeIds: [1n],
    retries: ["keyNotInRegion", "regionMiss"],
    invalidated: ["other"],
  },
  epochNotMatchEmpty: {
    script: [regionError({ epochNotMatch: {} })],
    result: "stale",
    storeIds: [1n],
    retries: ["epochNotMatchEmpty", "regionMiss"],
    invalidated: ["epoch-not-match"],
  },
  epochNotMatchBehind: {
    script: [
      regionError({
        epochNotMatch: { currentRegions: [wireRegion(regionMeta(1n, "", "", { version: 0n }))] },
      }),
    ],
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["regionMiss"],
  },
  epochNotMatch: {
    script: [
      regionError({
        epochNotMatch: { currentRegions: [wireRegion(regionMeta(1n, "", "m", { version: 2n }))] },
      }),
    ],
    result: "stale",
    storeIds: [1n],
    retries: ["epochNotMatch"],
    invalidated: ["epoch-not-match"],
  },
  bucketVersionNotMatch: {
    script: [regionError({ bucketVersionNotMatch: { version: 9n, keys: [bytes(""), bytes("")] } })],
    result: "stale",
    storeIds: [1n],
    retries: ["bucketVersionNotMatch", "regionMiss"],
  },
  serverIsBusyDeadline: {
    script: [regionError({ serverIsBusy: { reason: "deadline is exceeded" } })],
    command: TXN_GET,
    result: "ok",
    retries: ["serverIsBusyDeadline"],
  },
  serverIsBusyForRead: {
    script: [regionError({ serverIsBusy: { estimatedWaitMs: 700 } })],
    command: TXN_GET,
    route: routeOf({ mode: "leader", busyThresholdMs: 500 }),
    result: "ok",
    retries: ["serverIsBusyForRead"],
  },
  serverIsBusyEstimated: {
    script: [regionError({ serverIsBusy: { estimatedWaitMs: 700 } })],
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["tikvServerBusy"],
  },
  serverIsBusy: {
    script: [regionError({ serverIsBusy: { reason: "busy" } })],
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["tikvServerBusy"],
  },
  staleCommand: {
    script: [regionError({ staleCommand: {} })],
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["staleCommand"],
  },
  storeNotMatch: {
    script: [regionError({ storeNotMatch: { requestStoreId: 1n, actualStoreId: 4n } })],
    result: "stale",
    storeIds: [1n],
    retries: ["storeNotMatch", "regionMiss"],
    invalidated: ["store-not-found"],
  },
  raftEntryTooLarge: {
    script: [regionError({ raftEntryTooLarge: { regionId: 1n, entrySize: 9n } })],
    command: PUT,
    result: "too-large",
    storeIds: [1n],
    retries: [],
  },
  maxTimestampNotSynced: {
    script: [regionError({ maxTimestampNotSynced: {} })],
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["maxTsNotSynced"],
  },
  regionNotInitialized: {
    script: [regionError({ regionNotInitialized: { regionId: 1n } })],
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["regionNotInitialized"],
  },
  readIndexNotReady: {
    script: [regionError({ readIndexNotReady: { regionId: 1n } })],
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["regionScheduling"],
  },
  proposalInMergingMode: {
    script: [regionError({ proposalInMergingMode: { regionId: 1n } })],
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["regionScheduling"],
  },
  dataIsNotReady: {
    script: [regionError({ dataIsNotReady: { regionId: 1n } })],
    command: TXN_GET,
    route: routeOf({ isStale: true, storeIds: new Set([2n]) }),
    result: "ok",
    storeIds: [2n, 1n],
    retries: ["dataIsNotReady"],
  },
  deadlineExceeded: {
    script: [regionError({ message: "Deadline is exceeded" })],
    command: TXN_GET,
    result: "ok",
    retries: ["deadlineExceeded"],
  },
  mismatchPeerId: {
    script: [regionError({ mismatchPeerId: { requestPeerId: 11n, storePeerId: 17n } })],
    result: "stale",
    storeIds: [1n],
    retries: ["mismatchPeerId", "regionMiss"],
    invalidated: ["other"],
  },
  invalidMaxTsUpdate: {
    script: [regionError({ message: "invalid max_ts update: ..." })],
    result: "server",
    storeIds: [1n],
    retries: [],
  },
  timestampMissing: {
    script: [regionError({ message: "Fail to get ts: TSO batch(3000) used up" })],
    command: PUT,
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["pdRPC"],
  },
  unknown: {
    script: [regionError({ message: "something new" })],
    result: "ok",
    storeIds: [1n, 1n],
    retries: ["unknown", "regionScheduling"],
  },
};

// Store liveness that script steps can change; see `bindLiveness()`.
const HINTED_STORE = { liveness: "reachable" as "reachable" | "unreachable" };
const LEADER_STORE = { liveness: "unreachable" as "reachable" | "unreachable" };

describe("Region error handling", () => {
  for (const name of Object.keys(REGION_ERRORS) as RegionErrorName[]) {
    const row = ROWS[name];
    it(`[REG-057] [OBS-074] the retry decision for ${name} is ${REGION_ERRORS[name].next}`, async () => {
      await using fixture = new RegionFixture();
      const region = await fixture.locate("k");
      if (name === "notLeaderHintUnreachable") bindLiveness(region, 1, HINTED_STORE, "reachable");
      if (name === "regionNotFoundOnReplica") bindLiveness(region, 0, LEADER_STORE, "unreachable");
      fixture.net.script.push(...row.script);
      const operation = fixture.operation();
      const result = await fixture.clock.run(
        fixture.sender.send(region, request(fixture, row.command, { route: row.route }), operation).catch((
          error: unknown,
        ) => error),
      );
      if (row.result === "ok") assert.deepEqual(result, OK);
      else if (row.result === "stale") assert.equal(result, STALE as Stale);
      else assertKind(result, row.result);
      if (row.storeIds !== undefined) assert.deepEqual(fixture.net.storeIds, row.storeIds);
      assert.deepEqual(fixture.retries, row.retries);
      assert.deepEqual(fixture.invalidated, row.invalidated ?? []);
      assert.equal(operation.isUndetermined, row.result === "undetermined");
    });
  }

  it('"Deadline is exceeded" is classified as deadlineExceeded only for reads with a timeout', () => {
    const attemptInfo = {
      isWrite: false,
      hasReadTimeout: false,
      isFollower: false,
      hasBusyThreshold: false,
      isLeaderUntried: false,
      hint: "none",
      epochs: "none",
    } as const;
    const empty = {} as Parameters<typeof classify>[0];
    assert.equal(classify({ ...empty, message: "x" }, attemptInfo), "unknown");
    assert.equal(classify({ ...empty, message: "Deadline is exceeded" }, attemptInfo), "unknown");
    assert.equal(
      classify({ ...empty, message: "Deadline is exceeded" }, { ...attemptInfo, hasReadTimeout: true }),
      "deadlineExceeded",
    );
  });
});

/** Overrides a store's `liveness` with a getter that returns `source.liveness`. */
function bindLiveness(
  region: Region,
  index: number,
  source: { liveness: string },
  initialLiveness: "reachable" | "unreachable",
): void {
  source.liveness = initialLiveness;
  const store = region.peers[index]?.store;
  assert.ok(store !== undefined);
  Object.defineProperty(store, "liveness", { get: () => source.liveness, set: () => {}, configurable: true });
}

describe("Side effects of region errors", () => {
  it("[REG-016] notLeaderHinted makes the hinted peer the leader for later requests", async () => {
    await using fixture = new RegionFixture();
    const { region } = await send(fixture, [notLeader(3n)]);
    assert.equal(region.leader.storeId, 3n);
    await send(fixture, []);
    assert.deepEqual(fixture.net.storeIds, [1n, 3n, 3n]);
  });

  it("[REG-014] [BO-009] epochNotMatch caches the current regions, with the leader on the responding store and the buckets inherited", async () => {
    await using fixture = new RegionFixture();
    const buckets = { version: 3n, keys: [bytes(""), bytes("")] };
    fixture.meta.regions = [regionMeta(1n, "", "", { buckets, leader: 1 })];
    const halves = [regionMeta(1n, "", "m", { version: 2n }), regionMeta(2n, "m", "", { version: 2n })];
    const { result } = await send(fixture, [
      regionError({ epochNotMatch: { currentRegions: halves.map(wireRegion) } }),
    ]);
    assert.equal(result, STALE);
    const [left, right] = [fixture.regions.peek(bytes("a")), fixture.regions.peek(bytes("z"))];
    assert.deepEqual([left?.id, right?.id], [1n, 2n]);
    assert.deepEqual([left?.leader.storeId, right?.leader.storeId], [2n, 2n]);
    assert.deepEqual([left?.buckets, right?.buckets], [buckets, buckets]);
    assert.equal(fixture.meta.count("regionByKey"), 1, "no second PD lookup");
  });

  it("[REG-014] epochNotMatch does not invalidate a region whose epoch is listed as current", async () => {
    await using fixture = new RegionFixture();
    const { region, result } = await send(fixture, [
      regionError({ epochNotMatch: { currentRegions: [wireRegion(regionMeta(1n, "", ""))] } }),
    ]);
    assert.equal(result, STALE);
    assert.equal(region.isValid, true);
  });

  it("[REG-015] bucketVersionNotMatch replaces the buckets", async () => {
    await using fixture = new RegionFixture();
    const keys = [bytes(""), bytes("m"), bytes("")];
    const { region } = await send(fixture, [regionError({ bucketVersionNotMatch: { version: 9n, keys } })]);
    assert.deepEqual([region.buckets?.version, region.buckets?.keys], [9n, keys]);
    await send(fixture, []);
    assert.equal(fixture.net.calls.at(-1)?.context.bucketsVersion, 9n);
  });

  it("storeNotMatch closes the address's connections and reloads the store", async () => {
    await using fixture = new RegionFixture();
    await send(fixture, [regionError({ storeNotMatch: {} })]);
    assert.deepEqual(fixture.net.closed, [{ address: "store-1:20160", version: undefined }]);
    assert.equal(fixture.meta.calls.filter(({ method }) => method === "store").length, 4);
  });

  it("[REG-039] serverIsBusy records the store's estimated wait", async () => {
    await using fixture = new RegionFixture();
    const { region } = await send(fixture, [
      regionError({ serverIsBusy: { estimatedWaitMs: 60_000 } }),
    ]);
    assert.ok(region.leader.store.estimatedWaitMs(fixture.clock.now()) > 50_000);
  });

  it("keyNotInRegion emits a warning", async () => {
    await using fixture = new RegionFixture();
    await send(fixture, [regionError({ keyNotInRegion: { key: bytes("k") } })]);
    assert.equal(fixture.events.filter(({ type }) => type === "warning").length, 1);
  });

  it("[REG-073] a probed follower that serves a leader request becomes the cached leader", async () => {
    await using fixture = new RegionFixture();
    const { region, result } = await send(fixture, [regionError({ notLeader: {} })]);
    assert.deepEqual(result, OK);
    assert.equal(region.leader.storeId, fixture.net.storeIds[1]);
    assert.notEqual(region.leader.storeId, 1n);
  });

  it("[REG-075] [REG-074] two serverIsBusy errors without an estimated wait trigger a leader probe on another peer", async () => {
    await using fixture = new RegionFixture();
    const busy = regionError({ serverIsBusy: {} });
    const hintOtherPeer: StoreStep = (call) => notLeader(call.storeId === 2n ? 3n : 2n)(call);
    const { region, result } = await send(fixture, [busy, busy, hintOtherPeer]);
    assert.deepEqual(result, OK);
    assert.equal(new Set(fixture.net.storeIds).size, 3);
    assert.equal(region.leader.storeId, fixture.net.storeIds.at(-1));
    assert.deepEqual(fixture.retries, ["tikvServerBusy", "serverIsBusy", "notLeaderHinted"]);
  });

  it("[REG-074] a pending backoff is applied when its replica is retried", async () => {
    await using fixture = new RegionFixture();
    const busy = regionError({ serverIsBusy: {} });
    const { result } = await send(fixture, [busy, busy, notLeader(1n)]);
    assert.deepEqual(result, OK);
    assert.deepEqual(fixture.net.storeIds.filter((id) => id === 1n).length, 3);
    assert.deepEqual(fixture.retries, [
      "tikvServerBusy",
      "serverIsBusy",
      "notLeaderHinted",
      "tikvServerBusy",
    ]);
  });

  it("[REG-056] [REG-072] [REG-074] if all replicas fail, the region is invalidated after the largest pending backoff", async () => {
    await using fixture = new RegionFixture();
    const notLeaderError = regionError({ notLeader: {} });
    const busy = regionError({ serverIsBusy: {} });
    const { result } = await send(fixture, [notLeaderError, busy, busy]);
    assert.equal(result, STALE);
    assert.deepEqual(fixture.retries, [
      "regionScheduling",
      "serverIsBusy",
      "serverIsBusy",
      "tikvServerBusy",
      "regionMiss",
    ]);
    assert.deepEqual(fixture.invalidated, ["no-leader"]);
  });

  it("cyclic leader hints are retried with backoff", async () => {
    await using fixture = new RegionFixture();
    fixture.net.fallback = (call) => notLeader(call.storeId === 1n ? 2n : 1n)(call);
    const operation = fixture.operation(2_000);
    const call = sendWithRetry(fixture, request(fixture), operation).catch((error: unknown) => error);
    assertKind(await fixture.clock.run(call), "region-unavailable");
    assert.ok(fixture.net.calls.length < 100, `${fixture.net.calls.length} requests in two seconds`);
  });

  it("persistent serverIsBusy or diskFull errors fail the request with server-busy within its deadline", async () => {
    await using fixture = new RegionFixture();
    for (const init of [{ serverIsBusy: { estimatedWaitMs: 1 } }, { diskFull: {} }]) {
      const start = fixture.clock.now();
      const { result } = await send(fixture, Array(100).fill(regionError(init)));
      assertKind(result, "server-busy");
      assert.ok(fixture.clock.now() - start <= 20_000);
      fixture.net.script.length = 0;
    }
  });

  it("epochNotMatch backs off only if it lists no current regions", async () => {
    await using fixture = new RegionFixture();
    const currentRegions = [wireRegion(regionMeta(1n, "", "", { version: 2n }))];
    const start = fixture.clock.now();
    await send(fixture, [regionError({ epochNotMatch: { currentRegions } })]);
    assert.equal(fixture.clock.now(), start);
    await send(fixture, [regionError({ epochNotMatch: {} })]);
    assert.equal(fixture.clock.now(), start + 2);
  });
});

it("FlashbackInProgress from a probed follower does not fail the request", async () => {
  await using fixture = new RegionFixture();
  const flashback = regionError({ FlashbackInProgress: { regionId: 1n } });
  const { result } = await send(fixture, [regionError({ notLeader: {} }), flashback]);
  assert.deepEqual(result, OK);
});
