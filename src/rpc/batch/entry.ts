// SPDX-License-Identifier: Apache-2.0

import { type AbortListener, listenToAbort, noteListenerDone } from "../../async/abort_listeners.ts";
import type { Deadline } from "../../async/deadline.ts";
import type { Encoding } from "../../bytes/chunks.ts";
import { GRPC, RpcError } from "../grpc_status.ts";
import type { Descriptor } from "../commands/descriptor.ts";
import type { RequestPurpose } from "./request_purpose.ts";
import type { BatchItem } from "./wire.ts";

/** What an entry tells its owner when it leaves. */
export interface EntryOwner {
  readonly address: string;
  /** The entry has its answer or its error, which is the outcome. */
  onSettled(entry: Entry, isError: boolean, outcome: unknown): void;
}

/** Where an entry is kept until it is answered. */
export interface EntryHolder {
  /** The entry was settled without its answer. */
  abandon(entry: Entry): void;
}

/** What is asked for with an entry. */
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
 * One command that has not been answered. It lives from the call until its answer, its deadline,
 * the caller's abort, or the loss of the stream that carries it, whichever comes first.
 */
export class Entry implements BatchItem, AbortListener {
  readonly id: number;
  readonly command: Descriptor<unknown, unknown>;
  readonly tag: number;
  readonly context: Uint8Array;
  readonly body: Encoding;
  /** What the body was encoded from. */
  readonly plain: unknown;
  /** Bytes of it in a batch, about. */
  readonly size: number;
  readonly deadline: Deadline;
  readonly priority: number;
  readonly startedAt: number;
  readonly purpose: RequestPurpose | undefined;
  /** The queue that it waits in, or the stream that it was sent on. */
  holder: EntryHolder | undefined;
  /** Whether it was handed to the network. */
  isSent = false;
  /** When that was, on the clock. */
  sentAt = 0;
  /** Bytes of its answer. */
  answerBytes = 0;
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

  /** For its signal: the command itself listens, which costs no closure. */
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

  /** Ends it because its deadline has passed. */
  expire(now: number): void {
    const waited = `${Math.round(now - this.startedAt)} ms`;
    const seen = this.isSent ? `no response within ${waited}` : `it could not be sent within ${waited}`;
    this.reject(this.error("timeout", seen, GRPC.DEADLINE_EXCEEDED));
  }

  /** Ends it because its answer cannot be read. The command was executed. */
  garble(seen: string, cause?: unknown): void {
    this.reject(this.error("protocol", seen, GRPC.INTERNAL, cause));
  }

  /** Ends it because its answer is larger than this client takes. The command was executed. */
  refuse(size: number, limit: number): void {
    const seen = `the response has ${size} bytes, the limit is ${limit}; raise "maxResponseBytes"`;
    this.reject(this.error("too-large", seen, GRPC.RESOURCE_EXHAUSTED));
  }

  /**
   * Ends it because the store is older than the command. It sees nothing of what it cannot read, and answers
   * that with nothing (`handle_batch_commands_request` in TiKV's `src/server/service/kv.rs`).
   */
  decline(since: string): void {
    const { address } = this.#owner;
    const method = this.command.name;
    const seen = `the store does not support it, TiKV ${since} or newer is required`;
    this.reject(
      new RpcError("unsupported", `RPC error (${method} to ${address}): ${seen}`, {
        code: GRPC.UNIMPLEMENTED,
        origin: "peer",
        isMaybeExecuted: false,
        context: { method, address },
      }),
    );
  }

  /** The error for a command that went to a store of another cluster, which takes none of it on. */
  misdirect(cause: unknown): RpcError {
    const { address } = this.#owner;
    const method = this.command.name;
    const seen = "a store of another cluster has this address";
    return new RpcError("cluster-mismatch", `RPC error (${method} to ${address}): ${seen}`, {
      code: GRPC.INVALID_ARGUMENT,
      origin: "peer",
      isMaybeExecuted: false,
      cause,
      context: { method, address },
    });
  }

  /** An error of this side about this command. */
  error(
    kind: "timeout" | "protocol" | "overloaded" | "closed" | "too-large",
    seen: string,
    code: number,
    cause?: unknown,
  ): RpcError {
    const { address } = this.#owner;
    const method = this.command.name;
    return new RpcError(kind, `RPC error (${method} to ${address}): ${seen}`, {
      code,
      origin: kind === "protocol" || kind === "too-large" ? "transport" : "caller",
      isMaybeExecuted: this.isSent,
      cause,
      context: { method, address },
    });
  }

  #leave(isError: boolean, outcome: unknown): void {
    this.isSettled = true;
    // They hold the promise, and it the reply. An entry that has waited long is among the old objects by then,
    // where it keeps all of that from being freed until the next full collection.
    this.#resolve = forgotten;
    this.#reject = forgotten;
    if (this.#signal !== undefined) noteListenerDone(this.#signal);
    // An answered one was forgotten by its stream before it was decoded.
    if (isError) this.holder?.abandon(this);
    this.#owner.onSettled(this, isError, outcome);
  }
}

function forgotten(): void {}
