// SPDX-License-Identifier: Apache-2.0

import { joinBytes } from "./concat.ts";

/** A message in several arrays, so that its large values need not be copied. */
export class Chunks {
  readonly list: readonly Uint8Array[];
  readonly length: number;

  constructor(list: readonly Uint8Array[]) {
    this.list = list;
    this.length = list.reduce((sum, chunk) => sum + chunk.length, 0);
  }
}

export type EncodedMessage = Uint8Array | Chunks;

export function chunksOf(message: EncodedMessage): readonly Uint8Array[] {
  return message instanceof Chunks ? message.list : [message];
}

export function flatten(message: EncodedMessage): Uint8Array {
  return message instanceof Chunks ? joinBytes(message.list) : message;
}

/** Size from which an array is cheaper to send as a separate chunk than to copy. */
export const MIN_CHUNK_BYTES = 16 * 1024;
