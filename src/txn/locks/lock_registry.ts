// SPDX-License-Identifier: Apache-2.0

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Timestamp } from "../../types.ts";

/** A transaction that waits for another one's lock. */
export interface ResolvingLock {
  /** The waiter's read or start timestamp. */
  readonly callerTs: Timestamp;
  /** Start timestamp of the lock holder. */
  readonly lockTs: Timestamp;
  /** The locked key. */
  readonly key: Uint8Array;
  /** The transaction's primary key. */
  readonly primary: Uint8Array;
}

/** One caller's entry in the {@linkcode LockRegistry}. */
export interface LockWatch {
  /** Replaces the locks that the caller is waiting for. */
  update(locks: readonly LockInfo[]): void;
  /** Removes the entry. */
  done(): void;
}

/** Tracks the client's current lock waits, for `locks.waiting()`. */
export class LockRegistry {
  readonly #watches = new Map<LockWatch, readonly ResolvingLock[]>();

  /** Registers a waiter, which must call `done()`. */
  watch(callerTs: bigint): LockWatch {
    const watch: LockWatch = {
      update: (locks) =>
        void this.#watches.set(
          watch,
          locks.map(({ lockVersion, key, primaryLock }) => ({
            callerTs: callerTs as Timestamp,
            lockTs: lockVersion as Timestamp,
            key,
            primary: primaryLock,
          })),
        ),
      done: () => void this.#watches.delete(watch),
    };
    return watch;
  }

  list(): ResolvingLock[] {
    return [...this.#watches.values()].flat();
  }
}
