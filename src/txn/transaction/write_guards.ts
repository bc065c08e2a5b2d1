// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../../async/operation/operation.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import type { BufferView } from "../buffer/buffer_store.ts";
import type { SnapshotSource } from "./source.ts";

/** Throws if the stored value of a key must not be replaced or deleted. */
export type WriteGuard = (storedValue: Uint8Array, key: Uint8Array) => void;

/**
 * Checks the values that blind writes replace. Guards run before the writes are sent, on the snapshot used
 * for conflict detection, so they see the value that a successful commit replaces.
 */
export class WriteGuards {
  #guards = new KeyMap<WriteGuard>();

  add(key: Uint8Array, guard: WriteGuard): void {
    this.#guards.set(key, guard);
  }

  /** Runs and drops the guards. A guard is skipped if its write was rolled back to a savepoint. */
  async check(
    writes: BufferView,
    source: Pick<SnapshotSource, "batchGet">,
    operation: Operation,
  ): Promise<void> {
    const guards = this.#guards;
    this.#guards = new KeyMap();
    const keys = [...guards.keys()].filter((key) => (writes.get(key)?.kind ?? "lock-only") !== "lock-only");
    for (let offset = 0; offset < keys.length; offset += BATCH_KEYS) {
      for (const [key, value] of await source.batchGet(keys.slice(offset, offset + BATCH_KEYS), operation)) {
        guards.get(key)?.(value, key);
      }
    }
  }
}

const BATCH_KEYS = 4_096;
