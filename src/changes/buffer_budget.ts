// SPDX-License-Identifier: Apache-2.0

import { defaultMemoryLimit } from "../async/runtime.ts";
import type { RowChange } from "./row_matcher.ts";

/** A reader that buffers changes. */
export interface BufferOwner {
  /** Its own limit. */
  readonly maxBytes: number;
  readonly bufferedBytes: number;
  /** Drops changes, which it fetches again later. */
  shed(): void;
}

/**
 * Limits the memory of all change buffers of a client. They share their rows, so each counts once. Above the
 * limit, the readers with the largest backlogs give way.
 */
export class BufferBudget {
  readonly owners: Set<BufferOwner> = new Set();
  #usedBytes = 0;
  /** The usage at which `enforce()` next compares it with the limit. */
  #checkAtBytes = MIN_LIMIT_BYTES;

  get usedBytes(): number {
    return this.#usedBytes;
  }

  retain(row: RowChange): void {
    row.holders = (row.holders ?? 0) + 1;
    this.#usedBytes += REFERENCE_BYTES + (row.holders === 1 ? memoryUsage(row) : 0);
  }

  release(row: RowChange): void {
    row.holders = (row.holders ?? 1) - 1;
    this.#usedBytes -= REFERENCE_BYTES + (row.holders === 0 ? memoryUsage(row) : 0);
    this.#checkAtBytes = Math.max(
      MIN_LIMIT_BYTES,
      Math.min(this.#checkAtBytes, this.#usedBytes + STEP_BYTES),
    );
  }

  enforce(): void {
    if (this.#usedBytes <= this.#checkAtBytes) return;
    const owners = [...this.owners].sort((a, b) => b.bufferedBytes - a.bufferedBytes);
    const limit = owners.reduce((limit, { maxBytes }) => Math.max(limit, 2 * maxBytes), MIN_LIMIT_BYTES);
    if (this.#usedBytes > limit) {
      for (const owner of owners) {
        if (this.#usedBytes > limit * 3 / 4 && owner.bufferedBytes > 0) owner.shed();
      }
    }
    // Usage can stay above the limit, because a reader always keeps its oldest transaction.
    this.#checkAtBytes = Math.max(MIN_LIMIT_BYTES, this.#usedBytes + STEP_BYTES);
  }
}

/** The approximate memory of a buffered row. */
export function memoryUsage({ key, value, oldValue }: RowChange): number {
  return ROW_OVERHEAD_BYTES + key.length + (value?.length ?? 0) + (oldValue?.length ?? 0);
}

export const DEFAULT_BUFFER_BYTES: number = defaultMemoryLimit({ standardMib: 64, workersMib: 16 });
const MIN_LIMIT_BYTES = 2 * DEFAULT_BUFFER_BYTES;
const STEP_BYTES = DEFAULT_BUFFER_BYTES / 8;
/** The heap overhead of a row: three arrays, three bigints and the object. */
const ROW_OVERHEAD_BYTES = 400;
const REFERENCE_BYTES = 16;
