// SPDX-License-Identifier: Apache-2.0

import { MAX_TS } from "./records.ts";

export interface MaxTsUpdate {
  readonly ts: bigint;
  /** The command that caused the update, for the panic message. */
  readonly source: string;
  /** Whether the timestamp is validated against PD's TSO without the `max-drift` allowance. */
  readonly isExact: boolean;
}

/** Throws if a store must reject the update. */
export type CheckMaxTs = (update: MaxTsUpdate) => void;

/** A store's max_ts: its largest read timestamp. Async commit and 1PC must commit above it. */
export class MaxTimestamp {
  readonly #check: CheckMaxTs;
  #value = 0n;

  constructor(check: CheckMaxTs) {
    this.#check = check;
  }

  get value(): bigint {
    return this.#value;
  }

  /** Validates and applies a request's timestamp. MAX_TS means "latest" and is ignored. */
  update(update: MaxTsUpdate): void {
    if (update.ts === MAX_TS) return;
    this.#check(update);
    this.raise(update.ts);
  }

  /** Applies a timestamp from PD, without validation. */
  raise(ts: bigint): void {
    if (ts > this.#value) this.#value = ts;
  }
}
