// SPDX-License-Identifier: Apache-2.0

import { ALL_KEYS, type KeyRange } from "../../bytes/key_range.ts";
import { TikvError } from "../../errors.ts";
import { NO_VALUE } from "./entry_states.ts";
import type { BufferStore } from "./entry_store.ts";
import {
  type BufferEntry,
  type BufferView,
  type BufferWalkOptions,
  copyWrite,
  type PendingWrite,
  pendingWriteOf,
} from "./pending_write.ts";
import type { UndoLog } from "./undo_log.ts";

/** A write buffer as of the start of an open stage. Later writes do not affect it, even during iteration. */
export class BufferSnapshot implements BufferView {
  readonly #store: BufferStore;
  readonly #log: UndoLog;
  readonly #handle: number;
  readonly #position: number;

  constructor(store: BufferStore, log: UndoLog, handle: number) {
    this.#store = store;
    this.#log = log;
    this.#handle = handle;
    this.#position = log.startOf(handle) ?? -1;
    this.#assertOpen();
  }

  /** Returns undefined if the key was absent or lock-only. */
  get(key: Uint8Array): PendingWrite | undefined {
    this.#assertOpen();
    const found = this.#store.find(key);
    if (found === 0) return undefined;
    const { states, id } = this.#log.asOf(found, this.#position);
    if (states.length(id) === NO_VALUE) return undefined;
    return copyWrite(pendingWriteOf(this.#store, states, id));
  }

  *entries(
    range: KeyRange = ALL_KEYS,
    options: BufferWalkOptions = {},
  ): Generator<BufferEntry, void, undefined> {
    const hasLockOnly = options.lockOnly === true;
    this.#assertOpen();
    for (const found of this.#store.walk(range, options.reverse === true)) {
      this.#assertOpen();
      const { states, id } = this.#log.asOf(found, this.#position);
      if (states.length(id) === NO_VALUE && !(hasLockOnly && states.isPresent(id))) continue;
      const write = pendingWriteOf(this.#store, states, id);
      yield { key: this.#store.key(found), flags: states.flags(id), write };
    }
  }

  /**
   * A reopened stage has either a different position, or the same position and therefore the same contents.
   */
  #assertOpen(): void {
    if (this.#log.startOf(this.#handle) === this.#position) return;
    throw new TikvError("misuse", `Cannot read the buffer as of stage ${this.#handle}: it is not open`);
  }
}
