// SPDX-License-Identifier: Apache-2.0

import { shortKey } from "../bytes/redact.ts";
import { TikvError } from "../errors.ts";
import type { Settings } from "../config/settings.ts";

/** Returns the key, unless it is too large for the stores. */
export function assertKeySize(settings: Settings, key: Uint8Array): Uint8Array {
  const limit = mostKeyBytes(settings);
  if (key.length <= limit) return key;
  const shown = shortKey(key, settings.revealKeys);
  throw new TikvError(
    "too-large",
    `Cannot use key ${shown}: it has ${key.length} bytes, the limit is ${limit} ("maxKeyBytes")`,
  );
}

/** The size of the largest key that stores take of a caller. */
export function mostKeyBytes(
  { maxKeyBytes, apiVersion }: Pick<Settings, "maxKeyBytes" | "apiVersion">,
): number {
  return maxKeyBytes - (apiVersion === "v2" ? KEYSPACE_PREFIX_BYTES : 0);
}

// API version 2: a byte for the mode and three for the keyspace.
const KEYSPACE_PREFIX_BYTES = 4;
