// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import * as kvrpc from "../../../gen/kvrpcpb_pb.ts";
import * as tikv from "../../../gen/tikvpb_pb.ts";
import { type CommandName, COMMANDS } from "../../../src/rpc/commands/table.ts";
import { arbitraryMessage, toPlainObject } from "../../helpers/arbitraries.ts";

const commands = Object.values(COMMANDS);

test("every descriptor is exported under the name of its RPC", () => {
  assert.deepEqual(commands.map(({ name }) => name), Object.keys(COMMANDS));
});

test("[RPC-028] every command is a unary method of the Tikv service with the same name", () => {
  const methods = new Map(tikv.Tikv.methods.map((method) => [method.name, method]));
  for (const { name, path } of commands) {
    if (name === "Empty") continue;
    assert.equal(path, `/tikvpb.Tikv/${name}`);
    assert.equal(methods.get(name)?.methodKind, "unary", name);
  }
});

test("[RPC-009] each batch tag is the number of the BatchCommands field that has the method's request type", () => {
  const methods = new Map(tikv.Tikv.methods.map((method) => [method.name, method]));
  const fields = new Map(
    tikv.BatchCommandsRequest_RequestSchema.fields.map((field) => [field.number, field]),
  );
  for (const { name, batchTag } of commands) {
    if (batchTag === undefined || name === "Empty") continue;
    assert.equal(fields.get(batchTag)?.message?.typeName, methods.get(name)?.input.typeName, name);
    fields.delete(batchTag);
  }
  // Import (SST files) is unused, and Empty is not a service method.
  assert.deepEqual([...fields.values()].map(({ name }) => name), ["Import", "Empty"]);
});

test("[RPC-009] unary-only commands have no batch tag", () => {
  const unaryOnly: CommandName[] = [
    "RawGetKeyTTL",
    "RawCompareAndSwap",
    "RawChecksum",
    "UnsafeDestroyRange",
    "RegisterLockObserver",
    "CheckLockObserver",
    "RemoveLockObserver",
    "PhysicalScanLock",
    "GetStoreSafeTS",
    "GetLockWaitInfo",
    "MvccGetByKey",
    "MvccGetByStartTs",
    "SplitRegion",
    "Compact",
  ];
  assert.deepEqual(
    commands.filter(({ batchTag }) => batchTag === undefined).map(({ name }) => name).sort(),
    unaryOnly.sort(),
  );
});

test("[RPC-029] the Context is field 1 of every request except store-level ones", () => {
  const withoutContext = commands.filter(({ hasContext }) => !hasContext).map(({ name }) => name);
  assert.deepEqual(withoutContext.sort(), ["Compact", "Empty", "GetStoreSafeTS"]);
  const methods = new Map(tikv.Tikv.methods.map((method) => [method.name, method]));
  for (const { name, hasContext } of commands.filter(({ name }) => name !== "Empty")) {
    assert.equal(
      methods.get(name)?.input.fields.find(({ number }) => number === 1)?.name === "context",
      hasContext,
      name,
    );
  }
});

test("[RPC-031] isWrite and isIdempotent are set for the expected commands", () => {
  const reads = commands.filter(({ isWrite }) => !isWrite).map(({ name }) => name);
  assert.deepEqual(reads.sort(), [
    "CheckLockObserver",
    "Coprocessor",
    "Empty",
    "GetHealthFeedback",
    "GetLockWaitInfo",
    "GetStoreSafeTS",
    "KvBatchGet",
    "KvBufferBatchGet",
    "KvGet",
    "KvScan",
    "KvScanLock",
    "MvccGetByKey",
    "MvccGetByStartTs",
    "PhysicalScanLock",
    "RawBatchGet",
    "RawBatchScan",
    "RawChecksum",
    "RawGet",
    "RawGetKeyTTL",
    "RawScan",
  ]);
  assert.deepEqual(commands.filter(({ isIdempotent }) => !isIdempotent).map(({ name }) => name).sort(), [
    "RawCompareAndSwap",
    "RawCoprocessor",
  ]);
});

test("keys, isLong and mayReadReplica are set for the expected commands", () => {
  const namesOf = (predicate: (command: (typeof commands)[number]) => boolean): string[] =>
    commands.filter(predicate).map(({ name }) => name).sort();
  assert.deepEqual(
    namesOf(({ keys }) => keys === "raw"),
    commands.map(({ name }) => name).filter((name) => name.startsWith("Raw")).sort(),
  );
  assert.deepEqual(namesOf(({ keys }) => keys === "any"), [
    "BroadcastTxnStatus",
    "CheckLockObserver",
    "Compact",
    "Empty",
    "GetHealthFeedback",
    "GetLockWaitInfo",
    "GetStoreSafeTS",
    "PhysicalScanLock",
    "RegisterLockObserver",
    "RemoveLockObserver",
    "SplitRegion",
    "UnsafeDestroyRange",
  ]);
  assert.deepEqual(namesOf(({ isLong }) => isLong === true), [
    "Compact",
    "Coprocessor",
    "KvDeleteRange",
    "KvFlashbackToVersion",
    "KvGC",
    "KvPrepareFlashbackToVersion",
    "KvScanLock",
    "RawChecksum",
    "RawCoprocessor",
    "RawDeleteRange",
    "SplitRegion",
    "UnsafeDestroyRange",
  ]);
  assert.deepEqual(namesOf(({ mayReadReplica }) => mayReadReplica === true), [
    "Coprocessor",
    "KvBatchGet",
    "KvGet",
    "KvScan",
  ]);
});

test("a command with a generated codec omits the Context and copies its response bytes", async () => {
  const command = COMMANDS.RawCompareAndSwap;
  const bodies = arbitraryMessage(kvrpc.RawCASRequestSchema, { without: ["context"] });
  await fc.assert(fc.property(bodies, arbitraryMessage(kvrpc.RawCASResponseSchema), (body, response) => {
    const bytes = toBinary(kvrpc.RawCASRequestSchema, body as kvrpc.RawCASRequest);
    assert.deepEqual(command.encode(body as kvrpc.RawCASRequest), bytes);
    const input = toBinary(kvrpc.RawCASResponseSchema, response as kvrpc.RawCASResponse);
    const expected = toPlainObject(fromBinary(kvrpc.RawCASResponseSchema, input.slice()));
    const decoded = command.decode(input);
    input.fill(0);
    assert.deepEqual(toPlainObject(decoded), expected);
  }));
});
