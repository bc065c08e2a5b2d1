// SPDX-License-Identifier: Apache-2.0

import { equalBytes } from "../../bytes/compare.ts";
import { copyBytes } from "../../bytes/concat.ts";
import { TikvError } from "../../errors.ts";
import type { BufferView } from "../buffer/pending_write.ts";
import type { TransactionData } from "./data.ts";
import { putKey } from "./writes.ts";

/** A read-modify-write of one key. */
export interface KeyUpdate {
  readonly key: Uint8Array;
  /** Reads the value as of the call; later buffered writes take precedence. */
  readonly read: () => Promise<Uint8Array | undefined>;
  /** Returns the new value, or undefined to leave the key unchanged. May be called repeatedly. */
  readonly change: (
    current: Uint8Array | undefined,
  ) => Uint8Array | undefined | Promise<Uint8Array | undefined>;
}

/**
 * Applies `change` and returns the resulting value. Retries if another call in the same transaction writes
 * the key concurrently.
 */
export async function updateKey(
  data: TransactionData,
  { key, read, change }: KeyUpdate,
): Promise<Uint8Array | undefined> {
  const { buffer, pipeline } = data;
  let generation = pipeline?.generation;
  let stored = await read();
  for (let attempts = 0; attempts < MAX_UPDATE_ATTEMPTS; attempts++) {
    data.assertActive("update a value");
    // A flush may have moved a concurrent write out of the buffer.
    if (pipeline?.generation !== generation) {
      generation = pipeline?.generation;
      stored = await read();
      continue;
    }
    const buffered = bufferedWrite(buffer, key);
    const current = buffered === undefined ? stored : buffered.value;
    // Pass a copy: the callback may mutate it, and a retry needs the original.
    const changing = change(current === undefined ? undefined : copyBytes(current));
    // Only an async callback can interleave with other writes.
    if (!(changing instanceof Uint8Array) && changing !== undefined) {
      const value = await changing;
      data.assertActive("update a value");
      if (pipeline?.generation !== generation || !isSame(buffered, bufferedWrite(buffer, key))) continue;
      return write(data, key, { value, current });
    }
    return write(data, key, { value: changing, current });
  }
  throw new TikvError(
    "misuse",
    `Cannot update the value: the key was written during each of ${MAX_UPDATE_ATTEMPTS} runs of the update callback`,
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

/** Returns a key's buffered write, whose value is undefined for a delete. */
function bufferedWrite(
  buffer: BufferView,
  key: Uint8Array,
): { readonly value: Uint8Array | undefined } | undefined {
  const pending = buffer.get(key);
  if (pending === undefined || pending.kind === "lock-only") return undefined;
  return { value: pending.kind === "value" ? copyBytes(pending.value) : undefined };
}

function isSame(a: ReturnType<typeof bufferedWrite>, b: ReturnType<typeof bufferedWrite>): boolean {
  if (a?.value === undefined || b?.value === undefined) {
    return (a === undefined) === (b === undefined) && a?.value === b?.value;
  }
  return equalBytes(a.value, b.value);
}

// Stops a callback that writes its own key from looping forever.
const MAX_UPDATE_ATTEMPTS = 1_000;
