// SPDX-License-Identifier: Apache-2.0

import { copyBytes } from "../../bytes/concat.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { DELETED, type EntryStates, NO_VALUE } from "./entry_states.ts";
import type { BufferStore } from "./entry_store.ts";
import type { KeyFlags } from "./key_flags.ts";

/** The buffered mutation of a key. */
export type PendingWrite =
  | { readonly kind: "value"; readonly value: Uint8Array }
  | { readonly kind: "tombstone" }
  | { readonly kind: "lock-only" };

/** A buffered key. Its bytes alias the buffer and must not be modified. */
export interface BufferEntry {
  readonly key: Uint8Array;
  readonly flags: KeyFlags;
  /** `"lock-only"` if the key has only flags. */
  readonly write: PendingWrite;
}

export interface BufferWalkOptions {
  readonly reverse?: boolean | undefined;
  /** Includes keys that have only flags. */
  readonly lockOnly?: boolean | undefined;
}

/** Read access to a write buffer or to a snapshot of it. */
export interface BufferView {
  get(key: Uint8Array): PendingWrite | undefined;
  entries(range?: KeyRange, options?: BufferWalkOptions): Iterable<BufferEntry>;
}

export function pendingWriteOf(store: BufferStore, states: EntryStates, id: number): PendingWrite {
  const length = states.length(id);
  if (length === NO_VALUE) return LOCK_ONLY;
  return length === DELETED ? TOMBSTONE : { kind: "value", value: store.value(states, id) };
}

/** Returns a copy that the caller may modify. */
export function copyWrite(write: PendingWrite): PendingWrite {
  return write.kind === "value" ? { kind: "value", value: copyBytes(write.value) } : write;
}

const LOCK_ONLY: PendingWrite = Object.freeze({ kind: "lock-only" });
const TOMBSTONE: PendingWrite = Object.freeze({ kind: "tombstone" });
