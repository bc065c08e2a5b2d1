// SPDX-License-Identifier: Apache-2.0

import type { Socket } from "node:net";
import { microtask } from "../../async/time/clock.ts";

/**
 * Deno's `node:http2` writes each frame to the socket separately, which costs a large message one system call per
 * 16 KiB. After a full frame, this corks the socket until the frames that follow synchronously are queued too.
 */
export function coalesceFrames(socket: Socket): void {
  if (!("Deno" in globalThis)) return;
  const write = socket.write.bind(socket) as (chunk: Uint8Array | string, ...rest: unknown[]) => boolean;
  socket.write = (chunk: Uint8Array | string, ...rest: unknown[]): boolean => {
    if (chunk.length >= FULL_FRAME_BYTES && socket.writableCorked === 0) {
      socket.cork();
      microtask(() => socket.uncork());
    }
    return write(chunk, ...rest);
  };
}

const FULL_FRAME_BYTES = 16_384;
