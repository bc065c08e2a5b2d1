// SPDX-License-Identifier: Apache-2.0

import type { Transport as ConnectTransport } from "@connectrpc/connect";
import { generatedMethod } from "../../gen/lazy.ts";

/**
 * Wraps a user's Connect transport. The client calls with compact descriptors, but an interceptor may compare a
 * method with one of `@tikv/client/proto`, so the transport receives that one.
 */
export function withGeneratedMethods(transport: ConnectTransport): ConnectTransport {
  return {
    unary: (method, ...rest) => transport.unary(generatedMethod(method), ...rest),
    stream: (method, ...rest) => transport.stream(generatedMethod(method), ...rest),
  };
}
