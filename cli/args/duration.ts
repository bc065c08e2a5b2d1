// SPDX-License-Identifier: Apache-2.0

import { physicalMsOf, type Timestamp } from "../../src/types.ts";
import type { OptionName } from "../commands.ts";
import { UsageError } from "./arguments.ts";
import { type CommandLine, getStringOption } from "./options.ts";

/** Returns a duration option such as `90s`, `30m`, `24h` or `7d` in milliseconds. */
export function getDurationOption(args: CommandLine, name: OptionName): number | undefined {
  const text = getStringOption(args, name);
  if (text === undefined) return undefined;
  const ms = parseDuration(text);
  if (ms === undefined) {
    throw new UsageError(`--${name} is "${text}", expected a duration such as 90s, 30m, 24h or 7d`);
  }
  return ms;
}

/** Parses a duration such as `90s` to milliseconds; undefined if invalid. */
export function parseDuration(text: string): number | undefined {
  const [, count, unit = ""] = /^(\d+(?:\.\d+)?)(ms|s|m|h|d)$/.exec(text) ?? [];
  const unitMs = UNITS.find(([unitName]) => unitName === unit)?.[1];
  return count === undefined || unitMs === undefined ? undefined : Number(count) * unitMs;
}

/** Formats a duration in its largest unit: `2.5 h`. */
export function formatDuration(ms: number): string {
  const [unit, unitMs] = UNITS.findLast(([, size]) => ms >= size) ?? ["ms", 1];
  const count = ms / unitMs;
  return `${count < 10 && unitMs > 1 ? Math.floor(count * 10) / 10 : Math.floor(count)} ${unit}`;
}

/** Parses an ISO 8601 time. Returns NaN for a day such as 30 February, which `Date.parse` rolls over into March. */
export function parseIsoTime(text: string): number {
  const [date, day = "01"] = /^(?:\d{4}|[+-]\d{6})(?:-\d\d(?:-(\d\d))?)?T/.exec(text) ?? [];
  const exists = date !== undefined && new Date(`${date}00:00Z`).getUTCDate() === Number(day);
  return exists ? Date.parse(text) : NaN;
}

/** Formats the physical time of a timestamp in ISO 8601, or `-` if it is unset or out of range. */
export function formatTime(ts: bigint): string {
  const ms = physicalMsOf(ts as Timestamp);
  return ms === 0 || ms > MAX_DATE_MS ? "-" : new Date(ms).toISOString();
}

const UNITS: readonly (readonly [unit: string, ms: number])[] = [
  ["ms", 1],
  ["s", 1_000],
  ["m", 60_000],
  ["h", 3_600_000],
  ["d", 86_400_000],
];
/** The maximum value of a `Date`. */
export const MAX_DATE_MS = 8.64e15;
