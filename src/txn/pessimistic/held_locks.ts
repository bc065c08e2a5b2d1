// SPDX-License-Identifier: Apache-2.0

import { KeyMap, type ReadonlyKeyMap } from "../../bytes/key_map.ts";
import { TikvError } from "../../errors.ts";
import type { LockedKey } from "./pessimistic_request.ts";

/** A pessimistic lock that the transaction holds. */
export interface HeldLock {
  /** Undefined if existence was not requested. */
  readonly exists: boolean | undefined;
  readonly isShared: boolean;
  /**
   * The key has no version after this timestamp. If the lock in TiKV has a different for_update_ts, an
   * abandoned request acquired it.
   */
  readonly forUpdateTs: bigint;
}

/** The locks that are held until the transaction ends, as opposed to a statement's provisional locks. */
export class HeldLocks {
  readonly #held = new KeyMap<HeldLock>();
  #sharedCount = 0;

  get size(): number {
    return this.#held.size;
  }

  get all(): ReadonlyKeyMap<HeldLock> {
    return this.#held;
  }

  get(key: Uint8Array): HeldLock | undefined {
    return this.#held.get(key);
  }

  has(key: Uint8Array): boolean {
    return this.#held.has(key);
  }

  keys(): Iterable<Uint8Array> {
    return this.#held.keys();
  }

  isShared(key: Uint8Array): boolean {
    return this.#sharedCount > 0 && this.#held.get(key)?.isShared === true;
  }

  add(locks: readonly LockedKey[], isShared: boolean): void {
    for (const { target, exists, forUpdateTs } of locks) {
      this.#held.set(target.key, { exists, isShared, forUpdateTs });
      if (isShared) this.#sharedCount++;
    }
  }

  clear(): void {
    this.#held.clear();
  }
}

/** Whether a lock request is needed. Throws on an upgrade from share mode, which TiKV does not support. */
export function needsLock(held: HeldLock | undefined, isShared: boolean): boolean {
  if (held === undefined) return true;
  if (isShared || !held.isShared) return false;
  throw new TikvError(
    "misuse",
    "Cannot lock the key: the transaction holds it in share mode, which cannot be upgraded",
  );
}
