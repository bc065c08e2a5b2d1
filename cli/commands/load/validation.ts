// SPDX-License-Identifier: Apache-2.0

import type { CommandLine } from "../../args/options.ts";
import { isUnsafeRawKey, unsafeValueReason } from "../../client/data_mode.ts";
import { sizeLimitError, type SizeLimits } from "../../client/limits.ts";
import { formatInline } from "../../formats/encoding.ts";
import { InputError, type TextPosition } from "../../formats/input.ts";
import type { FileRow } from "../../formats/rows.ts";
import { formatTable, plural } from "../../terminal/output.ts";
import type { EscapeDetector, RowMapper } from "./row_mapper.ts";

const MAX_TRACKED_KEYS = 5_000_000;
/** A lower limit for dumps, where a duplicate key is only a warning. */
const MAX_TRACKED_DUMP_KEYS = 100_000;
const MAX_KEY_WARNINGS = 5;
const PREVIEW_ROWS = 5;
const PREVIEW_CHARS = 60;

/** Validates rows before they are written, without retaining them. */
export class RowValidator {
  readonly #mapper: RowMapper;
  readonly #escapeDetector: EscapeDetector;
  readonly #args: CommandLine;
  readonly #limits: SizeLimits;
  #fingerprints: KeyFingerprintSet | undefined;
  #allowsDuplicates = false;
  #duplicateCount = 0;
  #suspiciousKeyCount = 0;
  readonly #keyWarnings: string[] = [];
  #firstIgnoredTtlLine: number | undefined;
  rowCount = 0;
  firstTtlPosition: TextPosition | undefined;
  /** The first key of a raw load that is unsafe on a cluster with transactions. */
  firstUnsafeKey: Uint8Array | undefined;

  constructor(
    mapper: RowMapper,
    escapeDetector: EscapeDetector,
    { args, limits }: { readonly args: CommandLine; readonly limits: SizeLimits },
  ) {
    this.#args = args;
    this.#mapper = mapper;
    this.#escapeDetector = escapeDetector;
    this.#limits = limits;
  }

  /** Throws if the row cannot be stored or has a duplicate key. In a dump, duplicates are only counted. */
  add(row: FileRow): void {
    this.#mapper.inspect(row, this.#escapeDetector);
    const entry = this.#toEntry(row);
    const errorMessage = sizeLimitError(entry, this.#limits) ?? unsafeValueReason(this.#args, entry[1]);
    if (errorMessage !== undefined) throw new InputError(errorMessage, row.position);
    if (this.#mapper.isPlain && row.expiresAtMs() !== undefined) this.firstTtlPosition ??= row.position;
    else if (row.hasExpiry()) this.#firstIgnoredTtlLine ??= row.position.line;
    if (this.#args.values.txn !== true && isUnsafeRawKey(entry[0])) this.firstUnsafeKey ??= entry[0];
    this.rowCount++;
    const keyWarning = this.#mapper.keyWarning(row);
    if (keyWarning !== undefined && ++this.#suspiciousKeyCount <= MAX_KEY_WARNINGS) {
      this.#keyWarnings.push(`the key of line ${row.position.line} is used as it is, but ${keyWarning}`);
    }
    this.#allowsDuplicates = row.isObject && this.#mapper.isPlain;
    this.#fingerprints ??= new KeyFingerprintSet(
      this.#allowsDuplicates ? MAX_TRACKED_DUMP_KEYS : MAX_TRACKED_KEYS,
    );
    const firstLine = this.#fingerprints.add(entry[0], row.position.line);
    if (firstLine === undefined) return;
    if (!this.#allowsDuplicates) {
      throw new InputError(
        `the key ${truncateForDisplay(entry[0])} duplicates line ${firstLine}, expected unique keys`,
        row.position,
      );
    }
    this.#duplicateCount++;
  }

  #toEntry(row: FileRow): [key: Uint8Array, value: Uint8Array] {
    try {
      return this.#mapper.toEntry(row, this.#escapeDetector.likelyDecoding);
    } catch (error) {
      const { encodingConflictMessage } = this.#escapeDetector;
      if (!(error instanceof InputError) || encodingConflictMessage === undefined) throw error;
      throw new InputError(`${error.message}; ${encodingConflictMessage}`, error.position);
    }
  }

  /** Prints warnings about the validated rows to standard error. */
  report(): void {
    const { warning } = this.#escapeDetector;
    if (warning !== undefined) console.error(`(${warning})`);
    for (const keyWarning of this.#keyWarnings) console.error(`tikv: warning: ${keyWarning}`);
    if (this.#suspiciousKeyCount > MAX_KEY_WARNINGS) {
      console.error(`tikv: warning: ${this.#suspiciousKeyCount} keys in total may be wrong`);
    }
    const { ttl, "no-ttl": noTtl } = this.#args.values;
    if (this.#firstIgnoredTtlLine !== undefined && ttl === undefined && noTtl !== true) {
      console.error(
        `tikv: warning: the "ttlExpiresAt" of line ${this.#firstIgnoredTtlLine} is ignored, so no entry expires: ` +
          "TTLs are restored only from JSON, without --key-column or --key-template",
      );
    }
    const isFull = this.#fingerprints?.isFull === true;
    if (this.#duplicateCount > 0) {
      console.error(
        `(${isFull ? "at least " : ""}${
          plural(this.#duplicateCount, "row overwrites", "rows overwrite")
        } an earlier row with the same key)`,
      );
    }
    if (isFull && !this.#allowsDuplicates) {
      console.error(
        `(only duplicates of the first ${MAX_TRACKED_KEYS} keys are detected; otherwise the last row wins)`,
      );
    }
  }
}

/** The first entries as a table, for `--dry-run`. */
export class Preview {
  readonly #cells: string[][] = [];

  get isFull(): boolean {
    return this.#cells.length === PREVIEW_ROWS;
  }

  add(entry: readonly Uint8Array[]): void {
    this.#cells.push(entry.map(truncateForDisplay));
  }

  toString(): string {
    return formatTable(["key", "value"], this.#cells);
  }
}

function truncateForDisplay(bytes: Uint8Array): string {
  let end = 4 * PREVIEW_CHARS + 4;
  // Cut between UTF-8 characters, or the text would be shown as binary.
  for (let remaining = 3; remaining > 0 && ((bytes[end] ?? 0) & 0xc0) === 0x80; remaining--) end++;
  const text = formatInline(bytes.subarray(0, end), "typed");
  return text.length <= PREVIEW_CHARS ? text : `${text.slice(0, PREVIEW_CHARS)}…`;
}

/**
 * A set of keys for duplicate detection. It uses 12 bytes per slot, off-heap, regardless of key length.
 *
 * It stores randomly seeded 64-bit fingerprints. With 5 million keys, about one run in a million reports a
 * false duplicate; a rerun uses new seeds.
 */
export class KeyFingerprintSet {
  readonly #seeds = crypto.getRandomValues(new Int32Array(2));
  readonly #capacity: number;
  /**
   * An open-addressing table. Each slot holds the two halves of a fingerprint and a line number; line 0 marks
   * a free slot.
   */
  #slots = new Int32Array(3 * 1_024);
  #count = 0;

  /** Once `capacity` keys are stored, further keys are looked up but not added. */
  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get isFull(): boolean {
    return this.#count === this.#capacity;
  }

  /** Adds a key. If it is a duplicate, returns the line of its first occurrence. */
  add(key: Uint8Array, line: number): number | undefined {
    let low = this.#seeds[0] as number;
    let high = this.#seeds[1] as number;
    for (const byte of key) {
      low = mix(low ^ byte) + high | 0;
      high = mix(high + low + 1);
    }
    const slot = this.#find(low, high);
    if (this.#slots[slot + 2] !== 0) return this.#slots[slot + 2];
    if (this.isFull) return undefined;
    this.#slots.set([low, high, line], slot);
    if (++this.#count * 4 > this.#slots.length) this.#grow();
    return undefined;
  }

  #find(low: number, high: number): number {
    const slots = this.#slots;
    let slot = 3 * (high & (slots.length / 3 - 1));
    while (slots[slot + 2] !== 0 && (slots[slot] !== low || slots[slot + 1] !== high)) {
      slot = (slot + 3) % slots.length;
    }
    return slot;
  }

  #grow(): void {
    const oldSlots = this.#slots;
    this.#slots = new Int32Array(2 * oldSlots.length);
    for (let slot = 0; slot < oldSlots.length; slot += 3) {
      if (oldSlots[slot + 2] === 0) continue;
      this.#slots.set(
        oldSlots.subarray(slot, slot + 3),
        this.#find(oldSlots[slot] as number, oldSlots[slot + 1] as number),
      );
    }
  }
}

function mix(value: number): number {
  const product = Math.imul(value ^ (value >>> 16), 0x9e3779b1);
  return product ^ (product >>> 15);
}
