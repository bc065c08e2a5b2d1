// SPDX-License-Identifier: Apache-2.0
// A fast path for `raw.get()` in one async function. The general path adds four layers (`TypedReader.get`,
// `runOperation`, `getValue` and `RegionSender.send`), which costs more CPU under load. Both paths must behave the
// same.

import { withCallerFrames } from "../async/operation/caller_frames.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { EntryCodec, KeyIn, ValueOut } from "../codec/coding.ts";
import { checkCallOptions } from "../config/checks.ts";
import { noopObserver } from "../observe/events.ts";
import { sendToKey, type Session } from "../plan/dispatch.ts";
import { assertKeySize } from "../plan/size_limits.ts";
import { PublicCall, spanFor } from "../observe/lifecycle.ts";
import { RegionSender, STALE, type Stale } from "../region/send.ts";
import type { RawGetResponse } from "../rpc/commands/bodies.ts";
import type { CallOptions } from "../types.ts";
import { createGetRequest, valueOf } from "./point.ts";
import type { RawScope } from "./scope.ts";

const OPERATION_NAME = "raw.get";

/** Whether no observer, tracer or resource group wraps the call, and it need not wait in the call queue. */
export function canGetDirectly(session: Session): boolean {
  return session.settings.observe === noopObserver && session.routing.sender instanceof RegionSender &&
    spanFor(session, OPERATION_NAME) === undefined && session.callQueue?.isBehind !== true;
}

/** Requires {@linkcode canGetDirectly}. */
export function getDirectly<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  scope: RawScope,
  codec: EntryCodec<K, V>,
  inputKey: KeyIn<K>,
  options: CallOptions | undefined,
): Promise<ValueOut<V> | undefined> {
  const { session, defaults } = scope;
  let key: Uint8Array;
  try {
    key = codec.encodeKeyPooled(inputKey);
    checkCallOptions(options);
    assertKeySize(session.settings, key);
  } catch (error) {
    return Promise.reject(error);
  }
  const call = new PublicCall(session, { name: OPERATION_NAME, options, defaults });
  return call.admit() ?? runGet(call, scope, key, codec, inputKey);
}

async function runGet<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  call: PublicCall,
  scope: RawScope,
  key: Uint8Array,
  codec: EntryCodec<K, V>,
  inputKey: KeyIn<K>,
): Promise<ValueOut<V> | undefined> {
  const { routing, running } = scope.session;
  const sender = routing.sender as RegionSender;
  let value: Uint8Array | undefined;
  try {
    const delay = call.pacer?.enter();
    if (delay !== undefined) await delay;
    const operation = call.begin(call.startTimeout());
    const request = createGetRequest(scope, key);
    const region = routing.regions.peek(key);
    const pending = region && sender.sendToLeader(region, request, operation, operation.deadline.startedAt);
    let response: RawGetResponse | Stale = STALE;
    if (region !== undefined && pending !== undefined) {
      let first: RawGetResponse | undefined;
      try {
        first = await pending;
      } catch (error) {
        response = await sender.retry({ region, request, operation }, { error });
      }
      if (first !== undefined) {
        const attempt = { region, request, operation };
        response = sender.accept(attempt, first) ?? await sender.retry(attempt, { response: first });
      }
    }
    value = valueOf(response === STALE ? await sendToKey(routing, key, { request, operation }) : response);
  } catch (error) {
    const failure = call.fail(error);
    if (call.isOverloaded) await running?.limit?.rejections.nextTurn();
    throw withCallerFrames(failure);
  } finally {
    call.leave();
  }
  return value === undefined ? undefined : codec.decodeValueOf(value, inputKey);
}
