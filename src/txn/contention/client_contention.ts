// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import { ContendedKeys } from "./contended_keys.ts";
import { KeyQueue } from "./key_queue.ts";
import { StalledKeys } from "./stalled_keys.ts";

/** The contention state that the `transaction()` calls of one client share. */
export class ClientContention {
  readonly clock: Clock;
  /** The keys that other clients contend for. A permit does not exclude those clients. */
  readonly remoteKeys: ContendedKeys;
  readonly queue: KeyQueue;
  readonly stalledKeys: StalledKeys;
  /** The startTs of the latest commit attempts. */
  readonly localTxns: bigint[] = [];

  constructor(clock: Clock) {
    this.clock = clock;
    this.remoteKeys = new ContendedKeys(clock);
    this.queue = new KeyQueue(clock, this.remoteKeys);
    this.stalledKeys = new StalledKeys(clock);
  }

  isContended(key: Uint8Array): boolean {
    return this.remoteKeys.has(key) || this.queue.isQueued({ key, isWrite: true });
  }

  addLocalTxn(startTs: bigint): void {
    if (this.localTxns.push(startTs) === 2 * MAX_LOCAL_TXNS) this.localTxns.splice(0, MAX_LOCAL_TXNS);
  }
}

const MAX_LOCAL_TXNS = 4_096;
