// SPDX-License-Identifier: Apache-2.0

import { type ErrorKind, TikvError } from "../errors.ts";

interface KnownError {
  /** Substrings of the message, in Rust's `Display` and `Debug` forms. */
  readonly texts: readonly string[];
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
    texts: ["ttl is not enabled", "TtlNotEnabled"],
    kind: "unsupported",
    hint:
      'TTL is not enabled on the stores: use "storage.enable-ttl" with apiVersion "v1ttl", or API version 2',
  },
  {
    texts: ["Api version in request does not match", "ApiVersionNotMatched"],
    kind: "unsupported",
    hint: `API version mismatch: set "apiVersion" to match the stores' "storage.api-version"`,
  },
  {
    texts: ["Key mode mismatched with the request mode", "InvalidKeyMode", "InvalidKeyRangeMode"],
    kind: "unsupported",
    hint: "the key is not in a keyspace of this data mode: " +
      `set "apiVersion" to match the stores' "storage.api-version"`,
    hasKey: true,
  },
  {
    texts: ["cf is deprecated in API V2", "CfDeprecated"],
    kind: "unsupported",
    hint: "API version 2 has no column families: use keyspaces or key prefixes",
  },
  {
    texts: ["invalid cf name", "InvalidCf"],
    kind: "unsupported",
    hint: 'the column families are "default", "write" and "lock"',
  },
  {
    texts: ["max key size exceeded", "KeyTooLarge"],
    kind: "too-large",
    hint:
      'key too large: set "maxKeyBytes" to match "storage.max-key-size" to reject such keys before sending',
  },
  {
    texts: ["Coprocessor plugin is disabled"],
    kind: "unsupported",
    hint: "the stores run no coprocessor plugins",
  },
  {
    texts: ["No registered coprocessor with name", "does not satisfy the version constraint"],
    kind: "unsupported",
    hint: "the stores have no such plugin, or another version of it",
  },
];

export function serverError(method: string, text: string): TikvError {
  const knownError = KNOWN_ERRORS.find(({ texts }) => texts.some((part) => text.includes(part)));
  if (knownError === undefined) {
    return new TikvError("server", `${method} failed: the store returned "${text}"`, {
      context: { method },
    });
  }
  const redactedText = knownError.hasKey === true ? knownError.texts[0] : text;
  const message = `${method} failed: ${knownError.hint} (the store returned "${redactedText}")`;
  return new TikvError(knownError.kind, message, { context: { method } });
}
