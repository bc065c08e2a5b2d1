// SPDX-License-Identifier: Apache-2.0
// Region errors. Each case is sent with each applicable RPC, unary and batched, and every backend must return the same
// error with the same fields.

import assert from "node:assert/strict";
import { create } from "@bufbuild/protobuf";
import type { Error as RegionError } from "../../gen/errorpb_pb.ts";
import { APIVersion, type Context } from "../../gen/kvrpcpb_pb.ts";
import { RegionEpochSchema } from "../../gen/metapb_pb.ts";
import { equalBytes } from "../../src/bytes/compare.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { toPlainObject } from "../helpers/arbitraries.ts";
import { type Backend, type Capability, contract } from "./backend.ts";
import { methodOf, type RegionLocation } from "./direct_calls.ts";
import { KEY_NOT_IN_REGION, type KeyRequest, REQUESTS } from "./strictness_requests.ts";
import {
  type DirectFixture,
  directFixture,
  errorMessageOf,
  LEFT_KEY,
  peerOf,
  RIGHT_KEY,
} from "./direct_fixture.ts";

/** An invalid request and the region error that it must cause. */
interface Row {
  readonly description: string;
  readonly needs?: readonly Capability[];
  /** Selects the RPCs that the case applies to. Default: all. */
  readonly appliesTo?: (request: KeyRequest) => boolean;
  readonly context: (direct: DirectFixture) => Context;
  /** The target store. Default: the left region's leader. */
  readonly storeId?: (direct: DirectFixture) => bigint;
  /** Default: a key in the left region. */
  readonly key?: string;
  /** The complete expected error. */
  readonly error: (direct: DirectFixture) => Record<string, unknown>;
}

const WRONG_ID = 987_654_321n;

const checksPeer = ({ ignoresPeer }: KeyRequest): boolean => ignoresPeer !== true;
const isBound = ({ isBoundToRegion }: KeyRequest): boolean => isBoundToRegion === true;

function withEpoch(
  { contextAt, left }: DirectFixture,
  { at = left, confVer = 0n, version = 0n }: { at?: RegionLocation; confVer?: bigint; version?: bigint },
): Context {
  const context = contextAt(at);
  const epoch = context.regionEpoch ?? assert.fail("the context has no epoch");
  const changed = { confVer: epoch.confVer + confVer, version: epoch.version + version };
  return { ...context, regionEpoch: create(RegionEpochSchema, changed) };
}

function withPeer(
  { context }: DirectFixture,
  changes: { readonly id?: bigint; readonly storeId?: bigint },
): Context {
  return { ...context, peer: { ...peerOf(context), ...changes } };
}

function boundsOf({ region: { id, startKey, endKey } }: RegionLocation): Record<string, unknown> {
  return { regionId: id, startKey, endKey };
}

const ROWS: readonly Row[] = [
  {
    description: "with a wrong store ID",
    appliesTo: checksPeer,
    context: (direct) => withPeer(direct, { storeId: WRONG_ID }),
    error: ({ left }) => ({
      storeNotMatch: { requestStoreId: WRONG_ID, actualStoreId: left.leader.storeId },
    }),
  },
  {
    description: "for an unknown region",
    context: ({ context }) => ({ ...context, regionId: WRONG_ID }),
    error: () => ({ regionNotFound: { regionId: WRONG_ID } }),
  },
  {
    description: "with a wrong peer ID",
    appliesTo: checksPeer,
    context: (direct) => withPeer(direct, { id: WRONG_ID }),
    error: ({ left }) => ({ mismatchPeerId: { requestPeerId: WRONG_ID, storePeerId: left.leader.id } }),
  },
  {
    description: "to a follower",
    needs: ["followers"],
    context: (direct) => withPeer(direct, direct.follower ?? {}),
    storeId: ({ follower, left }) => follower?.storeId ?? left.leader.storeId,
    error: ({ left }) => ({ notLeader: { regionId: left.region.id, leader: peerIn(left) } }),
  },
  {
    description: "with a stale epoch",
    context: (direct) => withEpoch(direct, { at: direct.right, version: -1n }),
    storeId: ({ right }) => right.leader.storeId,
    key: RIGHT_KEY,
    // The error includes both regions of the split, so the client need not query PD.
    error: ({ left, right }) => ({ epochNotMatch: { currentRegions: [right.region, left.region] } }),
    appliesTo: ({ name }) => name !== "SplitRegion",
  },
  {
    description: "to split a region with a stale epoch",
    context: (direct) => withEpoch(direct, { at: direct.right, version: -1n }),
    storeId: ({ right }) => right.leader.storeId,
    key: RIGHT_KEY,
    error: ({ right }) => ({ epochNotMatch: { currentRegions: [right.region] } }),
    appliesTo: ({ name }) => name === "SplitRegion",
  },
  {
    description: "with a future epoch",
    context: (direct) => withEpoch(direct, { version: 1n }),
    error: ({ left }) => ({ epochNotMatch: { currentRegions: [left.region] } }),
  },
  {
    description: "with a key outside the region",
    context: ({ context }) => context,
    key: RIGHT_KEY,
    appliesTo: (request) => isBound(request) && request.name !== "SplitRegion",
    // A later case checks the key's encoding. Check the key here only if its wire and stored encodings are
    // equal.
    error: ({ left, key, stored }) => {
      const [wireKey, storedKey] = [key(RIGHT_KEY), stored(RIGHT_KEY)];
      return {
        keyNotInRegion: { ...boundsOf(left), ...(equalBytes(wireKey, storedKey) ? { key: wireKey } : {}) },
      };
    },
  },
  {
    description: "to delete a range outside the region",
    context: ({ context }) => context,
    key: RIGHT_KEY,
    appliesTo: ({ name }) => name === "KvDeleteRange",
    error: ({ left, stored }) => ({ keyNotInRegion: { ...boundsOf(left), key: stored(RIGHT_KEY) } }),
  },
  {
    description: "to split a region at a key outside of it",
    context: ({ context }) => context,
    key: RIGHT_KEY,
    appliesTo: ({ name }) => name === "SplitRegion",
    error: ({ left, stored }) => ({ keyNotInRegion: { ...boundsOf(left), key: stored(RIGHT_KEY) } }),
  },
  {
    description: "with a key outside the region (reported in its stored encoding)",
    context: ({ context }) => context,
    key: RIGHT_KEY,
    appliesTo: (request) => isBound(request) && request.name !== "SplitRegion",
    error: ({ left, stored }) => ({ keyNotInRegion: { ...boundsOf(left), key: stored(RIGHT_KEY) } }),
  },
  {
    description: "with a stale term",
    appliesTo: checksPeer,
    // A new region starts with a term above 1.
    context: ({ context }) => ({ ...context, term: 1n }),
    error: () => ({ staleCommand: {} }),
  },
];

function peerIn({ leader }: RegionLocation): Record<string, unknown> {
  return { id: leader.id, storeId: leader.storeId };
}

/** Returns the response's region error without its message. */
function errorOf(
  response: unknown,
  { expected, hasTsSuffix }: { readonly expected: Record<string, unknown>; readonly hasTsSuffix: boolean },
): unknown {
  const { regionError } = response as { regionError?: RegionError };
  if (regionError === undefined) {
    return `no region error: ${JSON.stringify(toPlainObject(response), bigintReplacer)}`;
  }
  const { message: _, ...error } = toPlainObject(regionError) as RegionErrorFields;
  const { notLeader, keyNotInRegion, epochNotMatch } = error;
  if (notLeader?.leader !== undefined) {
    const { id, storeId } = notLeader.leader;
    return { ...error, notLeader: { ...notLeader, leader: { id, storeId } } };
  }
  // Compare the key only if the expected error specifies it.
  const isKeyExpected = "key" in (expected["keyNotInRegion"] as object | undefined ?? {});
  if (keyNotInRegion !== undefined && !isKeyExpected) {
    const { key: _, ...bounds } = keyNotInRegion;
    return { ...error, keyNotInRegion: bounds };
  }
  if (keyNotInRegion !== undefined && hasTsSuffix) {
    return { ...error, keyNotInRegion: { ...keyNotInRegion, key: keyNotInRegion.key.slice(0, -TS_BYTES) } };
  }
  const regions = (expected["epochNotMatch"] as RegionErrorFields["epochNotMatch"])?.currentRegions;
  if (epochNotMatch === undefined || regions === undefined) return error;
  // The error may list more neighbors than the two halves of the last split.
  return {
    ...error,
    epochNotMatch: { currentRegions: epochNotMatch.currentRegions.slice(0, regions.length) },
  };
}

const TS_BYTES = 8;

interface RegionErrorFields {
  readonly message?: string;
  readonly notLeader?: { readonly leader?: { readonly id: bigint; readonly storeId: bigint } };
  readonly keyNotInRegion?: { readonly key: Uint8Array };
  readonly epochNotMatch?: { readonly currentRegions: readonly unknown[] };
}

function bigintReplacer(_: string, value: unknown): unknown {
  return typeof value === "bigint" ? String(value) : value;
}

async function assertRejected(direct: DirectFixture, row: Row): Promise<void> {
  const { key, mode, left } = direct;
  const address = left.addressOf(row.storeId?.(direct) ?? left.leader.storeId);
  const expected = toPlainObject(row.error(direct)) as Record<string, unknown>;
  for (const request of REQUESTS) {
    if (request.mode !== mode || row.appliesTo?.(request) === false) continue;
    const body = request.body(key(row.key ?? LEFT_KEY), utf8Encode("v"));
    const hasTsSuffix = request.hasTsSuffix === true && direct.context.apiVersion === APIVersion.V2;
    const check = (response: unknown, label: string): void => {
      const isReportedAsMessage = "keyNotInRegion" in expected && request.readsFirst === true &&
        KEY_NOT_IN_REGION.test(errorMessageOf(response));
      if (!isReportedAsMessage) {
        assert.deepEqual(errorOf(response, { expected, hasTsSuffix }), expected, label);
      }
    };
    await direct.send(request, { ...body, context: row.context(direct) }, { address, check });
  }
}

/** Asserts that the rejected requests wrote nothing. */
async function assertUntouched({ mode, calls, left, key, context }: DirectFixture): Promise<void> {
  const address = left.addressOf(left.leader.storeId);
  const name = mode === "raw" ? "RawGet" : "KvGet";
  // u64::MAX reads the latest version. Any other timestamp ahead of PD's TSO makes a real store panic.
  const request = { key: key(LEFT_KEY), version: 2n ** 64n - 1n, context };
  const response = await calls.unary(address, methodOf(name), request as never);
  // Not every store sets `not_found` in a KvGet response.
  const { value, error } = response as unknown as { value: Uint8Array; error: unknown };
  assert.deepEqual([value.length, error === "" ? undefined : error], [0, undefined]);
}

export function strictnessSuite(backend: Backend): void {
  for (const mode of ["raw", "txn"] as const) {
    const modeNeeds: Capability[] = mode === "raw" ? ["split"] : ["split", "transactions"];
    const kind = mode === "raw" ? "a raw request" : "a transactional request";
    for (const row of ROWS) {
      if (!REQUESTS.some((request) => request.mode === mode && row.appliesTo?.(request) !== false)) continue;
      const needs = [...modeNeeds, ...row.needs ?? []];
      contract(
        backend,
        `${kind} ${row.description} returns the expected region error`,
        { needs },
        async (fixture) => {
          await using direct = await directFixture(fixture, mode);
          await assertRejected(direct, row);
          await assertUntouched(direct);
        },
      );
    }

    // Only admin commands check conf_ver (`NORMAL_REQ_CHECK_CONF_VER` in TiKV's raftstore `util.rs`).
    contract(
      backend,
      `${kind} with a stale conf_ver succeeds`,
      { needs: modeNeeds },
      async (fixture) => {
        await using direct = await directFixture(fixture, mode);
        const read = REQUESTS.find(({ name }) => name === (mode === "raw" ? "RawGet" : "KvGet"));
        assert.ok(read !== undefined);
        const body = { ...read.body(direct.key(LEFT_KEY), utf8Encode("")) };
        await direct.send(read, { ...body, context: withEpoch(direct, { confVer: -1n }) }, {
          check: (response) =>
            assert.equal((response as { regionError?: RegionError }).regionError, undefined),
        });
      },
    );
  }
  contract(
    backend,
    "a former leader returns NotLeader with the new leader",
    { needs: ["split", "leaders"] },
    async (fixture) => {
      await using direct = await directFixture(fixture, "raw");
      const { calls, left, stored } = direct;
      const regionId = left.region.id;
      await fixture.control.transferLeader(`${fixture.prefix}${LEFT_KEY}`);
      const newLocation = await calls.locate(stored(LEFT_KEY));
      assert.notEqual(newLocation.leader.id, left.leader.id);
      await assertRejected(direct, {
        description: "to the old leader",
        context: ({ context }) => context,
        error: () => ({ notLeader: { regionId, leader: peerIn(newLocation) } }),
      });
    },
  );

  contract(
    backend,
    "a leaderless region returns NotLeader without a leader hint",
    { needs: ["split", "leaderless"] },
    async (fixture) => {
      await using direct = await directFixture(fixture, "raw");
      const regionId = direct.left.region.id;
      await fixture.control.dropLeader(`${fixture.prefix}${LEFT_KEY}`);
      await assertRejected(direct, {
        description: "to a follower",
        context: ({ context }) => context,
        error: () => ({ notLeader: { regionId } }),
      });
    },
  );
}
