// SPDX-License-Identifier: Apache-2.0
// Finds UTF-8 in bytes that are not all UTF-8, or that are about to be decoded as something else.

import { Buffer, isUtf8 } from "node:buffer";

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

const CONTEXT_LENGTH = 16;
