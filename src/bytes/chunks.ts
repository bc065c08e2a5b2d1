// SPDX-License-Identifier: Apache-2.0

import { joinBytes } from "./concat.ts";

/** A message split across several arrays, to avoid copying its large values. */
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

/** The minimum size at which sending an array as a separate chunk is cheaper than copying it. */
export const MIN_CHUNK_BYTES = 16 * 1024;
