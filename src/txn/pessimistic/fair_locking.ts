// SPDX-License-Identifier: Apache-2.0
// Fair locking (client-go's aggressive locking): a statement keeps its locks provisionally across retries.

import { equalBytes } from "../../bytes/compare.ts";
import { copyBytes } from "../../bytes/concat.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import { KeyExistsError, TikvError } from "../../errors.ts";
import { MANAGED_LOCK_TTL_MS } from "../heartbeat.ts";
import type { LockedKey, LockTarget } from "./pessimistic_request.ts";

export interface FairLock {
  readonly locked: LockedKey;
  /** The lock request had `return_values`. */
  readonly hasValue: boolean;
}

/** The lock options that determine whether a lock can be reused. */
export interface FairLockOptions {
  readonly forUpdateTs?: bigint | undefined;
  readonly returnsValues: boolean;
  readonly checksExistence: boolean;
}

/**
 * The provisional locks of one statement: those of the current attempt, and those of the previous attempt
 * that the current one has not requested yet. The latter get a pessimistic rollback when the current attempt
 * ends.
 */
export class StatementLocks {
  readonly #formatKey: (key: Uint8Array) => string;
  #current: KeyMap<FairLock> = new KeyMap();
  #previous: KeyMap<FairLock> = new KeyMap();
  #primary: Uint8Array | undefined;
  #previousPrimary: Uint8Array | undefined;
  #startedAt: number;
  #previousStartedAt: number;

  /** `now` is local clock time; `formatKey` formats keys for messages. */
  constructor(now: number, formatKey: (key: Uint8Array) => string) {
    this.#startedAt = this.#previousStartedAt = now;
    this.#formatKey = formatKey;
  }

  /** The locks of the current attempt. */
  get current(): KeyMap<FairLock> {
    return this.#current;
  }

  get size(): number {
    return this.#current.size + this.#previous.size;
  }

  /** Whether the current attempt chose the transaction's primary. */
  get hasChosenPrimary(): boolean {
    return this.#primary !== undefined;
  }

  /** Whether the current or the previous attempt has locked the key. */
  has(key: Uint8Array): boolean {
    return this.#current.has(key) || this.#previous.has(key);
  }

  *keys(): Generator<Uint8Array, void, undefined> {
    yield* this.#current.keys();
    yield* this.#previous.keys();
  }

  /** The keys of the previous attempt that the current one has not requested. */
  unused(): Uint8Array[] {
    return [...this.#previous.keys()];
  }

  /**
   * Returns the previous attempt's primary if it is in `targets`. The previous attempt's locks can be reused
   * only with the same primary.
   */
  lastPrimaryIn(targets: readonly LockTarget[]): Uint8Array | undefined {
    const previous = this.#previousPrimary;
    return previous !== undefined && targets.some(({ key }) => equalBytes(key, previous))
      ? previous
      : undefined;
  }

  /** Records the primary that the current attempt chose; undefined resets it. */
  choosePrimary(primary: Uint8Array | undefined): void {
    this.#primary = primary;
  }

  /**
   * Reuses a lock of the previous attempt without an RPC, or returns undefined. Its conflictTs is cleared,
   * because the conflict applied to that attempt's older forUpdateTs.
   */
  reuse(target: LockTarget, options: FairLockOptions, now: number): LockedKey | undefined {
    const { key, shouldNotExist } = target;
    const previous = this.#previous.get(key);
    if (previous === undefined) return undefined;
    const { conflictTs, exists } = previous.locked;
    if (options.forUpdateTs !== undefined && options.forUpdateTs < conflictTs) {
      const detail = `it was written at ${conflictTs}`;
      throw new TikvError(
        "misuse",
        `Cannot lock key ${this.#formatKey(key)} at ${options.forUpdateTs}: ${detail}`,
      );
    }
    if (!this.#canReuse(previous, options, now)) return undefined;
    if (shouldNotExist && exists === true) {
      throw new KeyExistsError(`Key ${this.#formatKey(key)} already exists`, { key });
    }
    this.#previous.delete(key);
    this.#current.set(key, previous);
    return { ...withCopiedValue(previous.locked), target, conflictTs: 0n };
  }

  add(lock: FairLock): void {
    const { key } = lock.locked.target;
    this.#previous.delete(key);
    this.#current.set(key, { ...lock, locked: withCopiedValue(lock.locked) });
  }

  /** Removes a key whose lock is being rolled back. */
  drop(key: Uint8Array): void {
    this.#previous.delete(key);
    this.#current.delete(key);
  }

  /**
   * Starts the next attempt. Returns the keys to roll back: those that the previous attempt locked and the
   * attempt that just ended did not request again.
   */
  next(now: number): Uint8Array[] {
    const unused = this.unused();
    this.#previous = this.#current;
    this.#current = new KeyMap();
    this.#previousPrimary = this.#primary;
    this.#primary = undefined;
    this.#previousStartedAt = this.#startedAt;
    this.#startedAt = now;
    return unused;
  }

  /** A reusable lock names the current primary, cannot have expired, and has the requested results. */
  #canReuse({ locked, hasValue }: FairLock, options: FairLockOptions, now: number): boolean {
    const isSamePrimary = this.#primary === undefined ||
      (this.#previousPrimary !== undefined && equalBytes(this.#primary, this.#previousPrimary));
    if (!isSamePrimary || now - this.#previousStartedAt >= MANAGED_LOCK_TTL_MS) return false;
    // LockedWithConflict always returns the value and existence.
    if (hasValue || locked.conflictTs > 0n) return true;
    return !options.returnsValues && (!options.checksExistence || locked.exists !== undefined);
  }
}

/** Copies the value, because each attempt of the statement may modify the one that it receives. */
function withCopiedValue(locked: LockedKey): LockedKey {
  return { ...locked, value: locked.value && copyBytes(locked.value) };
}
