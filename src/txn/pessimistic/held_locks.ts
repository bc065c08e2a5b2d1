// SPDX-License-Identifier: Apache-2.0

import { KeyMap, type ReadonlyKeyMap } from "../../bytes/key_map.ts";
import { TikvError } from "../../errors.ts";
import type { LockedKey } from "./pessimistic_request.ts";

/** A lock that the transaction holds. */
export interface HeldLock {
  /** Undefined when it was never asked for. */
  readonly exists: boolean | undefined;
  readonly isShared: boolean;
  /**
   * What the lock stands for: nobody has written the key between that and now. A lock with another one
   * is none that the transaction knows of, but one of a request that nobody waited for any more.
   */
  readonly forUpdateTs: bigint;
}

/** The pessimistic locks that a transaction has for good. */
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

  /** Whether it is there and others may have it as well. */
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

/** Whether a key has still to be locked. Throws for a lock that is not enough and cannot be changed. */
export function needsLock(held: HeldLock | undefined, isShared: boolean): boolean {
  if (held === undefined) return true;
  if (isShared || !held.isShared) return false;
  throw new TikvError(
    "misuse",
    "Cannot lock the key: the transaction holds it in share mode, which cannot be upgraded",
  );
}
