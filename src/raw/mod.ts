// SPDX-License-Identifier: Apache-2.0

/**
 * The types of `client.raw`. Create a client with `connect` from the main entry point.
 *
 * @example A function that takes a raw view
 * ```ts
 * import assert from "node:assert/strict";
 * import type { Raw } from "@tikv/client/raw";
 * import { connect } from "@tikv/client";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * async function rename(raw: Raw, from: string, to: string): Promise<boolean> {
 *   const value = await raw.get(from);
 *   if (value === undefined) return false;
 *   await raw.put(to, value);
 *   await raw.delete(from);
 *   return true;
 * }
 *
 * await client.raw.put("a", "1");
 * assert.equal(await rename(client.raw, "a", "b"), true);
 * assert.deepEqual(await client.raw.get("b"), new TextEncoder().encode("1"));
 * await client.close();
 * ```
 *
 * @module
 */

import type { CoprocessorResponse } from "./api.ts";

export type {
  /** A raw view whose writes are atomic with respect to compare-and-swap. */
  AtomicRaw,
  /** A key range as passed to a plugin, including the view's prefix. */
  CoprocessorRange,
  /** A request to a coprocessor plugin. */
  CoprocessorRequest,
  /** A plugin's response for one region. */
  CoprocessorResponse,
  /** The input type of a view's prefixes. */
  PrefixIn,
  /** One write of a batch. */
  PutEntry,
  /** The raw key-value API. */
  Raw,
  /** The operations of a raw view. */
  RawView,
  /** The arguments of a compare-and-swap. */
  Swap,
  /** The result of a compare-and-swap. */
  SwapResult,
} from "./api.ts";
export type {
  /** The default key codec. */
  ByteKeys,
  /** The default value codec. */
  ByteValues,
  /** The input type of a view's keys. */
  KeyIn,
  /** The output type of a view's keys. */
  KeyOut,
  RawRange,
  /** The input type of a view's values. */
  ValueIn,
  /** The output type of a view's values. */
  ValueOut,
  /** The codecs of a view. */
  ViewCodecs,
  /** A range of a view. */
  ViewRange,
} from "../codec/coding.ts";
export type {
  /** The result of an `update()` callback. */
  Changed,
  /** The counter type of a view. */
  CountOf,
} from "../codec/counter.ts";
export type {
  /** Options of `RawView.load`. */
  LoadOptions,
  /** The progress of `RawView.load`. */
  LoadProgress,
} from "./load.ts";
export type {
  /** Options of `batchScan()` and `batchScanKeys()`. */
  BatchScanOptions,
  /** Options of a call that writes values. */
  PutOptions,
} from "./options.ts";
export type {
  /** @deprecated Use `RawRangeChecksum`. */
  RawChecksum,
  /** A checksum of the entries in a range. */
  RawRangeChecksum,
} from "./range.ts";
export type {
  /** Defaults for every call of a view. */
  ViewOptions,
} from "./scope.ts";
export type {
  /** Options of a scan. */
  ScanOptions,
} from "../plan/scan_options.ts";
export type {
  /** One page of scan results, with the cursor of the next. */
  ScanPage,
  /** A lazy scan. */
  ScanResult,
} from "../plan/scan_result.ts";

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode CoprocessorResponse}.
 */
export type CoprocessorReply = CoprocessorResponse;
