// SPDX-License-Identifier: Apache-2.0
// Checks every command by reflection, against an independent list of the fields that hold keys.

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import {
  clone,
  create,
  type DescField,
  type DescMessage,
  type Message,
  ScalarType,
} from "@bufbuild/protobuf";
import { reflect } from "@bufbuild/protobuf/reflect";
import { ErrorSchema } from "../../../gen/errorpb_pb.ts";
import { KeyErrorSchema, LockInfoSchema } from "../../../gen/kvrpcpb_pb.ts";
import {
  BatchCommandsEmptyRequestSchema,
  BatchCommandsEmptyResponseSchema,
  Tikv,
} from "../../../gen/tikvpb_pb.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { encodeBytes } from "../../../src/bytes/memcomparable.ts";
import { utf8Encode as bytes } from "../../../src/bytes/utf8.ts";
import { v1Codec, v1TtlCodec, v2Codec } from "../../../src/codec/keyspace.ts";
import { createApiCodec } from "../../../src/rpc/commands/keyspace_codec.ts";
import { type CommandName, COMMANDS } from "../../../src/rpc/commands/table.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { throwsKind } from "../../helpers/error_kind.ts";

const PREFIX = Uint8Array.of(0x72, 0, 0, 7);
const END = Uint8Array.of(0x72, 0, 0, 8);
const OTHER_KEYSPACE_KEY = Uint8Array.of(0x72, 0, 0, 9, 0x61);
const V2 = createApiCodec(v2Codec("raw", 7), "orders");
/** Erases the command's types, so that bodies can have only the fields under test. */
function command(name: CommandName): never {
  return COMMANDS[name] as never;
}

const NAMES = Object.keys(COMMANDS) as CommandName[];

/** The kind of each bytes field; a `Type.field` entry overrides a bare field name. */
const FIELDS: Readonly<Record<string, "key" | "boundary" | "opaque">> = {
  key: "key",
  keys: "key",
  primary: "key",
  primaryKey: "key",
  primaryLock: "key",
  secondaries: "key",
  startKey: "key",
  endKey: "key",
  start: "key",
  end: "key",
  splitKey: "key",
  splitKeys: "key",
  lockKey: "key",
  deadlockKey: "key",
  "Region.startKey": "boundary",
  "Region.endKey": "boundary",
  "KeyNotInRegion.startKey": "boundary",
  "KeyNotInRegion.endKey": "boundary",
  "BucketVersionNotMatch.keys": "boundary",
  "CompactRequest.startKey": "opaque",
  "CompactResponse.compactedStartKey": "opaque",
  "CompactResponse.compactedEndKey": "opaque",
  "EncryptionMeta.iv": "opaque",
  value: "opaque",
  values: "opaque",
  previousValue: "opaque",
  shortValue: "opaque",
  data: "opaque",
  resourceGroupTag: "opaque",
};

/**
 * Skipped: the Context is encoded separately, a region error replaces the response, and TiCI is unsupported.
 */
const SKIPPED = new Set(["context", "regionError", "Request.tableShardInfos"]);
const DEPTH = 5;

function classOf(field: DescField): "key" | "boundary" | "opaque" {
  const name = `${field.parent.name}.${field.localName}`;
  const fieldClass = FIELDS[name] ?? FIELDS[field.localName];
  assert.ok(fieldClass !== undefined, `${name} is not in the list of the test: does it hold a key?`);
  return fieldClass;
}

/** Builds a fully populated message twice: with user keys and with encoded keys. */
function randomMessagePair(
  desc: DescMessage,
  random: SeededRandom,
  depth = DEPTH,
): { user: Message; cluster: Message } {
  const user = reflect(desc, create(desc));
  const cluster = reflect(desc, create(desc));
  for (const field of desc.fields) {
    const name = `${desc.name}.${field.localName}`;
    if (SKIPPED.has(name) || (depth === DEPTH && SKIPPED.has(field.localName))) continue;
    const kind = field.fieldKind === "list" ? field.listKind : field.fieldKind;
    const count = field.fieldKind === "list" ? 2 : 1;
    for (let i = 0; i < count; i++) {
      let pair: { user: unknown; cluster: unknown };
      if (kind === "message" && field.message !== undefined) {
        if (depth === 0) continue;
        const inner = randomMessagePair(field.message, random, depth - 1);
        pair = { user: reflect(field.message, inner.user), cluster: reflect(field.message, inner.cluster) };
      } else if (kind === "scalar" && field.scalar === ScalarType.BYTES) {
        const key = bytes(`${field.localName}-${random.int(1_000)}`);
        const wire = {
          key: concatBytes(PREFIX, key),
          boundary: encodeBytes(concatBytes(PREFIX, key)),
          opaque: key,
        };
        pair = { user: key, cluster: wire[classOf(field)] };
      } else if (kind === "scalar" && field.scalar === ScalarType.UINT64) {
        const value = BigInt(random.int(1_000));
        pair = { user: value, cluster: value };
      } else if (kind === "scalar" && field.scalar === ScalarType.STRING) {
        pair = { user: field.localName, cluster: field.localName };
      } else {
        continue;
      }
      if (field.fieldKind === "list") {
        user.get(field).add(pair.user as never);
        cluster.get(field).add(pair.cluster as never);
      } else {
        user.set(field, pair.user as never);
        cluster.set(field, pair.cluster as never);
      }
    }
  }
  return { user: user.message, cluster: cluster.message };
}

function messagesOf(name: CommandName): { input: DescMessage; output: DescMessage } {
  if (name === "Empty") {
    return { input: BatchCommandsEmptyRequestSchema, output: BatchCommandsEmptyResponseSchema };
  }
  const method = Tikv.methods.find((candidate) => candidate.name === name);
  assert.ok(method !== undefined, name);
  return method;
}

describe("API V2 codec", () => {
  for (const name of NAMES) {
    it(`[KS-007] [KS-009] ${name}: prefixes every request key without mutating the request`, () => {
      const { input } = messagesOf(name);
      const { user, cluster } = randomMessagePair(input, new SeededRandom(1));
      // `KvPair.error` is only set in responses, so remove it from the request.
      for (const body of [user, cluster]) {
        for (const pair of (body as { pairs?: { error?: unknown }[] }).pairs ?? []) delete pair.error;
      }
      const before = clone(input, user);
      assert.deepEqual({ ...V2.encodeRequest(command(name), user) }, { ...cluster });
      assert.deepEqual(user, before);
    });

    it(`[KS-008] ${name}: strips the prefix from every response key without mutating the response`, () => {
      const { output } = messagesOf(name);
      const { user, cluster } = randomMessagePair(output, new SeededRandom(2));
      const before = clone(output, cluster);
      assert.deepEqual({ ...V2.decodeResponse(command(name), cluster) }, { ...user });
      assert.deepEqual(cluster, before);
    });

    it(`[KS-008] ${name}: decodes the keys of a region error`, () => {
      const { output } = messagesOf(name);
      if (!output.fields.some(({ localName }) => localName === "regionError")) return;
      const { user, cluster } = randomMessagePair(ErrorSchema, new SeededRandom(3));
      const decoded = V2.decodeResponse(command(name), create(output, { regionError: cluster } as never));
      assert.deepEqual({ ...(decoded as { regionError?: unknown }).regionError as object }, { ...user });
    });
  }

  it("[KS-005] clamps unbounded ranges to the keyspace, forward and in reverse", () => {
    const empty = new Uint8Array(0);
    const scan = { startKey: empty, endKey: empty, limit: 1 };
    assert.deepEqual(V2.encodeRequest(command("RawScan"), scan), { ...scan, startKey: PREFIX, endKey: END });
    const reversed = { ...scan, reverse: true };
    assert.deepEqual(V2.encodeRequest(command("RawScan"), reversed), {
      ...reversed,
      startKey: END,
      endKey: PREFIX,
    });
    assert.deepEqual(V2.encodeRequest(command("KvScan"), reversed), {
      ...reversed,
      startKey: END,
      endKey: PREFIX,
    });
    const batch = { ranges: [{}, { startKey: bytes("b"), endKey: bytes("a") }], reverse: true };
    assert.deepEqual(V2.encodeRequest(command("RawBatchScan"), batch), {
      reverse: true,
      ranges: [
        { startKey: END, endKey: PREFIX },
        { startKey: concatBytes(PREFIX, bytes("b")), endKey: concatBytes(PREFIX, bytes("a")) },
      ],
    });
    assert.deepEqual(V2.encodeRequest(command("RawDeleteRange"), {}), { startKey: PREFIX, endKey: END });
    assert.deepEqual(V2.encodeRequest(command("RawChecksum"), { ranges: [{}] }), {
      ranges: [{ startKey: PREFIX, endKey: END }],
    });
  });

  it("[KS-007] leaves optional keys unset", () => {
    const commit = { keys: [], startVersion: 1n, commitVersion: 2n };
    assert.deepEqual(V2.encodeRequest(command("KvCommit"), commit), commit);
    assert.equal("primaryKey" in V2.encodeRequest(command("KvFlush"), { mutations: [] }), false);
    assert.deepEqual(V2.encodeRequest(command("GetStoreSafeTS"), {}), {});
  });

  it("[KS-008] rejects a response that contains a key of another keyspace", () => {
    throwsKind(
      () =>
        V2.decodeResponse(command("RawScan"), {
          kvs: [{ key: OTHER_KEYSPACE_KEY, value: OTHER_KEYSPACE_KEY }],
        }),
      "codec",
    );
    const error = create(KeyErrorSchema, { alreadyExist: { key: OTHER_KEYSPACE_KEY } });
    throwsKind(() => V2.decodeResponse(command("KvGet"), { error }), "codec");
    const lock = create(LockInfoSchema, { key: OTHER_KEYSPACE_KEY });
    throwsKind(() => V2.decodeResponse(command("KvScanLock"), { locks: [lock] }), "codec");
  });

  it("filters other keyspaces out of store-wide responses", () => {
    const locks = [OTHER_KEYSPACE_KEY, concatBytes(PREFIX, bytes("k"))].map((key) =>
      create(LockInfoSchema, { key })
    );
    for (const name of ["PhysicalScanLock", "CheckLockObserver"] as const) {
      const { locks: keyspaceLocks } = V2.decodeResponse(command(name), { locks });
      assert.deepEqual(keyspaceLocks.map(({ key }) => key), [bytes("k")]);
    }
    assert.deepEqual(
      V2.decodeResponse(command("GetLockWaitInfo"), { entries: [{ key: OTHER_KEYSPACE_KEY }] }),
      {
        entries: [],
      },
    );
  });

  it("[KS-008] clamps the regions of an EpochNotMatch error to the keyspace and drops those outside it", () => {
    const boundary = (prefix: Uint8Array, key = "") => encodeBytes(concatBytes(prefix, bytes(key)));
    const regionError = create(ErrorSchema, {
      epochNotMatch: {
        currentRegions: [
          { id: 1n, startKey: boundary(OTHER_KEYSPACE_KEY), endKey: new Uint8Array(0) },
          { id: 2n, startKey: new Uint8Array(0), endKey: boundary(PREFIX, "m") },
          { id: 3n, startKey: boundary(PREFIX, "m"), endKey: boundary(OTHER_KEYSPACE_KEY) },
          { id: 4n, startKey: new Uint8Array(0), endKey: boundary(PREFIX) },
        ],
      },
    });
    const decoded = V2.decodeResponse(command("RawGet"), { regionError }).regionError.epochNotMatch
      ?.currentRegions;
    const range = (start: string, end: string) => ({ startKey: bytes(start), endKey: bytes(end) });
    assert.deepEqual(decoded?.map(({ id, startKey, endKey }) => ({ id, startKey, endKey })), [
      { id: 2n, ...range("", "m") },
      { id: 3n, ...range("m", "") },
    ]);
  });

  it("[KS-008] rejects undecodable boundaries in an EpochNotMatch error", () => {
    const currentRegions = [{ id: 1n, startKey: Uint8Array.of(1, 2, 3) }];
    const regionError = create(ErrorSchema, { epochNotMatch: { currentRegions } });
    throwsKind(() => V2.decodeResponse(command("RawGet"), { regionError }), "codec");
  });

  it("[KS-008] leaves a key of another keyspace in KeyNotInRegion unchanged", () => {
    const regionError = create(ErrorSchema, { keyNotInRegion: { key: OTHER_KEYSPACE_KEY } });
    assert.deepEqual(
      V2.decodeResponse(command("RawGet"), { regionError }).regionError.keyNotInRegion?.key,
      OTHER_KEYSPACE_KEY,
    );
  });

  it("[KS-004] sets the API version and keyspace in the Context", () => {
    assert.deepEqual(V2.context, { apiVersion: 2, keyspaceId: 7, keyspaceName: "orders" });
  });
});

describe("API V1 codec", () => {
  it("[KS-002] passes requests and responses through unchanged", () => {
    for (const codec of [createApiCodec(v1Codec("raw")), createApiCodec(v1TtlCodec())]) {
      for (const name of NAMES) {
        const body = { key: bytes("k") };
        assert.equal(codec.encodeRequest(command(name), body), body);
        const response = { kvs: [], regions: [], errors: [] };
        if (name === "SplitRegion") assert.deepEqual(codec.decodeResponse(command(name), response), response);
        else assert.equal(codec.decodeResponse(command(name), response), response);
      }
    }
  });

  it("[KS-002] [RAW-022] sets API V1 and the null keyspace in the Context for both V1 and V1TTL", () => {
    assert.deepEqual(createApiCodec(v1Codec("raw")).context, { apiVersion: 0, keyspaceId: 0xffff_ffff });
    assert.deepEqual(createApiCodec(v1TtlCodec()).context, { apiVersion: 0, keyspaceId: 0xffff_ffff });
  });

  it("[KS-002] region boundaries are plain for raw data and memcomparable for transactions", () => {
    const startKey = encodeBytes(bytes("k"));
    const regionError = create(ErrorSchema, {
      epochNotMatch: { currentRegions: [{ startKey }] },
      keyNotInRegion: { key: bytes("k"), startKey },
    });
    for (const mode of ["raw", "txn"] as const) {
      const decoded =
        createApiCodec(v1Codec(mode)).decodeResponse(command("KvGet"), { regionError }).regionError;
      const expected = mode === "raw" ? startKey : bytes("k");
      assert.deepEqual(decoded.epochNotMatch?.currentRegions[0]?.startKey, expected);
      assert.deepEqual(decoded.keyNotInRegion?.startKey, expected);
      assert.deepEqual(decoded.keyNotInRegion?.key, bytes("k"));
    }
  });

  it("decodes the region boundaries of a SplitRegion response", () => {
    const regions = [{ id: 1n, startKey: encodeBytes(bytes("k")), endKey: new Uint8Array(0) }];
    const response = createApiCodec(v1Codec("txn")).decodeResponse(command("SplitRegion"), {
      regions,
      errors: [],
    });
    assert.deepEqual(response.regions.map((region) => region.startKey), [bytes("k")]);
  });
});
