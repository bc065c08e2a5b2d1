// SPDX-License-Identifier: Apache-2.0

import type { InputSource } from "./input.ts";

/** Lets the start of a stream be read twice, by buffering its bytes outside the heap. */
export class Rewindable {
  readonly #chunks: AsyncIterator<Uint8Array>;
  /** Holds promises, because the first reader may stop while a read is in flight. */
  readonly #buffered: Promise<IteratorResult<Uint8Array>>[] = [];
  #isRewound = false;
  /** Bytes that the first reader has consumed. */
  bufferedBytes = 0;

  constructor(source: InputSource) {
    this.#chunks = source.read()[Symbol.asyncIterator]();
  }

  /** The first pass, which may stop anywhere. */
  async *peek(): AsyncGenerator<Uint8Array, void, undefined> {
    while (!this.#isRewound) {
      const next = this.#chunks.next();
      this.#buffered.push(next);
      const { done, value } = await next;
      if (done === true) return;
      this.bufferedBytes += value.length;
      yield value;
    }
  }

  /** The second pass, from the start to the end. */
  async *read(): AsyncGenerator<Uint8Array, void, undefined> {
    this.#isRewound = true;
    for (;;) {
      const { done, value } = await (this.#buffered.shift() ?? this.#chunks.next());
      if (done === true) return;
      yield value;
    }
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }
}
