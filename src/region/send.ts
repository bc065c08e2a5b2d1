// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { deepCopy } from "../bytes/ownership.ts";
import { asBytes, describeType } from "../bytes/utf8.ts";
import type { Descriptor } from "../rpc/commands/descriptor.ts";
import type { TaggedRequest } from "../rpc/commands/context.ts";
import { clearUndeterminedOnResponse } from "./failure/undetermined.ts";
import type { Region } from "./cache/region.ts";
import { isStale, type RegionPeer } from "./cache/store.ts";
import type { RegionRequest, RequestOptions, SenderOptions } from "./request.ts";
import { type AttemptOutcome, RegionCall, type RegionCallArgs } from "./call.ts";
import { Outages } from "./outages.ts";
import { regionErrorOf } from "./failure/response_error.ts";
import type { Stale } from "./stale.ts";
import { sendAttempt } from "./traced_attempt.ts";

export type { RegionRequest, RequestOptions, SenderOptions } from "./request.ts";
export { STALE, type Stale } from "./stale.ts";

/** An attempt of `sendToLeader()`. */
interface LeaderAttempt<I, O> extends RegionCallArgs<I, O> {
  /** The index of the peer that it was sent to. The region can have another leader by the time of the response. */
  readonly leaderIndex: number;
}

/**
 * Sends requests to regions. The first attempt takes a fast path to the leader; `RegionCall` handles retries.
 */
export class RegionSender {
  readonly #options: SenderOptions;
  readonly #outages: Outages;

  constructor(options: SenderOptions) {
    this.#options = options;
    this.#outages = new Outages(options);
  }

  /** Creates a request, applying the keyspace prefix to its keys. It can be resent to a different region. */
  request<I, O>(
    command: Descriptor<I, O>,
    body: I,
    options: RequestOptions = NO_OPTIONS,
  ): RegionRequest<I, O> {
    const taggedOptions = typeof options.context?.resourceGroupTag === "function"
      ? this.#applyTagger(options, { method: command.name, request: body })
      : options;
    return new RegionRequestState(command, this.#options.api.encodeRequest(command, body), taggedOptions);
  }

  /**
   * Returns the response with decoded keys or, after any backoff, {@linkcode STALE} if the region must be
   * looked up again. If a write's response is lost, retries an idempotent write and otherwise throws an
   * `UndeterminedError`.
   */
  send<I, O>(region: Region, request: RegionRequest<I, O>, operation: Operation): Promise<O | Stale> {
    // Not async: a reaction costs half as much as a frame, and this runs for every request.
    const { leaderIndex } = region;
    try {
      return this.sendToLeader(region, request, operation)?.then((response) => {
        const args = { region, leaderIndex, request, operation };
        return this.accept(args, response) ?? this.retry(args, { response });
      }, (error) => this.retry({ region, leaderIndex, request, operation }, { error })) ??
        new RegionCall(this.#options, { region, request, operation }, this.#outages).run();
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Sends the first attempt to a reachable leader, or returns undefined if a replica must be selected. Throws
   * if nothing was sent. This runs for every request, and allocates only what the attempt needs.
   */
  sendToLeader<I, O>(
    region: Region,
    request: RegionRequest<I, O>,
    operation: Operation,
    now?: number,
  ): Promise<O> | undefined {
    const peer = region.leader;
    const { store } = peer;
    if (
      request.options.route !== undefined || !region.isValid || store.liveness !== "reachable" ||
      isStale(peer) || !store.hasAddress
    ) {
      return undefined;
    }
    return sendAttempt(this.#options, { region, peer, request, operation, now });
  }

  /** Returns the response of `sendToLeader()` with decoded keys, or undefined if it needs a `retry()`. */
  accept<I, O>(
    { region, leaderIndex, request: { command, sentAt }, operation }: LeaderAttempt<I, O>,
    response: O,
  ): O | undefined {
    if (regionErrorOf(response, command) !== undefined) return undefined;
    const { store } = region.peerAt(leaderIndex) as RegionPeer;
    store.unresponsive.end(sentAt);
    store.stalledAt = undefined;
    if (this.#outages.size > 0) this.#outages.end(region.id);
    // A response to this retry may determine the outcome of an earlier attempt.
    if (operation.isUndetermined) clearUndeterminedOnResponse(command, response, operation);
    if (command.quirks.returnsBucketsVersion) checkBucketsVersion(region, response);
    return this.#options.api.decodeResponse(command, response);
  }

  /** Continues after a `sendToLeader()` that failed or was not accepted. */
  retry<I, O>(args: LeaderAttempt<I, O>, outcome: AttemptOutcome<O>): Promise<O | Stale> {
    return new RegionCall(this.#options, args, this.#outages).resume(args.leaderIndex, outcome);
  }

  /** Replaces the `resourceGroupTag` callback with its result for this request. */
  #applyTagger(options: RequestOptions, request: TaggedRequest): RequestOptions {
    const { context } = options;
    const tagger = context?.resourceGroupTag;
    let tag: Uint8Array | undefined;
    try {
      const result = typeof tagger === "function" ? deepCopy(tagger(request)) : undefined;
      tag = asBytes(result);
      if (result !== tag && tag === undefined) {
        throw new TypeError(`The callback returned ${describeType(result)}: expected bytes`);
      }
    } catch (cause) {
      // The tag only affects statistics, so send the request untagged.
      const message = `Cannot tag ${request.method}: "resourceGroupTag" failed`;
      this.#options.settings.observe({ type: "warning", message, cause });
    }
    return { ...options, context: { ...context, resourceGroupTag: tag } };
  }
}

/** A class instead of an object literal, because V8 pretenures literals whose objects survive a scavenge. */
class RegionRequestState<I, O> implements RegionRequest<I, O> {
  readonly command: Descriptor<I, O>;
  body: I;
  timedFields: RegionRequest<I, O>["timedFields"] = undefined;
  readonly options: RequestOptions;
  encoded: RegionRequest<I, O>["encoded"] = undefined;
  isRetry: boolean;
  /** If this started as an integer, Node would keep aborting the optimization of the functions that create requests. */
  sentAt: number = -Infinity;

  constructor(command: Descriptor<I, O>, body: I, options: RequestOptions) {
    this.command = command;
    this.body = body;
    this.options = options;
    this.isRetry = options.isRetry === true;
  }
}

/** Schedules a reload if TiKV reports a newer bucket version than the cached one. */
function checkBucketsVersion(region: Region, response: unknown): void {
  const { latestBucketsVersion: latest = 0n } = response as { readonly latestBucketsVersion?: bigint };
  if (latest > (region.buckets?.version ?? 0n)) region.reloadLater();
}

const NO_OPTIONS: RequestOptions = {};
