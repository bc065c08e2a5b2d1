// SPDX-License-Identifier: Apache-2.0
// A fast path for `raw.get()`, whose work is one async function. The general path uses three (`TypedReader.get`,
// `getValue` and `RegionSender.send`), which costs more CPU under load. Both paths must behave the same.

import type { Operation } from "../async/operation/operation.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { EntryCodec, KeyIn, ValueOut } from "../codec/coding.ts";
import { checkCallOptions } from "../config/checks.ts";
import { noopObserver } from "../observe/events.ts";
import { sendToKey, type Session } from "../plan/dispatch.ts";
import { assertKeySize } from "../plan/size_limits.ts";
import { runOperation, spanFor } from "../observe/lifecycle.ts";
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

/** Requires {@linkcode canGetDirectly}. */
export function getDirectly<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  scope: RawScope,
  codec: EntryCodec<K, V>,
  inputKey: KeyIn<K>,
  options: CallOptions | undefined,
): Promise<ValueOut<V> | undefined> {
  const { session, session: { routing }, defaults } = scope;
  let key: Uint8Array;
  try {
    key = codec.encodeKeyPooled(inputKey);
    checkCallOptions(options);
    assertKeySize(session.settings, key);
  } catch (error) {
    return Promise.reject(error);
  }
  return runOperation(session, { name: OPERATION_NAME, options, defaults }, async (operation: Operation) => {
    const sender = routing.sender as RegionSender;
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
    return valueOf(response === STALE ? await sendToKey(routing, key, { request, operation }) : response);
  }, (value) => value === undefined ? undefined : codec.decodeValueOf(value, inputKey));
}
