// SPDX-License-Identifier: Apache-2.0
// Derives the possible index entries of a stored record. The codec that indexed it is not recorded and may
// differ from the current one, so these are candidates that a read of the index must confirm.

import { equalBytes } from "../bytes/compare.ts";
import { copyBytes } from "../bytes/concat.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import { json } from "../codec/json.ts";
import {
  type DerivedEntries,
  entriesIn,
  hasEntry,
  type IndexEntry,
  type IndexSpec,
  type Layout,
} from "./layout.ts";

export type AnyLayout = Layout<KeyCodec<unknown>, Codec<unknown>>;

/** A record as stored, possibly absent. */
export class StoredRecord {
  readonly id: Uint8Array;
  readonly encoded: Uint8Array | undefined;
  /** The entries derived with the current codec, so index functions receive the same value as readers. */
  readonly derived: DerivedEntries = { entries: [], failures: [] };
  readonly isDecodable: boolean = true;
  readonly #layout: AnyLayout;
  /**
   * The entries of the value as stored and after each upgrade; undefined if the bytes cannot be parsed without
   * the codec.
   */
  readonly #unvalidatedEntries: IndexEntry[] | undefined;

  constructor(layout: AnyLayout, id: Uint8Array, encoded: Uint8Array | undefined) {
    this.id = id;
    this.encoded = encoded;
    this.#layout = layout;
    if (encoded === undefined || layout.specs.length === 0) return;
    try {
      this.derived = layout.deriveEntries(id, layout.coding.values.decode(copyBytes(encoded)));
      if (layout.isSchemaless) return;
    } catch (error) {
      this.derived = { entries: [], failures: [{ error }] };
      this.isDecodable = false;
    }
    try {
      for (const version of layout.versioning?.decodeVersions(encoded) ?? [json().decode(encoded)]) {
        this.#unvalidatedEntries = [
          ...layout.deriveEntries(id, version).entries,
          ...this.#unvalidatedEntries ?? [],
        ];
      }
    } catch {
      // The bytes are not JSON, or an upgrade failed. Keep the candidates found so far.
    }
  }

  /** The entries that this or an earlier codec may have written, latest first. May contain duplicates. */
  get candidates(): readonly IndexEntry[] {
    return [...this.derived.entries, ...this.#unvalidatedEntries ?? []];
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
    if (this.encoded === undefined || (versioning !== undefined && this.#unvalidatedEntries !== undefined)) {
      return false;
    }
    if (!this.isDecodable) return true;
    const [entries, unvalidated] = [entriesIn(this.derived.entries, spec), this.#unvalidatedEntries ?? []];
    if (isSchemaless || (entries.length > 0 && entries.every((entry) => hasEntry(unvalidated, entry)))) {
      return false;
    }
    try {
      const value = coding.values.decode(copyBytes(this.encoded));
      const reencoded = coding.encodeValue(value);
      // A randomized encoding, such as encryption, never reproduces its bytes.
      return !equalBytes(reencoded, this.encoded) && equalBytes(reencoded, coding.encodeValue(value));
    } catch {
      return true;
    }
  }
}
