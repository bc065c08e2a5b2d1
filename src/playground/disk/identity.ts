// SPDX-License-Identifier: Apache-2.0

import { systemRandom } from "../../async/time/clock.ts";
import { checkApiVersion } from "../../config/checks.ts";
import type { PlaygroundOptions, PlaygroundPlan } from "../options.ts";
import { planOf } from "../options.ts";
import type { Codec } from "./codecs.ts";
import { choice, struct, U64, UINT } from "./codecs.ts";

/** The options that are fixed when a data directory is created. They are the first record of its log. */
export type Identity = Pick<PlaygroundPlan, "clusterId" | "apiVersion" | "stores" | "replicas">;

export const IDENTITY: Codec<Identity> = struct<Identity>({
  clusterId: U64,
  apiVersion: choice({ v1: 0, v1ttl: 1, v2: 2 }),
  stores: UINT,
  replicas: UINT,
});

/** Resolves the options for a new directory. */
export function newPlan(options: PlaygroundOptions): PlaygroundPlan {
  // Not the playground's RNG: directories that share a seed must not share an ID.
  const clusterId = options.clusterId ?? (7n << 60n) + BigInt(Math.floor(systemRandom.next() * 2 ** 53));
  return planOf({ ...options, clusterId });
}

/**
 * Resolves the options for an existing directory. Omitted options take the stored value; others must equal
 * it.
 */
export function resumedPlan(options: PlaygroundOptions, stored: Identity): PlaygroundPlan {
  const requested = { ...options, apiVersion: checkApiVersion(options.apiVersion) };
  for (const [name, label] of Object.entries(LABELS) as [keyof Identity, string][]) {
    if (options[name] === undefined || requested[name] === stored[name]) continue;
    throw new RangeError(
      `it was created with ${label} ${stored[name]}, not ${requested[name]}; ` +
        "omit the option or use another directory",
    );
  }
  return planOf({ ...options, ...stored });
}

const LABELS: Readonly<Record<keyof Identity, string>> = {
  clusterId: "cluster ID",
  apiVersion: "API version",
  stores: "store count",
  replicas: "replica count",
};
