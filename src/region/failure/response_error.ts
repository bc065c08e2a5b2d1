// SPDX-License-Identifier: Apache-2.0

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { Descriptor } from "../../rpc/commands/descriptor.ts";
import { firstErrorOf } from "../../rpc/commands/error_fields.ts";

/**
 * Returns a response's region error. TiKV reports some transient store and region errors only as strings, in
 * the fields for permanent errors; these are converted to region errors.
 */
export function regionErrorOf(
  response: unknown,
  command: Descriptor<unknown, unknown>,
): RegionError | undefined {
  const { regionError } = response as { readonly regionError?: RegionError | undefined };
  if (regionError !== undefined) return regionError;
  const firstError = firstErrorOf(response);
  if (firstError === undefined) return undefined;
  const text = typeof firstError === "string" ? firstError : firstError.abort;
  if (text === undefined || text === "" || command.quirks.hasOpaqueErrors) return undefined;
  const match = KNOWN_MESSAGES.find(({ patterns }) => patterns.some((substring) => text.includes(substring)));
  return match === undefined ? undefined : create(compact.errorpb_Error, match.toError(text));
}

/** Returns the response's `error` field if it is a non-empty string. */
export function textErrorOf(response: unknown): string | undefined {
  const { error } = response as { readonly error?: unknown };
  return typeof error === "string" && error !== "" ? error : undefined;
}

interface KnownMessage {
  /** Substrings of the error's `Display` form, and of the `Debug` form that key errors use. */
  readonly patterns: readonly string[];
  readonly toError: (text: string) => MessageInitShape<typeof compact.errorpb_Error>;
}

/** Errors that TiKV returns as strings instead of region errors (`src/storage/errors.rs` at 8e964719). */
const KNOWN_MESSAGES: readonly KnownMessage[] = [
  // An API V2 raw write could not get a timestamp from PD (`get_causal_ts`). Nothing was written.
  { patterns: ["Fail to get ts"], toError: (message) => ({ message }) },
  // Taking the snapshot timed out because the region has no leader with a quorum (`snapshot` in
  // `components/tikv_kv/src/lib.rs`). The snapshot is taken before any write, so nothing was written.
  {
    patterns: ["timeout after ", "Error(Timeout("],
    toError: (text) => ({ message: `Deadline is exceeded: ${text}` }),
  },
  // The store is shutting down with the write in flight.
  {
    patterns: ["undetermined write result", "stale command"],
    toError: (message) => ({ message, undeterminedResult: { message } }),
  },
];
