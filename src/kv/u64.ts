// SPDX-License-Identifier: Apache-2.0

import { describeType } from "../bytes/utf8.ts";
import { nativeClasses } from "./native.ts";

/**
 * An unsigned 64-bit integer, for `sum()`, `min()` and `max()`. Where `Deno.KvU64` exists, instances belong
 * to both classes.
 */
export class KvU64 {
  /** The integer, from 0 to 2^64 - 1. */
  readonly value: bigint;

  /** Throws unless the value is a bigint in that range. */
  constructor(value: bigint) {
    if (typeof value !== "bigint") {
      throw new TypeError(`KvU64 value must be a bigint: received ${describeType(value)}`);
    }
    if (BigInt.asUintN(64, value) !== value) {
      throw new RangeError(`KvU64 value must be between 0 and 2^64 - 1: received ${value}`);
    }
    this.value = value;
    const native = nativeClasses().KvU64;
    if (new.target === KvU64 && native !== undefined && native !== KvU64) return new native(value);
  }

  /** Also true for a `Deno.KvU64`. */
  static [Symbol.hasInstance](value: unknown): boolean {
    const classes = this === KvU64 ? [this, nativeClasses().KvU64] : [this];
    return classes.some((candidate) => Function.prototype[Symbol.hasInstance].call(candidate, value));
  }

  /** Returns the value as a bigint. */
  valueOf(): bigint {
    return this.value;
  }

  /** The integer as a string. */
  toString(): string {
    return String(this.value);
  }

  /**
   * Returns the value of a `KvU64`, including one from the runtime or another package; otherwise undefined.
   */
  static valueOf(value: unknown): bigint | undefined {
    if (typeof value !== "object" || value === null || !("value" in value)) return undefined;
    const isKvU64 = value instanceof KvU64 || /^_?KvU64$/.test(value.constructor?.name);
    return isKvU64 && typeof value.value === "bigint" ? value.value : undefined;
  }
}
