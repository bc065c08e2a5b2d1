// SPDX-License-Identifier: Apache-2.0

import { KeyMap } from "../bytes/key_map.ts";
import { ALL_KEYS, contains, type KeyRange } from "../bytes/key_range.ts";
import type { ApiKeyCodec } from "../codec/keyspace.ts";
import { RangeIndex } from "./range_index.ts";
import type { RowChange } from "./row_matcher.ts";

/** Some keys and ranges, without the keyspace prefix. They may overlap. */
export interface Interest {
  readonly keys: readonly Uint8Array[];
  readonly ranges: readonly KeyRange[];
}

export interface CommitListener {
  /**
   * Receives each committed row of interest as it arrives: before it is resolved, in any order, and at least
   * once. All listeners share the row, and must not modify it.
   */
  onCommit(row: RowChange): void;
  /** Commits may have been missed, so the listener has to repeat its reads. */
  onGap(): void;
}

/**
 * Routes the committed rows of all regions to the watches and live queries of one client. A row costs one lookup,
 * plus one call per listener that is interested in its key.
 */
export class CommitIndex {
  readonly #codec: ApiKeyCodec;
  /** A region can extend beyond the client's keyspace. */
  readonly #keyspace: KeyRange;
  readonly #keys = new KeyMap<Set<CommitListener>>();
  readonly #ranges = new RangeIndex<KeyRange & { readonly listener: CommitListener }>();
  /** The highest commitTs of all rows so far. A new listener has missed no commit after it. */
  maxCommitTs = 0n;

  constructor(codec: ApiKeyCodec) {
    this.#codec = codec;
    this.#keyspace = codec.encodeRange(ALL_KEYS);
  }

  /** Adds a listener that is not in the index. Returns a function that removes it. */
  add(listener: CommitListener, { keys, ranges }: Interest): () => void {
    for (const key of keys) {
      const listeners = this.#keys.get(key);
      if (listeners === undefined) this.#keys.set(key, new Set([listener]));
      else listeners.add(listener);
    }
    const entries = ranges.map(({ start, end }) => ({ start, end, listener }));
    for (const entry of entries) this.#ranges.add(entry);
    return () => {
      for (const key of keys) {
        const listeners = this.#keys.get(key);
        if (listeners?.delete(listener) === true && listeners.size === 0) this.#keys.delete(key);
      }
      for (const entry of entries) this.#ranges.delete(entry);
    };
  }

  /** Routes rows with encoded keys. One at or before `resolvedTs` is out of order, and counts as a gap. */
  dispatch(changes: readonly RowChange[], resolvedTs: bigint): void {
    for (const change of changes) {
      if (!contains(this.#keyspace, change.key)) continue;
      if (change.commitTs > this.maxCommitTs) this.maxCommitTs = change.commitTs;
      const key = this.#codec.decodeKey(change.key);
      const [keyListeners, ranges] = [this.#keys.get(key), this.#ranges.containing(key)];
      if (keyListeners === undefined && ranges.length === 0) continue;
      // Copy the set, because a listener can change its interest.
      const listeners = new Set(keyListeners);
      for (const { listener } of ranges) listeners.add(listener);
      const row = { ...change, key };
      for (const listener of listeners) {
        if (row.commitTs > resolvedTs) listener.onCommit(row);
        else listener.onGap();
      }
    }
  }
}
