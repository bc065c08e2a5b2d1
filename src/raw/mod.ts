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

export type {
  AtomicRaw,
  CoprocessorRange,
  CoprocessorReply,
  CoprocessorRequest,
  PrefixIn,
  PutEntry,
  Raw,
  RawView,
  Swap,
  SwapResult,
} from "./api.ts";
export type {
  ByteKeys,
  ByteValues,
  KeyIn,
  KeyOut,
  RawRange,
  ValueIn,
  ValueOut,
  ViewCodecs,
  ViewRange,
} from "../codec/coding.ts";
export type { Changed, CountOf } from "../codec/counter.ts";
export type { LoadOptions, LoadProgress } from "./load.ts";
export type { BatchScanOptions, PutOptions } from "./options.ts";
export type { RawChecksum } from "./range.ts";
export type { ViewOptions } from "./scope.ts";
export type { ScanOptions } from "../plan/scan_options.ts";
export type { ScanPage, ScanResult } from "../plan/scan_result.ts";
