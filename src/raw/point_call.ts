// SPDX-License-Identifier: Apache-2.0
// `raw.get()` and `raw.put()` as exchanges, which the call's lifecycle awaits without another promise in between.

import type { Operation } from "../async/operation/operation.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { EntryCodec, KeyIn, ValueOut } from "../codec/coding.ts";
import type { Exchange, FirstOutcome } from "../observe/lifecycle.ts";
import { sendToKey } from "../plan/dispatch.ts";
import type { Region } from "../region/cache/region.ts";
import { type RegionRequest, RegionSender, STALE } from "../region/send.ts";
import type { RawGetBody, RawGetResponse, RawPutBody, RawResponse } from "../rpc/commands/bodies.ts";
import { createGetRequest, createPutRequest, type PointEntry } from "./point.ts";
import type { RawScope } from "./scope.ts";
import { assertNoError } from "./server_error.ts";

abstract class PointCall<I, O extends RawResponse, T> implements Exchange<O, T> {
  readonly #scope: RawScope;
  readonly #key: Uint8Array;
  /** `send()` sets these, so that this object can serve as the sender's arguments. */
  request!: RegionRequest<I, O>;
  operation!: Operation;
  region!: Region;
  leaderIndex = 0;
  /** Set if the first attempt went straight to the cached leader. Otherwise, `send()` includes the retries. */
  #sender: RegionSender | undefined;

  constructor(scope: RawScope, key: Uint8Array) {
    this.#scope = scope;
    this.#key = key;
  }

  protected abstract createRequest(scope: RawScope, key: Uint8Array): RegionRequest<I, O>;

  abstract toResult(response: O): T;

  send(operation: Operation, now: number | undefined): Promise<O> {
    const { routing, routing: { sender } } = this.#scope.session;
    const request = this.request = this.createRequest(this.#scope, this.#key);
    this.operation = operation;
    // Any other sender adds a step to each request, such as a resource group's.
    if (sender instanceof RegionSender) {
      const region = routing.regions.peek(this.#key);
      const pending = region && sender.sendToLeader(region, request, operation, now);
      if (region !== undefined && pending !== undefined) {
        this.#sender = sender;
        this.region = region;
        this.leaderIndex = region.leaderIndex;
        return pending;
      }
    }
    return sendToKey(routing, this.#key, { request, operation });
  }

  accept(response: O): O | undefined {
    const accepted = this.#sender === undefined ? response : this.#sender.accept(this, response);
    if (accepted !== undefined) assertNoError(this.request.command.name, accepted.error);
    return accepted;
  }

  async retry(outcome: FirstOutcome<O>): Promise<O> {
    if (this.#sender === undefined) throw (outcome as { readonly error: unknown }).error;
    const { region, leaderIndex, request, operation } = this;
    const retried = await this.#sender.retry({ region, leaderIndex, request, operation }, outcome);
    const response = retried === STALE
      ? await sendToKey(this.#scope.session.routing, this.#key, { request, operation })
      : retried;
    assertNoError(request.command.name, response.error);
    return response;
  }
}

export class GetCall<K extends KeyCodec<unknown>, V extends Codec<unknown>>
  extends PointCall<RawGetBody, RawGetResponse, ValueOut<V> | undefined> {
  readonly #codec: EntryCodec<K, V>;
  readonly #inputKey: KeyIn<K>;

  constructor(scope: RawScope, key: Uint8Array, codec: EntryCodec<K, V>, inputKey: KeyIn<K>) {
    super(scope, key);
    this.#codec = codec;
    this.#inputKey = inputKey;
  }

  protected createRequest(scope: RawScope, key: Uint8Array): RegionRequest<RawGetBody, RawGetResponse> {
    return createGetRequest(scope, key);
  }

  toResult({ notFound, value }: RawGetResponse): ValueOut<V> | undefined {
    return notFound ? undefined : this.#codec.decodeValueOf(value, this.#inputKey);
  }
}

export class PutCall extends PointCall<RawPutBody, RawResponse, void> {
  readonly #entry: PointEntry;

  constructor(scope: RawScope, entry: PointEntry) {
    super(scope, entry.key);
    this.#entry = entry;
  }

  protected createRequest(scope: RawScope): RegionRequest<RawPutBody, RawResponse> {
    return createPutRequest(scope, this.#entry);
  }

  toResult(): void {}
}
