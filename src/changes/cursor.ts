// SPDX-License-Identifier: Apache-2.0
// Change feed cursors. The format is `1-CLUSTER-RANGE-COMMIT-START`, with numbers in base 36.

import { concatBytes } from "../bytes/concat.ts";
import { crc64 } from "../bytes/crc64.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { encodeBytes } from "../bytes/memcomparable.ts";
import { TikvError } from "../errors.ts";

/** A reader's position: it has received all transactions up to this one in (commitTs, startTs) order. */
export interface FeedPosition {
  readonly commitTs: bigint;
  /** `MAX_TS` if all transactions with this commitTs were received. */
  readonly startTs: bigint;
}

/**
 * The cluster and ranges that a cursor is valid for. Resuming with a cursor from another scope would skip
 * changes.
 */
export interface FeedCursorScope {
  readonly clusterId: bigint;
  readonly ranges: readonly KeyRange[];
}

export class CursorFormat {
  readonly #scope: string;

  constructor({ clusterId, ranges }: FeedCursorScope) {
    const bounds = ranges.flatMap(({ start, end }) => [encodeBytes(start), encodeBytes(end)]);
    this.#scope = `${FORMAT_VERSION}-${clusterId.toString(BASE)}-${
      crc64(concatBytes(...bounds)).toString(BASE)
    }`;
  }

  write({ commitTs, startTs }: FeedPosition): string {
    return `${this.#scope}-${commitTs.toString(BASE)}-${startTs.toString(BASE)}`;
  }

  read(cursor: string): FeedPosition {
    const match = /^(\d+)-([0-9a-z]+)-([0-9a-z]+)-([0-9a-z]+)-([0-9a-z]+)$/.exec(cursor);
    if (match === null || match[1] !== FORMAT_VERSION) {
      throw new RangeError(`Invalid cursor: ${JSON.stringify(cursor)} is not a change feed cursor`);
    }
    if (!cursor.startsWith(`${this.#scope}-`)) {
      const isOtherCluster = !cursor.startsWith(this.#scope.slice(0, this.#scope.lastIndexOf("-")));
      const mismatch = isOtherCluster ? "cluster" : "key range";
      throw new TikvError(
        "misuse",
        `The cursor belongs to another ${mismatch}: resume where it was created, or pass a timestamp`,
      );
    }
    return { commitTs: parseBase36(match[4]), startTs: parseBase36(match[5]) };
  }
}

function parseBase36(digits: string = "0"): bigint {
  let number = 0n;
  for (const digit of digits) number = number * 36n + BigInt(Number.parseInt(digit, BASE));
  return number;
}

const FORMAT_VERSION = "1";
const BASE = 36;
