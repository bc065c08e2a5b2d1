// SPDX-License-Identifier: Apache-2.0

import { Buffer } from "node:buffer";
import { createContext, runInContext } from "node:vm";

const CrossRealmUint8Array: typeof Uint8Array = runInContext("Uint8Array", createContext());

/** Allocators for argument buffers, by buffer type. */
const ALLOCATORS = {
  "Uint8Array": (length: number) => new Uint8Array(length),
  "Buffer": (length: number) => Buffer.alloc(length),
  "pooled Buffer": (length: number) => Buffer.allocUnsafe(length),
  "subarray": (length: number) => new Uint8Array(length + 6).fill(0x23).subarray(3, 3 + length),
  "other realm": (length: number) => new CrossRealmUint8Array(length),
};

export interface BufferUsage {
  readonly input: keyof typeof ALLOCATORS | "string";
  /**
   * The action applied to an argument buffer after the call returns, and to a result buffer after it is read.
   */
  readonly after: "keep" | "overwrite" | "transfer";
}

/** A caller that reuses every buffer as early as the ownership rule allows, and logs what it reads. */
export class Caller {
  readonly log: unknown[] = [];
  readonly #usage: BufferUsage;
  readonly #size: number;
  readonly #passedBuffers: Uint8Array[] = [];

  constructor(usage: BufferUsage, size: number) {
    this.#usage = usage;
    this.#size = size;
  }

  /** At size 0, key "a" is the empty key. */
  key(letter: string): Uint8Array {
    return this.bytes(letter.repeat(Math.min(this.#size, 513) || (letter === "a" ? 0 : 1)));
  }

  keys(letters: string): Uint8Array[] {
    return Array.from(letters, (letter) => this.key(letter));
  }

  range(): { start: Uint8Array; end: Uint8Array } {
    return { start: this.key("a"), end: this.key("f") };
  }

  value(letter: string): Uint8Array {
    return this.bytes(letter.repeat(this.#size));
  }

  bytes(content: string | Uint8Array): Uint8Array {
    const { input } = this.#usage;
    if (input === "string") return content as Uint8Array;
    const bytes = ALLOCATORS[input](content.length);
    bytes.set(typeof content === "string" ? Buffer.from(content, "latin1") : content);
    this.#passedBuffers.push(bytes);
    return bytes;
  }

  /** Reuses the call's argument buffers immediately, without awaiting `result`. */
  call<T>(result: T): T {
    for (const bytes of this.#passedBuffers.splice(0)) this.#reuse(bytes);
    return result;
  }

  /** Like `call()`, then passes the result (or each item of an async iterable) to `consumeResult()`. */
  async read(pending: unknown): Promise<void> {
    const result = await this.call(pending);
    if (!(Symbol.asyncIterator in Object(result))) return this.consumeResult(result);
    for await (const item of result as AsyncIterable<unknown>) this.consumeResult(item);
  }

  /** Logs each byte array in a result, and reuses it before reading the next. */
  consumeResult(result: unknown): void {
    if (this.log.length > 2_000) throw new Error("The result does not end");
    if (ArrayBuffer.isView(result)) {
      const bytes = new Uint8Array(result.buffer, result.byteOffset, result.byteLength);
      this.log.push(Buffer.from(bytes).toString("latin1"));
      this.#reuse(bytes);
    } else if (typeof result === "object" && result !== null) {
      const parts = Symbol.iterator in result ? result as Iterable<unknown> : Object.values(result);
      for (const part of parts) this.consumeResult(part);
    } else if (typeof result === "boolean" || result === undefined || result === null) {
      // Timestamps, IDs and durations differ between runs.
      this.log.push(result);
    }
  }

  #reuse(bytes: Uint8Array): void {
    if (this.#usage.after === "overwrite") bytes.fill(0x21);
    if (this.#usage.after !== "transfer") return;
    const buffer = bytes.buffer as ArrayBuffer;
    try {
      structuredClone(buffer, { transfer: [buffer] });
    } catch (error) {
      // Only a view into a larger buffer may be non-transferable.
      if (bytes.byteLength === buffer.byteLength) throw error;
    }
  }
}
