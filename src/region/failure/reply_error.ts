// SPDX-License-Identifier: Apache-2.0

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { Descriptor } from "../../rpc/commands/descriptor.ts";

/** The places in which replies carry an error that is not one of the region. */
interface ErrorPlaces {
  readonly regionError?: RegionError | undefined;
  readonly error?: string | KeyErrorText | undefined;
  readonly errors?: readonly KeyErrorText[] | undefined;
  readonly pairs?: readonly { readonly error?: KeyErrorText | undefined }[] | undefined;
  readonly kvs?: readonly { readonly error?: KeyErrorText | undefined }[] | undefined;
}

interface KeyErrorText {
  readonly abort?: string | undefined;
}

/**
 * The error of the region that a reply carries instead of its answer. Some that are about the store or
 * the region, and pass, come as a text only, in the place of errors that stay; they are told apart here.
 */
export function regionErrorOf(
  reply: unknown,
  command: Descriptor<unknown, unknown>,
): RegionError | undefined {
  const { regionError, error, errors, pairs, kvs } = reply as ErrorPlaces;
  if (regionError !== undefined) return regionError;
  const seen = error ?? errors?.[0] ?? (pairs ?? kvs)?.[0]?.error;
  if (seen === undefined || seen === "") return undefined;
  const text = typeof seen === "string" ? seen : seen.abort;
  if (text === undefined || text === "" || command.quirks.hasOpaqueErrors) return undefined;
  const known = TEXTS.find(({ words }) => words.some((part) => text.includes(part)));
  return known === undefined ? undefined : create(compact.errorpb_Error, known.errorOf(text));
}

/** The text of a reply that says only that the request failed, for a reason that no field has. */
export function textErrorOf(reply: unknown): string | undefined {
  const { error } = reply as ErrorPlaces;
  return typeof error === "string" && error !== "" ? error : undefined;
}

interface KnownText {
  /** As the error is shown, and as it is shown for debugging, which answers with key errors have. */
  readonly words: readonly string[];
  readonly errorOf: (text: string) => MessageInitShape<typeof compact.errorpb_Error>;
}

/** Errors of `src/storage/errors.rs` of TiKV at 8e964719 for which it makes no region error. */
const TEXTS: readonly KnownText[] = [
  // A write of raw data in API version 2 needs a timestamp, and PD is away (`get_causal_ts`). Nothing was
  // written.
  { words: ["Fail to get ts"], errorOf: (message) => ({ message }) },
  // The region has no leader with a quorum: no snapshot of it could be taken (`snapshot` in
  // `components/tikv_kv/src/lib.rs`), which comes before any write.
  {
    words: ["timeout after ", "Error(Timeout("],
    errorOf: (text) => ({ message: `Deadline is exceeded: ${text}` }),
  },
  // The store is being stopped while the write is under way.
  {
    words: ["undetermined write result", "stale command"],
    errorOf: (message) => ({ message, undeterminedResult: { message } }),
  },
];
