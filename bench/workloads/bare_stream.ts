// SPDX-License-Identifier: Apache-2.0
// The lower bound of the benchmark: one batch stream directly on the transport. It encodes, batches and
// decodes, and has no region cache, deadlines, validation or result maps. It retries only if its region changes.

import { setTimeout as sleep } from "node:timers/promises";
import { microtask, systemClock } from "../../src/async/time/clock.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { ProtoReader } from "../../src/bytes/reader.ts";
import { ProtoWriter } from "../../src/bytes/writer.ts";
import {
  acquireBuffer,
  BATCH_COMMANDS_PATH,
  releaseBuffer,
  sendMessage,
} from "../../src/rpc/batch/stream.ts";
import { type BatchItem, BatchResponses, writeBatchRequest } from "../../src/rpc/batch/wire.ts";
import type { Descriptor } from "../../src/rpc/commands/descriptor.ts";
import { createHttp2Transport, type Http2Transport } from "../../src/rpc/http2/transport.ts";
import type { WireStream } from "../../src/rpc/transport.ts";
import { type BareTarget, MAX_RETRIES, RETRY_MS } from "./bare_target.ts";

const MAX_BATCH = 128;
/** The most IDs between the oldest call in flight and the newest. */
const MAX_PENDING = 16_384;

interface PendingCall extends BatchItem {
  readonly command: Descriptor<unknown, unknown>;
  readonly resolve: (response: unknown) => void;
  readonly reject: (error: unknown) => void;
  readonly retries?: number;
}

/** One stream to the leader of one region. */
export class BareStream {
  readonly #transport: Http2Transport;
  readonly #stream: WireStream;
  readonly #writer = new ProtoWriter(64 * 1024);
  readonly #responses = new BatchResponses();
  #target: BareTarget;
  /** By ID, modulo the length. */
  readonly #sent: (PendingCall | undefined)[] = Array.from({ length: MAX_PENDING }, () => undefined);
  #queue: PendingCall[] = [];
  /** The calls that got a region error, and wait for the new region. */
  #stale: PendingCall[] = [];
  #assembled: Uint8Array | undefined;
  #lastId = 0;

  constructor(transport: Http2Transport, target: BareTarget) {
    this.#target = target;
    this.#transport = transport;
    const deadline = Deadline.never(systemClock);
    this.#stream = transport.stream({ address: target.store, kind: "store" }, BATCH_COMMANDS_PATH, {
      onMessage: (message) => this.#onMessage(message),
      allocate: (size) => this.#assembled = acquireBuffer(size),
      onClose: (status) => {
        const error = new Error(`the stream ended: ${status.message}`);
        for (const call of this.#sent) call?.reject(error);
      },
    }, { deadline });
  }

  static async open(
    target: BareTarget,
    transport: Http2Transport = createHttp2Transport(),
  ): Promise<BareStream> {
    await transport.connect({ address: target.store, kind: "store" }, Deadline.after(systemClock, 5_000));
    return new BareStream(transport, target);
  }

  /** Encodes the request synchronously, which is the one copy that buffer ownership requires. */
  call<I, O>(command: Descriptor<I, O>, plain: I): Promise<O> {
    return new Promise<unknown>((resolve, reject) => {
      if (this.#queue.length === 0) microtask(() => this.#flush());
      const tag = command.batchTag ?? 0;
      const body = command.encode(plain);
      this.#queue.push({
        id: ++this.#lastId,
        tag,
        context: this.#target.context,
        body,
        command,
        resolve,
        reject,
      });
    }) as Promise<O>;
  }

  async close(): Promise<void> {
    this.#stream.end();
    await this.#transport.close();
  }

  #flush(): void {
    const queue = this.#queue;
    this.#queue = [];
    for (let from = 0; from < queue.length; from += MAX_BATCH) {
      const batch = queue.slice(from, from + MAX_BATCH);
      for (const call of batch) this.#sent[call.id % MAX_PENDING] = call;
      sendMessage(this.#stream, writeBatchRequest(this.#writer, batch, 0));
    }
  }

  #onMessage(message: Uint8Array): void {
    const responses = this.#responses;
    const reader = new ProtoReader(message);
    responses.read(reader);
    for (let index = 0; index < responses.count; index++) {
      const id = responses.ids[index] ?? 0;
      const call = this.#sent[id % MAX_PENDING];
      if (call?.id !== id) throw new Error(`Cannot match response ${id} to a request`);
      this.#sent[id % MAX_PENDING] = undefined;
      reader.pos = responses.starts[index] ?? 0;
      reader.end = responses.ends[index] ?? 0;
      reader.tag();
      reader.enter();
      const response = call.command.decodeFrom?.(reader) as { readonly regionError?: unknown };
      // After a region error the store has done no work, so the call must not count.
      if (response.regionError === undefined) call.resolve(response);
      else if (this.#stale.push(call) === 1) void this.#resendStale();
    }
    if (message === this.#assembled) releaseBuffer(message);
  }

  /** Never rejects. */
  async #resendStale(): Promise<void> {
    try {
      await sleep(RETRY_MS);
      const target = await this.#target.relocate?.();
      if (target?.store !== this.#target.store) {
        throw new Error("Cannot continue: the region's leader has moved");
      }
      if (this.#stale.some(({ retries }) => retries === MAX_RETRIES)) {
        throw new Error(`Cannot continue: the store returned a region error after ${MAX_RETRIES} retries`);
      }
      this.#target = target;
      for (const { retries = 0, ...call } of this.#stale) {
        this.#queue.push({ ...call, id: ++this.#lastId, context: target.context, retries: retries + 1 });
      }
      this.#flush();
    } catch (error) {
      for (const { reject } of this.#stale) reject(error);
    }
    this.#stale = [];
  }
}
