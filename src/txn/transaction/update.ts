// SPDX-License-Identifier: Apache-2.0
// A value that is made of the one before, within a transaction.

import { equalBytes } from "../../bytes/compare.ts";
import { copyBytes } from "../../bytes/concat.ts";
import { TikvError } from "../../errors.ts";
import type { BufferView } from "../buffer/pending_write.ts";
import type { TransactionData } from "./data.ts";
import { putKey } from "./writes.ts";

/** How a value is changed, in bytes. */
export interface KeyUpdate {
  readonly key: Uint8Array;
  /** What is there, without what the transaction writes meanwhile. */
  readonly read: () => Promise<Uint8Array | undefined>;
  /** The new value; undefined leaves the key as it is. May be asked several times. */
  readonly change: (
    current: Uint8Array | undefined,
  ) => Uint8Array | undefined | Promise<Uint8Array | undefined>;
}

/**
 * Writes what is made of a value, and tells what the key has then. When another call of the same transaction
 * has written the key meanwhile, it is made again of that.
 */
export async function updateKey(
  data: TransactionData,
  { key, read, change }: KeyUpdate,
): Promise<Uint8Array | undefined> {
  const { buffer, pipeline } = data;
  let generation = pipeline?.generation;
  let there = await read();
  for (let rounds = 0; rounds < MOST_ROUNDS; rounds++) {
    data.assertActive("update a value");
    // What was written meanwhile may have left the buffer.
    if (pipeline?.generation !== generation) {
      generation = pipeline?.generation;
      there = await read();
      continue;
    }
    const own = ownWrite(buffer, key);
    const current = own === undefined ? there : own.value;
    // A copy: the function may change the bytes in place, and is called again with those that were there.
    const changing = change(current === undefined ? undefined : copyBytes(current));
    // Without a wait nobody can come in between.
    if (!(changing instanceof Uint8Array) && changing !== undefined) {
      const value = await changing;
      data.assertActive("update a value");
      if (pipeline?.generation !== generation || !isSame(own, ownWrite(buffer, key))) continue;
      return write(data, key, { value, current });
    }
    return write(data, key, { value: changing, current });
  }
  throw new TikvError(
    "misuse",
    `Cannot update the value: the key was written during each of ${MOST_ROUNDS} runs of the update callback`,
  );
}

function write(
  data: TransactionData,
  key: Uint8Array,
  { value, current }: { readonly value: Uint8Array | undefined; readonly current: Uint8Array | undefined },
): Uint8Array | undefined {
  if (value === undefined) return current;
  putKey(data, key, value);
  return value;
}

/** What the transaction has written of a key; a value that is undefined is a delete. */
function ownWrite(
  buffer: BufferView,
  key: Uint8Array,
): { readonly value: Uint8Array | undefined } | undefined {
  const pending = buffer.get(key);
  if (pending === undefined || pending.kind === "lock-only") return undefined;
  return { value: pending.kind === "value" ? copyBytes(pending.value) : undefined };
}

function isSame(a: ReturnType<typeof ownWrite>, b: ReturnType<typeof ownWrite>): boolean {
  if (a?.value === undefined || b?.value === undefined) {
    return (a === undefined) === (b === undefined) && a?.value === b?.value;
  }
  return equalBytes(a.value, b.value);
}

// A function that writes its own key would go on for ever.
const MOST_ROUNDS = 1_000;
