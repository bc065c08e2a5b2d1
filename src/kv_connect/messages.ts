// SPDX-License-Identifier: Apache-2.0
// Converts between the messages of the KV Connect protocol and the requests of a KV database.

import {
  create,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import * as wire from "../../gen/denokv/datapath_pb.ts";
import type { AtomicWrite, Check, KeyedRow, Mutation, ReadRange } from "../kv/request.ts";
import { ENCODING, type KvData, type KvRow, versionstampBytes } from "../kv/row.ts";

export function readSnapshotRead(bytes: Uint8Array): ReadRange[] {
  return decode(wire.SnapshotReadSchema, bytes).ranges;
}

export function writeSnapshotReadOutput(ranges: readonly (readonly KeyedRow[])[]): Uint8Array {
  return encode(wire.SnapshotReadOutputSchema, {
    ranges: ranges.map((rows) => ({ values: rows.map(toWireEntry) })),
    // A client that requests strong consistency rejects any other response.
    readIsStronglyConsistent: true,
    status: wire.SnapshotReadStatus.SR_SUCCESS,
  });
}

/** Decodes an `AtomicWrite`, and counts its enqueues. */
export function readAtomicWrite(bytes: Uint8Array): AtomicWrite & { readonly enqueueCount: number } {
  const { checks, mutations, enqueues } = decode(wire.AtomicWriteSchema, bytes);
  return {
    checks: checks.map(toCheck),
    mutations: mutations.map(toMutation),
    enqueues: [],
    enqueueCount: enqueues.length,
  };
}

/** Encodes an `AtomicWriteOutput`. An undefined versionstamp reports a failed check. */
export function writeAtomicWriteOutput(versionstamp: bigint | undefined): Uint8Array {
  return encode(
    wire.AtomicWriteOutputSchema,
    versionstamp === undefined
      ? { status: wire.AtomicWriteStatus.AW_CHECK_FAILURE }
      : { status: wire.AtomicWriteStatus.AW_SUCCESS, versionstamp: versionstampBytes(versionstamp) },
  );
}

export function readWatch(bytes: Uint8Array): Uint8Array[] {
  return decode(wire.WatchSchema, bytes).keys.map(({ key }) => key);
}

export function writeWatchOutput(
  keys: readonly Uint8Array[],
  rows: readonly (KvRow | undefined)[],
): Uint8Array {
  return encode(wire.WatchOutputSchema, {
    status: wire.SnapshotReadStatus.SR_SUCCESS,
    keys: keys.map((key, i) => ({
      changed: true,
      entryIfChanged: rows[i] && toWireEntry({ key, row: rows[i] }),
    })),
  });
}

function decode<S extends DescMessage>(schema: S, bytes: Uint8Array): MessageShape<S> {
  try {
    return fromBinary(schema, bytes, { readUnknownFields: false });
  } catch (cause) {
    // The handler responds to a `RangeError` with status 400.
    throw new RangeError(`Cannot decode ${schema.name}: the body is not valid protobuf`, { cause });
  }
}

function encode<S extends DescMessage>(schema: S, message: MessageInitShape<S>): Uint8Array {
  return toBinary(schema, create(schema, message));
}

function toWireEntry({ key, row }: KeyedRow): MessageInitShape<typeof wire.KvEntrySchema> {
  return { key, value: row.data, encoding: row.encoding, versionstamp: versionstampBytes(row.versionstamp) };
}

function toCheck({ key, versionstamp }: wire.Check): Check {
  if (versionstamp.length === 0) return { key, versionstamp: undefined };
  if (versionstamp.length === VERSIONSTAMP_BYTES) return { key, versionstamp };
  throw new RangeError(
    `Invalid versionstamp of ${versionstamp.length} bytes: expected ${VERSIONSTAMP_BYTES}`,
  );
}

function toMutation(mutation: wire.Mutation): Mutation {
  const { key, mutationType: type, expireAtMs, sumMin, sumMax, sumClamp } = mutation;
  const value = mutation.value && toKvData(mutation.value);
  if (key.length === 0) throw new RangeError("Key cannot be empty");
  if (type === wire.MutationType.M_DELETE) return { type: "delete", key };
  const name = MUTATION_NAMES.get(type);
  if (name === undefined || value === undefined) {
    throw new RangeError(`Invalid mutation of type ${type}${value === undefined ? " without a value" : ""}`);
  }
  if (name !== "set") return { type: name, key, value, min: sumMin, max: sumMax, isClamped: sumClamp };
  if (expireAtMs < -1n) throw new RangeError(`Invalid expiry time ${expireAtMs}`);
  const expiry = expireAtMs > 0n ? { expiresAtMs: Number(expireAtMs) } : undefined;
  return { type: name, key, value, expiry, isVersionstamped: type !== wire.MutationType.M_SET };
}

function toKvData({ data, encoding }: wire.KvValue): KvData {
  if (!(encoding >= ENCODING.v8 && encoding <= ENCODING.bytes)) {
    throw new RangeError(`Unknown value encoding ${encoding}: expected 1, 2 or 3`);
  }
  if (encoding === ENCODING.u64 && data.length !== 8) {
    throw new RangeError(`Invalid KvU64 of ${data.length} bytes: expected 8`);
  }
  return { encoding, data };
}

const VERSIONSTAMP_BYTES = 10;

const MUTATION_NAMES: ReadonlyMap<number, "set" | "sum" | "max" | "min"> = new Map([
  [wire.MutationType.M_SET, "set"],
  [wire.MutationType.M_SUM, "sum"],
  [wire.MutationType.M_MAX, "max"],
  [wire.MutationType.M_MIN, "min"],
  [wire.MutationType.M_SET_SUFFIX_VERSIONSTAMPED_KEY, "set"],
]);
