// SPDX-License-Identifier: Apache-2.0
// A descriptor that omits a property must not compile.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../gen/kvrpcpb_pb.ts";
import { TIKV_BASELINE } from "../../src/rpc/capabilities.ts";
import {
  type CommandDefinition,
  define,
  type GeneratedDescriptor,
  schemas,
} from "../../src/rpc/commands/descriptor.ts";
import { decodeError, encodeKey, encodeKeyList, identity } from "../../src/rpc/commands/keyspace_fields.ts";

type Cleanup = GeneratedDescriptor<pb.CleanupRequest, pb.CleanupResponse>;
type CleanupDefinition = CommandDefinition<Parameters<Cleanup["encode"]>[0], pb.CleanupResponse>;

const definition: CleanupDefinition = {
  codec: schemas(pb.CleanupRequestSchema, pb.CleanupResponseSchema),
  call: { batchTag: 6, effect: "write", isLong: false, needs: TIKV_BASELINE },
  keys: { mode: "txn", encode: encodeKey, decode: decodeError },
  timestamp: undefined,
  guard: undefined,
  cost: { writesData: false, endsLocks: true },
  origin: undefined,
};

/** The properties of `T` that can be omitted. */
type Omissible<T> = { [P in keyof T]-?: Omit<T, P> extends T ? P : never }[keyof T];

function mustNotCompile(): Cleanup[] {
  const { guard: _, ...unguarded } = definition;
  return [
    // @ts-expect-error no guard, not even `undefined`
    define("KvCleanup", unguarded),
    // @ts-expect-error no translation of the response's keys
    define("KvCleanup", { ...definition, keys: { mode: "txn", encode: identity } }),
    // @ts-expect-error the request has no `keys`
    define("KvCleanup", { ...definition, keys: { ...definition.keys, encode: encodeKeyList } }),
    // @ts-expect-error the request has no `version`
    define("KvCleanup", { ...definition, timestamp: ({ version }) => version }),
    // @ts-expect-error the messages of another RPC
    define("KvCleanup", { ...definition, codec: schemas(pb.GCRequestSchema, pb.GCResponseSchema) }),
  ];
}

test("quirks is the only optional property of an RPC descriptor", () => {
  // Any other optional property, at any level, would be missing from this record and fail to compile.
  const omissible: Record<
    | Omissible<CleanupDefinition>
    | Omissible<CleanupDefinition["call"]>
    | Omissible<CleanupDefinition["keys"]>
    | Omissible<CleanupDefinition["cost"]>,
    true
  > = { quirks: true };
  void mustNotCompile;
  const cleanup: Cleanup = define("KvCleanup", definition);
  assert.deepEqual(Object.keys(cleanup.quirks), []);
  assert.deepEqual(Object.keys(omissible), ["quirks"]);
});
