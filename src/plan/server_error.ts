// SPDX-License-Identifier: Apache-2.0

import { type ErrorKind, TikvError } from "../errors.ts";

interface KnownError {
  /** Substrings of the message, in Rust's `Display` and `Debug` forms. */
  readonly patterns: readonly string[];
  readonly kind: ErrorKind;
  /** The remedy to show. */
  readonly hint: string;
  /** Whether the store's message contains a user key, which must not be logged. */
  readonly hasKey?: boolean | undefined;
}

/**
 * Raw responses report errors only as strings. These are the actionable ones (`src/storage/errors.rs` of
 * TiKV); all others have the kind `server`. Scans and batch gets return the `Debug` form as the error of a
 * `KvPair`. Transient errors, and those that leave a write undetermined, are handled earlier, in
 * `region/failure/response_error.ts`.
 */
const KNOWN_ERRORS: readonly KnownError[] = [
  {
    patterns: ["ttl is not enabled", "TtlNotEnabled"],
    kind: "unsupported",
    hint:
      'TTL is not enabled on the stores: use "storage.enable-ttl" with apiVersion "v1ttl", or API version 2',
  },
  {
    patterns: ["Api version in request does not match", "ApiVersionNotMatched"],
    kind: "unsupported",
    hint: `API version mismatch: set "apiVersion" to match the stores' "storage.api-version"`,
  },
  {
    patterns: ["Key mode mismatched with the request mode", "InvalidKeyMode", "InvalidKeyRangeMode"],
    kind: "unsupported",
    hint: "the key is not in a keyspace of this data mode: " +
      `set "apiVersion" to match the stores' "storage.api-version"`,
    hasKey: true,
  },
  {
    patterns: ["cf is deprecated in API V2", "CfDeprecated"],
    kind: "unsupported",
    hint: "API version 2 has no column families: use keyspaces or key prefixes",
  },
  {
    patterns: ["invalid cf name", "InvalidCf"],
    kind: "unsupported",
    hint: 'the column families are "default", "write" and "lock"',
  },
  {
    patterns: ["max key size exceeded", "KeyTooLarge"],
    kind: "too-large",
    hint:
      'key too large: set "maxKeyBytes" to match "storage.max-key-size" to reject such keys before sending',
  },
  {
    patterns: ["Coprocessor plugin is disabled"],
    kind: "unsupported",
    hint: "the stores run no coprocessor plugins",
  },
  {
    patterns: ["No registered coprocessor with name", "does not satisfy the version constraint"],
    kind: "unsupported",
    hint: "the stores have no such plugin, or another version of it",
  },
];

export function serverError(method: string, text: string): TikvError {
  const knownError = KNOWN_ERRORS.find(({ patterns }) => patterns.some((pattern) => text.includes(pattern)));
  if (knownError === undefined) {
    return new TikvError("server", `${method} failed: the store returned "${text}"`, {
      context: { method },
    });
  }
  const redactedText = knownError.hasKey === true ? knownError.patterns[0] : text;
  const message = `${method} failed: ${knownError.hint} (the store returned "${redactedText}")`;
  return new TikvError(knownError.kind, message, { context: { method } });
}
