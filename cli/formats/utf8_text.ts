// SPDX-License-Identifier: Apache-2.0
// Finds UTF-8 in bytes that are not all UTF-8, or that are about to be decoded as something else.

import { Buffer, isUtf8 } from "node:buffer";
import { concatBytes } from "../../src/bytes/concat.ts";

/**
 * Returns the first run of non-ASCII bytes that is valid UTF-8, with the ASCII letters around it, such as
 * `Zoë`. Text in a legacy encoding rarely has such a run.
 */
export function findUtf8Text(bytes: Uint8Array): string | undefined {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
  for (const { 0: run, index } of text.matchAll(/(?<![\x80-\xff])[\xc2-\xf4][\x80-\xbf][\x80-\xff]*/g)) {
    const end = index + run.length;
    if (!isUtf8(bytes.subarray(index, end))) continue;
    const before = /[a-z]*$/i.exec(text.slice(Math.max(0, index - CONTEXT_LENGTH), index))?.[0];
    const after = /^[a-z]*/i.exec(text.slice(end, end + CONTEXT_LENGTH))?.[0];
    return `${before}${Buffer.from(run, "latin1").toString()}${after}`;
  }
  return undefined;
}

export interface Utf8Search {
  /** Non-ASCII text in the input that is valid UTF-8. */
  readonly utf8Text: string | undefined;
  /** False if the search gave up, because the input is too long or slow, or a read failed. */
  readonly isComplete: boolean;
}

/** Applies {@linkcode findUtf8Text} to `start` and the rest of an input, for a few seconds at most. */
export async function searchUtf8Text(
  start: Uint8Array,
  rest: AsyncIterator<Uint8Array>,
): Promise<Utf8Search> {
  const endsAt = performance.now() + SEARCH_TIMEOUT_MS;
  for (let bytes = start, isComplete = false;;) {
    // A run of non-ASCII bytes may continue in the next chunk.
    const runStart = bytes.findLastIndex((byte) => byte < 0x80) + 1;
    const end = isComplete || bytes.length - runStart > MAX_RUN_BYTES ? bytes.length : runStart;
    const utf8Text = findUtf8Text(bytes.subarray(0, end));
    if (utf8Text !== undefined || isComplete) return { utf8Text, isComplete: true };
    const remainingMs = endsAt - performance.now();
    const next = remainingMs > 0
      ? await withinMs(remainingMs, rest.next()).catch(() => undefined)
      : undefined;
    if (next === undefined) return { utf8Text: findUtf8Text(bytes), isComplete: false };
    isComplete = next.done === true;
    bytes = next.done === true ? bytes.subarray(end) : concatBytes(bytes.subarray(end), next.value);
  }
}

/** Resolves to undefined if the promise does not settle in time. */
export function withinMs<T>(timeoutMs: number, promise: Promise<T> | undefined): Promise<T | undefined> {
  const timeout = Promise.withResolvers<undefined>();
  const timer = setTimeout(() => timeout.resolve(undefined), timeoutMs);
  return Promise.race([promise, timeout.promise]).finally(() => clearTimeout(timer));
}

const CONTEXT_LENGTH = 16;
const MAX_RUN_BYTES = 1 << 20;
const SEARCH_TIMEOUT_MS = 5_000;
