// SPDX-License-Identifier: Apache-2.0

import { intersect } from "../bytes/key_range.ts";
import { RAW_KEYS } from "./feed_error.ts";
import { hubOf } from "./feed_hub.ts";
import type { FeedParts } from "./feed_parts.ts";
import type { KeySpan } from "./frontier.ts";

/** Warns about a stalled feed, choosing the slowest span with the most specific cause. */
export function reportStall(parts: FeedParts, slowest: readonly KeySpan[]): void {
  const span = slowest.find(({ lastError }) => lastError !== undefined) ??
    slowest.find(({ subscription }) => subscription?.diagnose().isGuess === false) ?? slowest[0];
  if (span === undefined) return;
  const { region, subscription, lastError, advancedAt, ts } = span;
  const { clock } = parts.session.settings.environment;
  const lagMs = Math.max(clock.now() - advancedAt, clock.wallNow() - Number(ts >> 18n));
  const where = region === undefined
    ? "a region lookup"
    : `region ${region.id} on store ${region.leader.storeId}`;
  const causes = [subscription?.diagnose().cause ?? "not subscribed"];
  if (lastError !== undefined) causes.push(`last error: ${lastError}`);
  const hasRawKeys = parts.keys.apiVersion !== "v2" && region !== undefined &&
    intersect(region, RAW_KEYS) !== undefined;
  if (hasRawKeys && lastError === "RegionNotFound") {
    causes.push(
      'writes to keys that start with "r" interrupt this region\'s feed: isolate them with pd.split(["r", "s"])',
    );
  }
  hubOf(parts).warn(
    where,
    `Change feed stalled at ${where} (lag ${Math.round(lagMs / 1_000)} s): ${causes.join("; ")}`,
  );
}
