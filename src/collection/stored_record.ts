// SPDX-License-Identifier: Apache-2.0
// Derives the possible index entries of a stored record. The codec that indexed it is not recorded and may
// differ from the current one, so these are candidates that a read of the index must confirm.

import { equalBytes } from "../bytes/compare.ts";
import { copyBytes } from "../bytes/concat.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import { json } from "../codec/json.ts";
import { type DerivedEntries, hasEntry, type IndexEntry, type IndexSpec, type Layout } from "./layout.ts";

export type AnyLayout = Layout<KeyCodec<unknown>, Codec<unknown>>;

/** A record as stored, possibly absent. */
export class StoredRecord {
  /** The entries derived with the current codec. */
  readonly derived: DerivedEntries;
  readonly isDecodable: boolean;
  /** `derived`, plus the entries of the value as stored and after each upgrade. */
  readonly candidates: readonly IndexEntry[];
  readonly #layout: AnyLayout;
  readonly #encoded: Uint8Array | undefined;
  /**
   * The entries of the value before validation; undefined if the bytes cannot be parsed without the codec.
   */
  #unvalidatedEntries: IndexEntry[] | undefined;

  constructor(layout: AnyLayout, id: Uint8Array, encoded: Uint8Array | undefined) {
    this.#layout = layout;
    this.#encoded = encoded;
    this.derived = layout.deriveEntries(id, encoded);
    this.isDecodable = this.derived.failures.every(({ spec }) => spec !== undefined);
    if (encoded !== undefined && layout.specs.length > 0 && !(layout.isSchemaless && this.isDecodable)) {
      try {
        for (const version of layout.versioning?.decodeVersions(encoded) ?? [json().decode(encoded)]) {
          (this.#unvalidatedEntries ??= []).push(...layout.deriveFromValue(id, version).entries);
        }
      } catch {
        // The bytes are not JSON, or an upgrade failed. Keep the candidates found so far.
      }
    }
    const { entries } = this.derived;
    this.candidates = [
      ...entries,
      ...(this.#unvalidatedEntries ?? []).filter((entry) => !hasEntry(entries, entry)),
    ];
  }

  hasCandidate(spec: IndexSpec): boolean {
    return this.candidates.some((entry) => entry.spec === spec);
  }

  /** Whether the value is undecodable, or no valid entry of this index can be computed from it. */
  hasFailure(spec: IndexSpec): boolean {
    return !this.isDecodable || this.derived.failures.some((failure) => failure.spec === spec);
  }

  /**
   * Whether an earlier codec may have derived an entry that is not among the candidates: the value is
   * undecodable, or a custom codec re-encodes it to different bytes.
   */
  mayHaveUnknownEntries(spec: IndexSpec): boolean {
    const { versioning, isSchemaless, coding } = this.#layout;
    if (this.#encoded === undefined || (versioning !== undefined && this.#unvalidatedEntries !== undefined)) {
      return false;
    }
    if (!this.isDecodable) return true;
    const entry = this.derived.entries.find((entry) => entry.spec === spec);
    if (isSchemaless || (entry !== undefined && hasEntry(this.#unvalidatedEntries ?? [], entry))) {
      return false;
    }
    try {
      const value = coding.values.decode(copyBytes(this.#encoded));
      const reencoded = coding.encodeValue(value);
      // A randomized encoding, such as encryption, never reproduces its bytes.
      return !equalBytes(reencoded, this.#encoded) && equalBytes(reencoded, coding.encodeValue(value));
    } catch {
      return true;
    }
  }
}
