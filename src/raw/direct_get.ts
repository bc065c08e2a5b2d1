// SPDX-License-Identifier: Apache-2.0
// A fast path for `raw.get()`, which adds one promise reaction to `runOperation()`. The general path adds three
// layers (`TypedReader.get`, `getValue` and `RegionSender.send`), which costs more CPU under load. Both paths must
// behave the same.

import type { Operation } from "../async/operation/operation.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { EntryCodec, KeyIn, ValueOut } from "../codec/coding.ts";
import { checkCallOptions } from "../config/checks.ts";
import { noopObserver } from "../observe/events.ts";
import { type Routing, sendToKey, type Session } from "../plan/dispatch.ts";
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
  const { session, defaults } = scope;
  let key: Uint8Array;
  try {
    key = codec.encodeKeyPooled(inputKey);
    checkCallOptions(options);
    assertKeySize(session.settings, key);
  } catch (error) {
    return Promise.reject(error);
  }
  return runOperation(
    session,
    { name: OPERATION_NAME, options, defaults },
    (operation) => sendGet(scope, key, operation),
    (value) => value === undefined ? undefined : codec.decodeValueOf(value, inputKey),
  );
}

function sendGet(scope: RawScope, key: Uint8Array, operation: Operation): Promise<Uint8Array | undefined> {
  const { routing } = scope.session;
  const sender = routing.sender as RegionSender;
  const request = createGetRequest(scope, key);
  const region = routing.regions.peek(key);
  const pending = region && sender.sendToLeader(region, request, operation, operation.deadline.startedAt);
  if (region === undefined || pending === undefined) {
    return sendToKey(routing, key, { request, operation }).then(valueOf);
  }
  return pending.then(
    (response) => {
      const attempt = { region, request, operation };
      const accepted = sender.accept(attempt, response);
      if (accepted !== undefined) return valueOf(accepted);
      return finishGet(sender.retry(attempt, { response }), { routing, key, request, operation });
    },
    (error) =>
      finishGet(sender.retry({ region, request, operation }, { error }), {
        routing,
        key,
        request,
        operation,
      }),
  );
}

/** Continues after a first attempt that failed or was not accepted. */
async function finishGet(
  retry: Promise<RawGetResponse | Stale>,
  { routing, key, request, operation }: {
    readonly routing: Routing;
    readonly key: Uint8Array;
    readonly request: ReturnType<typeof createGetRequest>;
    readonly operation: Operation;
  },
): Promise<Uint8Array | undefined> {
  const response = await retry;
  return valueOf(response === STALE ? await sendToKey(routing, key, { request, operation }) : response);
}
