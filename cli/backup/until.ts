// SPDX-License-Identifier: Apache-2.0

import { physicalMsOf, type Timestamp, timestampOf } from "../../mod.ts";
import { UsageError } from "../arguments.ts";
import { parseDuration } from "../duration.ts";
import type { Manifest } from "./manifest.ts";
import { latestTs, windowsOf } from "./windows.ts";

/** An exact timestamp, Unix milliseconds, or the end of the backup. */
export type Until = Timestamp | number | "latest";

/** Parses a timestamp, an ISO 8601 time, an age, or `latest`. */
export function parseUntil(text: string | undefined): Until {
  if (text === undefined) throw new UsageError(`restore needs --until: ${FORMS}`);
  if (text === "latest") return text;
  if (/^\d{15,19}$/.test(text)) return BigInt(text) as Timestamp;
  const ageMs = parseDuration(text);
  if (ageMs !== undefined) return Math.floor(Date.now() - ageMs);
  const [, date, time, hours, minutes = "00"] = ISO_TIME.exec(text.toUpperCase().replace(",", ".")) ?? [];
  const ms = Date.parse(`${date}T${time}${hours === undefined ? "Z" : `${hours}:${minutes}`}`);
  // `Date.parse` rolls 30 February over into March.
  if (Number.isNaN(ms) || new Date(`${date}T00:00Z`).toISOString().slice(0, 10) !== date) {
    throw new UsageError(`--until is "${text}", expected ${FORMS}`);
  }
  return ms;
}

/** Resolves `--until`. A wall-clock time includes its whole millisecond, up to the end of its window. */
export function timestampFor(until: Until, manifest: Manifest): Timestamp {
  if (typeof until === "bigint") return until;
  // Do not fall back to the end of an earlier window: that would hide a gap.
  if (until === "latest") return latestTs(manifest);
  const ends = windowsOf(manifest).map(({ toTs }) => toTs);
  return ends.findLast((ts) => physicalMsOf(ts) === until) ??
    timestampOf(BigInt(Math.max(0, until)), MAX_LOGICAL);
}

const FORMS =
  "a time with its zone such as 2026-01-31T14:05:00Z, an age such as 10m, a TSO timestamp, or latest";
const ISO_TIME = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(?:Z|UTC|([+-]\d\d):?(\d\d)?)$/;
const MAX_LOGICAL = 2n ** 18n - 1n;
