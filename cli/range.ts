// SPDX-License-Identifier: Apache-2.0

import type { RangeInput } from "../mod.ts";
import { equalBytes } from "../src/bytes/compare.ts";
import { type KeyRange, prefixEnd } from "../src/bytes/key_range.ts";
import { UsageError } from "./arguments.ts";
import { parseBytes, showBytes } from "./encoding.ts";
import { type CommandLine, textOf } from "./options.ts";

/** The range of `--prefix`, or of `--start` and `--end`; undefined when none of them was given. */
export function rangeOf(line: CommandLine): RangeInput | undefined {
  const prefix = textOf(line, "prefix");
  const start = textOf(line, "start");
  const end = textOf(line, "end");
  if (prefix !== undefined) {
    if (start !== undefined || end !== undefined) {
      throw new UsageError("--prefix cannot be combined with --start and --end");
    }
    return { prefix: parseBytes(prefix, line.keys) };
  }
  if (start === undefined && end === undefined) return undefined;
  return {
    ...(start === undefined ? {} : { start: parseBytes(start, line.keys) }),
    ...(end === undefined ? {} : { end: parseBytes(end, line.keys) }),
  };
}

/** For example `prefix "order/"`. */
export function showRange({ start, end }: KeyRange): string {
  const [from, to] = [start, end].map((key) => `"${showBytes(key, "typed")}"`);
  if (equalBytes(prefixEnd(start), end)) return start.length === 0 ? "all keys" : `prefix ${from}`;
  return end.length === 0 ? `the keys from ${from}` : `the keys from ${from} to ${to}`;
}
