// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { hex } from "../../../../src/bytes/hex.ts";
import { ALL_KEYS } from "../../../../src/bytes/key_range.ts";
import { TikvError } from "../../../../src/errors.ts";
import { WriteBuffer } from "../../../../src/txn/buffer/buffer.ts";
import {
  applyFlagChanges,
  type FlagChange,
  KEY_FLAG,
  PERSISTENT_FLAGS,
} from "../../../../src/txn/buffer/key_flags.ts";
import type { BufferCheckpoint } from "../../../../src/txn/buffer/undo_log.ts";

const LIMITS = { maxEntryBytes: 9, maxTotalBytes: 60, maxKeys: 12 };

interface Cell {
  readonly flags: number;
  /** The value in hex; `null` is a tombstone, and `undefined` marks a flags-only key. */
  readonly value: string | null | undefined;
}
type Cells = ReadonlyMap<string, Cell>;

/** Reference model that copies its state at every stage and checkpoint. */
class Model {
  cells: Cells = new Map();
  marks: { readonly kind: "stage" | "checkpoint"; cells: Cells }[] = [];

  get depth(): number {
    return this.marks.filter(({ kind }) => kind === "stage").length;
  }

  get sizeBytes(): number {
    return sizeOf(this.cells);
  }

  /** Returns whether the write was accepted. */
  write(key: string, value: Cell["value"], changes: readonly FlagChange[]): boolean {
    const old = this.cells.get(key);
    const isFlagsOnly = value === undefined;
    const flags = applyFlagChanges(
      old?.flags ?? 0,
      isFlagsOnly ? changes : ["no-constraint-check", ...changes],
    );
    const next = new Map(this.cells).set(key, { flags, value: isFlagsOnly ? old?.value : value });
    const grows = sizeOf(next) > this.sizeBytes;
    if (!(isFlagsOnly && old !== undefined)) {
      if ((key.length + (value?.length ?? 0)) / 2 > LIMITS.maxEntryBytes) return false;
      if (grows && sizeOf(next) > LIMITS.maxTotalBytes) return false;
      if (next.size > LIMITS.maxKeys && next.size > this.cells.size) return false;
    }
    // A key without a value or flags is removed.
    if (next.get(key)?.value === undefined && flags === 0) next.delete(key);
    this.cells = next;
    return true;
  }

  restore(cells: Cells): void {
    const restored = new Map<string, Cell>();
    for (const key of new Set([...this.cells.keys(), ...cells.keys()])) {
      const currentFlags = this.cells.get(key)?.flags ?? 0;
      const savedCell = cells.get(key);
      let flags = (currentFlags & PERSISTENT_FLAGS) | ((savedCell?.flags ?? 0) & ~PERSISTENT_FLAGS);
      if (savedCell?.value !== undefined && (currentFlags & KEY_FLAG.locked) === 0) {
        flags |= (savedCell?.flags ?? 0) & KEY_FLAG.needConstraintCheckInPrewrite;
      }
      if (savedCell?.value !== undefined || flags !== 0) {
        restored.set(key, { flags, value: savedCell?.value });
      }
    }
    this.cells = restored;
  }
}

function sizeOf(cells: Cells): number {
  let sizeBytes = 0;
  for (const [key, { value }] of cells) sizeBytes += (key.length + (value?.length ?? 0)) / 2;
  return sizeBytes;
}

function valuesOf(cells: Cells): readonly (readonly [string, Cell["value"]])[] {
  return [...cells].map(([key, { value }]) => [key, value] as const)
    .filter(([, value]) => value !== undefined).toSorted(byKey);
}

function byKey(a: readonly [string, unknown], b: readonly [string, unknown]): number {
  return a[0] < b[0] ? -1 : a[0] > b[0] ? 1 : 0;
}

type Step =
  | {
    readonly do: "put";
    readonly key: Uint8Array;
    readonly value: Uint8Array;
    readonly changes: FlagChange[];
  }
  | { readonly do: "delete"; readonly key: Uint8Array; readonly changes: FlagChange[] }
  | { readonly do: "flags"; readonly key: Uint8Array; readonly changes: FlagChange[] }
  | { readonly do: "stage" | "release" | "cleanup" | "checkpoint" }
  | { readonly do: "revert"; readonly which: number };

function steps(): fc.Arbitrary<Step[]> {
  const byte = fc.constantFrom(0, 1, 0x61, 0xff);
  const key = fc.array(byte, { maxLength: 2 }).map((bytes) => Uint8Array.from(bytes));
  const value = fc.uint8Array({ minLength: 1, maxLength: 8 });
  const change = fc.constantFrom<FlagChange[]>(
    "locked",
    "unlocked",
    "locked-in-share-mode",
    "locked-value-exists",
    "need-constraint-check",
    "presume-not-exists",
    "assert-exist",
    "newly-inserted",
  );
  const changes = fc.array(change, { maxLength: 2 });
  const step: fc.Arbitrary<Step> = fc.oneof(
    { weight: 6, arbitrary: fc.record({ do: fc.constant("put" as const), key, value, changes }) },
    { weight: 2, arbitrary: fc.record({ do: fc.constant("delete" as const), key, changes }) },
    { weight: 2, arbitrary: fc.record({ do: fc.constant("flags" as const), key, changes }) },
    {
      weight: 5,
      arbitrary: fc.record({ do: fc.constantFrom("stage" as const, "release", "cleanup", "checkpoint") }),
    },
    { weight: 2, arbitrary: fc.record({ do: fc.constant("revert" as const), which: fc.nat(9) }) },
  );
  return fc.array(step, { maxLength: 80, size: "max" });
}

/** Returns the kind of the error that `action` throws, if any. */
function errorKindOf(action: () => void): string | undefined {
  try {
    action();
    return undefined;
  } catch (error) {
    if (TikvError.is(error)) return error.kind;
    throw error;
  }
}

function runStep(buffer: WriteBuffer, model: Model, checkpoints: Checkpoint[], step: Step): void {
  switch (step.do) {
    case "put":
    case "delete":
    case "flags": {
      const { key, changes } = step;
      const value = step.do === "put" ? hex(step.value) : step.do === "delete" ? null : undefined;
      const failure = errorKindOf(() => {
        if (step.do === "put") buffer.put(key, step.value, changes);
        else if (step.do === "delete") buffer.delete(key, changes);
        else buffer.updateFlags(key, changes);
      });
      assert.equal(failure, model.write(hex(key), value, changes) ? undefined : "too-large");
      return;
    }
    case "stage":
      model.marks.push({ kind: "stage", cells: model.cells });
      assert.equal(buffer.stage(), model.depth);
      return;
    case "release": {
      const markIndex = model.marks.findLastIndex(({ kind }) => kind === "stage");
      if (markIndex >= 0) model.marks.splice(markIndex, 1);
      assert.equal(errorKindOf(() => buffer.release(buffer.depth)), markIndex >= 0 ? undefined : "misuse");
      return;
    }
    case "cleanup": {
      const markIndex = model.marks.findLastIndex(({ kind }) => kind === "stage");
      const mark = model.marks[markIndex];
      buffer.cleanup(buffer.depth);
      if (mark === undefined) return;
      model.marks = model.marks.slice(0, markIndex);
      model.restore(mark.cells);
      return;
    }
    case "checkpoint": {
      const bufferCheckpoint = buffer.checkpoint();
      const existingCheckpoint = checkpoints.find((other) => other.bufferCheckpoint === bufferCheckpoint);
      if (existingCheckpoint !== undefined) {
        // Reusing a checkpoint is valid only if nothing was written since.
        assert.equal(model.marks.at(-1), existingCheckpoint.mark);
        assert.deepEqual(valuesOf(model.cells), valuesOf(existingCheckpoint.mark.cells));
        // A stage that was cleaned up in between may have left lock flags.
        existingCheckpoint.mark.cells = model.cells;
        return;
      }
      const mark = { kind: "checkpoint" as const, cells: model.cells };
      model.marks.push(mark);
      checkpoints.push({ bufferCheckpoint, mark });
      return;
    }
    case "revert": {
      const target = checkpoints[step.which % Math.max(1, checkpoints.length)];
      if (target === undefined) return;
      const markIndex = model.marks.indexOf(target.mark);
      const isAllowed = markIndex >= 0 &&
        model.marks.slice(markIndex).every(({ kind }) => kind === "checkpoint");
      const failure = errorKindOf(() => buffer.revert(target.bufferCheckpoint));
      assert.equal(failure, isAllowed ? undefined : "misuse");
      if (!isAllowed) return;
      model.marks = model.marks.slice(0, markIndex + 1);
      model.restore(target.mark.cells);
    }
  }
}

interface Checkpoint {
  readonly bufferCheckpoint: BufferCheckpoint;
  readonly mark: Model["marks"][number];
}

function assertSame(buffer: WriteBuffer, model: Model): void {
  // Hex strings sort like their bytes.
  const expected = [...model.cells].toSorted(byKey);
  const actual = [...buffer.entries(ALL_KEYS, { lockOnly: true })].map(({ key, flags, write }) => {
    const value = write.kind === "value" ? hex(write.value) : write.kind === "tombstone" ? null : undefined;
    return [hex(key), { flags, value }] as const;
  });
  assert.deepEqual(actual, expected);
  assert.equal(buffer.keyCount, model.cells.size);
  assert.equal(buffer.sizeBytes, model.sizeBytes);
  assert.equal(buffer.depth, model.depth);
}

test("[TXN-050] [TXN-051] [TXN-052] [TXN-053] the buffer matches a reference model under random operations", async () => {
  const coveredCases = new Set<string>();
  await fc.assert(
    fc.property(steps(), (list) => {
      const buffer = new WriteBuffer(LIMITS);
      const model = new Model();
      const checkpoints: Checkpoint[] = [];
      for (const step of list) {
        const before = model.cells;
        runStep(buffer, model, checkpoints, step);
        assertSame(buffer, model);
        if (model.cells !== before && model.cells.size < before.size) {
          coveredCases.add(`${step.do} removed a key`);
        }
        if (step.do === "put" && model.cells === before) coveredCases.add("put rejected");
      }
    }),
    { numRuns: 2000, seed: SEED },
  );
  // Guards against a generator that never reaches these cases.
  assert.deepEqual(
    coveredCases,
    new Set(["put rejected", "flags removed a key", "cleanup removed a key", "revert removed a key"]),
  );
});

/** Fixed for reproducibility. */
const SEED = 20261124;
