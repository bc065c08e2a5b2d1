// SPDX-License-Identifier: Apache-2.0

import { type AbortListener, listenToAbort, onListenerDone } from "../../async/sync/abort.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { Encoding } from "../../bytes/chunks.ts";
import { GRPC, RpcError } from "../grpc_status.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import type { RequestPurpose } from "./request_purpose.ts";
import type { BatchItem } from "./wire.ts";

/** Notified when an entry settles. */
export interface EntryOwner {
  readonly address: string;
  /** `outcome` is the response or the error. */
  onSettled(entry: BatchEntry, isError: boolean, outcome: unknown): void;
}

/** The queue or stream that holds a pending entry. */
export interface EntryHolder {
  /** Called when the entry settles without a response. */
  abandon(entry: BatchEntry): void;
}

export interface EntryRequest {
  readonly command: Descriptor<unknown, unknown>;
  readonly context: Uint8Array;
  readonly body: Encoding;
  readonly plain?: unknown;
  readonly deadline: Deadline;
  /** Priority in the queue; higher goes first. */
  readonly priority: number;
  readonly purpose?: RequestPurpose | undefined;
}

/**
 * A pending command. It settles on its response, its deadline, the caller's abort or the loss of its stream,
 * whichever comes first.
 */
export class BatchEntry implements BatchItem, AbortListener {
  readonly id: number;
  readonly command: Descriptor<unknown, unknown>;
  readonly tag: number;
  readonly context: Uint8Array;
  readonly body: Encoding;
  /** The body before serialization. */
  readonly plain: unknown;
  /** Approximate encoded size in a batch. */
  readonly size: number;
  readonly deadline: Deadline;
  readonly priority: number;
  readonly startedAt: number;
  readonly purpose: RequestPurpose | undefined;
  holder: EntryHolder | undefined;
  /** Whether it was written to a stream. */
  isSent = false;
  sentAt = 0;
  replyBytes = 0;
  isSettled = false;
  readonly #owner: EntryOwner;
  #resolve: (reply: unknown) => void;
  #reject: (reason: unknown) => void;
  readonly #signal: AbortSignal | undefined;

  constructor(
    id: number,
    request: EntryRequest,
    about: { readonly size: number; readonly now: number; readonly owner: EntryOwner },
    resolve: (reply: unknown) => void,
    reject: (reason: unknown) => void,
  ) {
    this.id = id;
    this.command = request.command;
    this.tag = request.command.batchTag ?? 0;
    this.context = request.context;
    this.body = request.body;
    this.plain = request.plain;
    this.size = about.size;
    this.deadline = request.deadline;
    this.priority = request.priority;
    this.startedAt = about.now;
    this.purpose = request.purpose;
    this.#owner = about.owner;
    this.#resolve = resolve;
    this.#reject = reject;
    this.#signal = request.deadline.signal;
    if (this.#signal !== undefined) listenToAbort(this.#signal, this);
  }

  /** The entry is its own `AbortListener`, which saves a closure. */
  get isDone(): boolean {
    return this.isSettled;
  }

  onAbort(): void {
    this.reject(this.#signal?.reason);
  }

  resolve(reply: unknown): void {
    if (this.isSettled) return;
    const resolve = this.#resolve;
    this.#leave(false, reply);
    resolve(reply);
  }

  reject(reason: unknown): void {
    if (this.isSettled) return;
    const reject = this.#reject;
    this.#leave(true, reason);
    reject(reason);
  }

  expire(now: number): void {
    const waited = `${Math.round(now - this.startedAt)} ms`;
    const reason = this.isSent ? `no response within ${waited}` : `it could not be sent within ${waited}`;
    this.reject(this.error("timeout", reason, GRPC.DEADLINE_EXCEEDED));
  }

  /** Rejects because the response is malformed. The command was executed. */
  failCorrupt(reason: string, cause?: unknown): void {
    this.reject(this.error("protocol", reason, GRPC.INTERNAL, cause));
  }

  /** Rejects because the response exceeds the size limit. The command was executed. */
  failTooLarge(size: number, limit: number): void {
    const reason = `the response has ${size} bytes, the limit is ${limit}; raise "maxResponseBytes"`;
    this.reject(this.error("too-large", reason, GRPC.RESOURCE_EXHAUSTED));
  }

  /**
   * Rejects because the store predates the command. TiKV ignores the unknown field and returns an empty
   * response (`handle_batch_commands_request` in `src/server/service/kv.rs`).
   */
  failUnsupported(since: string): void {
    const { address } = this.#owner;
    const method = this.command.name;
    const reason = `the store does not support it, TiKV ${since} or newer is required`;
    this.reject(
      new RpcError("unsupported", `RPC error (${method} to ${address}): ${reason}`, {
        code: GRPC.UNIMPLEMENTED,
        origin: "peer",
        isMaybeExecuted: false,
        context: { method, address },
      }),
    );
  }

  /** Creates the error for a command sent to a store of another cluster, which does not execute it. */
  mismatchError(cause: unknown): RpcError {
    const { address } = this.#owner;
    const method = this.command.name;
    const reason = "a store of another cluster has this address";
    return new RpcError("cluster-mismatch", `RPC error (${method} to ${address}): ${reason}`, {
      code: GRPC.INVALID_ARGUMENT,
      origin: "peer",
      isMaybeExecuted: false,
      cause,
      context: { method, address },
    });
  }

  /** Creates a client-side error for this command. */
  error(
    kind: "timeout" | "protocol" | "overloaded" | "closed" | "too-large",
    reason: string,
    code: number,
    cause?: unknown,
  ): RpcError {
    const { address } = this.#owner;
    const method = this.command.name;
    return new RpcError(kind, `RPC error (${method} to ${address}): ${reason}`, {
      code,
      origin: kind === "protocol" || kind === "too-large" ? "transport" : "caller",
      isMaybeExecuted: this.isSent,
      cause,
      context: { method, address },
    });
  }

  #leave(isError: boolean, outcome: unknown): void {
    this.isSettled = true;
    // These retain the promise and thus the response. An entry promoted to the old generation would keep both
    // alive until the next full GC.
    this.#resolve = noop;
    this.#reject = noop;
    if (this.#signal !== undefined) onListenerDone(this.#signal);
    // On success, the stream already removed the entry before decoding.
    if (isError) this.holder?.abandon(this);
    this.#owner.onSettled(this, isError, outcome);
  }
}

function noop(): void {}
