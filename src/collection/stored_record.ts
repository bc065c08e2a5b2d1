// SPDX-License-Identifier: Apache-2.0
// Where the index entries of a stored record may be. The codec that indexed it need not be the current one, and
// nothing records which it was. So these are only candidates, to be confirmed by reading the index.

import { equalBytes } from "../bytes/compare.ts";
import { copyBytes } from "../bytes/concat.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import { json } from "../codec/json.ts";
import { type DerivedEntries, hasEntry, type IndexEntry, type IndexSpec, type Layout } from "./layout.ts";

/** A layout with any codecs. */
export type AnyLayout = Layout<KeyCodec<unknown>, Codec<unknown>>;

/** A record's stored value, or its absence. */
export class StoredRecord {
  /** The entries according to the current codec. */
  readonly derived: DerivedEntries;
  readonly isDecodable: boolean;
  /** Those entries, and the entries of the value as stored and after each upgrade. */
  readonly candidates: readonly IndexEntry[];
  readonly #layout: AnyLayout;
  readonly #encoded: Uint8Array | undefined;
  /** The entries of the undecoded forms; undefined if the bytes have no such form. */
  #earlier: IndexEntry[] | undefined;

  constructor(layout: AnyLayout, id: Uint8Array, encoded: Uint8Array | undefined) {
    this.#layout = layout;
    this.#encoded = encoded;
    this.derived = layout.deriveEntries(id, encoded);
    this.isDecodable = this.derived.failures.every(({ spec }) => spec !== undefined);
    if (encoded !== undefined && layout.specs.length > 0 && !(layout.isPlain && this.isDecodable)) {
      try {
        for (const form of layout.versioning?.formsOf(encoded) ?? [json().decode(encoded)]) {
          (this.#earlier ??= []).push(...layout.deriveFromValue(id, form).entries);
        }
      } catch {
        // The bytes are not JSON, or an upgrade failed: there are no further forms.
      }
    }
    const { entries } = this.derived;
    this.candidates = [...entries, ...(this.#earlier ?? []).filter((entry) => !hasEntry(entries, entry))];
  }

  /** The entry in an index according to the current codec. */
  entryOf(spec: IndexSpec): IndexEntry | undefined {
    return this.derived.entries.find((entry) => entry.spec === spec);
  }

  hasCandidate(spec: IndexSpec): boolean {
    return this.candidates.some((entry) => entry.spec === spec);
  }

  /** Whether the value does not decode, or the index rejects it. */
  fails(spec: IndexSpec): boolean {
    return !this.isDecodable || this.derived.failures.some((failure) => failure.spec === spec);
  }

  /** Whether a custom codec conceals an earlier form of the value that may have had another entry. */
  isOpaque(spec: IndexSpec): boolean {
    const { versioning, isPlain, coding } = this.#layout;
    if (this.#encoded === undefined || (versioning !== undefined && this.#earlier !== undefined)) {
      return false;
    }
    if (!this.isDecodable) return true;
    const entry = this.entryOf(spec);
    if (isPlain || (entry !== undefined && hasEntry(this.#earlier ?? [], entry))) return false;
    try {
      const value = coding.values.decode(copyBytes(this.#encoded));
      const again = coding.encodeValue(value);
      // A randomized encoding, such as encryption, never reproduces its bytes.
      return !equalBytes(again, this.#encoded) && equalBytes(again, coding.encodeValue(value));
    } catch {
      return true;
    }
  }
}
