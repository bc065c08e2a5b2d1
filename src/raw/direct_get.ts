// SPDX-License-Identifier: Apache-2.0
// A fast path for `raw.get()` in one async function. The general path uses four (`TypedReader.get`,
// `runOperation`, `getValue` and `RegionSender.send`), which costs 25% more CPU under load. Both paths must
// behave the same.

import { withCallerFrames } from "../async/operation/caller_frames.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { EntryCodec, KeyIn, ValueOut } from "../codec/coding.ts";
import { checkCallOptions } from "../config/checks.ts";
import { type ErrorKind, kindOf } from "../errors.ts";
import { noopObserver } from "../observe/events.ts";
import { sendToKey, type Session } from "../plan/dispatch.ts";
import { assertKeySize } from "../plan/size_limits.ts";
import { admit, begin, delayFailure, leave, spanFor } from "../observe/lifecycle.ts";
import { RegionSender, STALE, type Stale } from "../region/send.ts";
import type { RawGetResponse } from "../rpc/commands/bodies.ts";
import type { CallOptions } from "../types.ts";
import { createGetRequest, valueOf } from "./point.ts";
import type { RawScope } from "./scope.ts";

const OPERATION_NAME = "raw.get";

/** Whether no observer, tracer or resource group wraps the call. */
export function canGetDirectly(session: Session): boolean {
  return session.settings.observe === noopObserver && session.routing.sender instanceof RegionSender &&
    spanFor(session, OPERATION_NAME) === undefined;
}

/** Requires {@linkcode canGetDirectly}, and that `refuse()` has let the call pass. */
export async function getDirectly<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  scope: RawScope,
  codec: EntryCodec<K, V>,
  inputKey: KeyIn<K>,
  options: CallOptions | undefined,
): Promise<ValueOut<V> | undefined> {
  const { session, session: { routing }, defaults } = scope;
  const sender = routing.sender as RegionSender;
  const key = codec.encodeKeyPooled(inputKey);
  checkCallOptions(options);
  assertKeySize(session.settings, key);
  let value: Uint8Array | undefined;
  let errorKind: ErrorKind | "other" | undefined;
  let isAdmitted = false;
  try {
    const permit = admit(session, OPERATION_NAME);
    isAdmitted = true;
    if (permit !== undefined) await permit;
    const operation = begin(session, { name: OPERATION_NAME, options, defaults });
    try {
      const request = createGetRequest(scope, key);
      const region = routing.regions.peek(key);
      const pending = region && sender.sendToLeader(region, request, operation, operation.deadline.startedAt);
      let response: RawGetResponse | Stale = STALE;
      if (region !== undefined && pending !== undefined) {
        let firstResponse: RawGetResponse | undefined;
        try {
          firstResponse = await pending;
        } catch (error) {
          response = await sender.retry({ region, request, operation }, { error });
        }
        if (firstResponse !== undefined) {
          const attempt = { region, request, operation };
          response = sender.accept(attempt, firstResponse) ??
            await sender.retry(attempt, { response: firstResponse });
        }
      }
      value = valueOf(response === STALE ? await sendToKey(routing, key, { request, operation }) : response);
    } catch (error) {
      throw withCallerFrames(operation.fail(error));
    }
  } catch (error) {
    errorKind = kindOf(error);
    await delayFailure(session, errorKind);
    throw error;
  } finally {
    if (isAdmitted) leave(session, errorKind);
  }
  return value === undefined ? undefined : codec.decodeValueOf(value, inputKey);
}
