// SPDX-License-Identifier: Apache-2.0

import type { Reader } from "../../bytes/reader.ts";
import type { BatchEntry } from "./entry.ts";

/** The position of an entry's response in a message. */
export class PendingResponse {
  readonly entry: BatchEntry;
  readonly start: number;
  readonly end: number;

  constructor(entry: BatchEntry, { pos, end }: Reader) {
    this.entry = entry;
    this.start = pos;
    this.end = end;
  }
}

/** Approximate number of bytes decoded between yields. */
export const SLICE_BYTES = 256 * 1024;

/**
 * Lets the callers of each slice resume before the next one is decoded. Decoded all at once, the rows of a hundred
 * scans survive a scavenge, and V8 then pretenures what refers to them. Only microtasks run in between.
 */
export async function deliverInSlices(responses: readonly PendingResponse[], reader: Reader): Promise<void> {
  let sliceStart = 0;
  for (const { entry, start, end } of responses) {
    if (start - sliceStart >= SLICE_BYTES) {
      for (let step = 0; step < RESUME_STEPS; step++) await undefined;
      sliceStart = start;
    }
    reader.pos = start;
    reader.end = end;
    deliver(entry, reader);
  }
}

/** Decodes a `BatchCommandsResponse.Response` and settles its entry. */
export function deliver(entry: BatchEntry, reader: Reader): void {
  const expected = (entry.tag << 3 | BYTES) >>> 0;
  let reply: unknown;
  let hasReply = false;
  const isEmpty = reader.pos === reader.end;
  try {
    while (reader.pos < reader.end) {
      const tag = reader.tag();
      if (tag !== expected) {
        reader.skip(tag);
        continue;
      }
      const { decodeFrom } = entry.command;
      if (decodeFrom === undefined) {
        const bytes = reader.bytes();
        entry.replyBytes = bytes.length;
        reply = entry.command.decode(bytes);
      } else {
        const outer = reader.enter();
        entry.replyBytes = reader.end - reader.pos;
        reply = decodeFrom(reader);
        reader.leave(outer);
      }
      hasReply = true;
    }
  } catch (cause) {
    entry.failCorrupt("the response cannot be decoded", cause);
    return;
  }
  if (hasReply) entry.resolve(reply);
  else if (isEmpty && entry.command.since !== undefined) entry.failUnsupported(entry.command.since);
  else entry.failCorrupt("the response is empty or belongs to another command");
}

const BYTES = 2;

/** Approximate number of microtasks between a scan's response and its caller. */
const RESUME_STEPS = 24;
