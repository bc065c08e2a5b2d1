// SPDX-License-Identifier: Apache-2.0
// In Cloudflare Workers, sockets and timers belong to the request that created them and stop when it ends. A call
// from another request could be sent and then never see its response. A Durable Object is one such scope.

const { WebSocketPair } = globalThis as { readonly WebSocketPair?: new () => { 0: { readyState: number } } };

/** Whether the runtime confines I/O to the request that started it. */
export const HAS_REQUEST_SCOPES: boolean = WebSocketPair !== undefined;

/** Returns a test for "still in the request that called this function"; undefined in other runtimes. */
export function requestScope(): (() => boolean) | undefined {
  if (WebSocketPair === undefined) return undefined;
  // There is no API for the current request, but any use of an I/O object throws outside its own.
  const probe = new WebSocketPair()[0];
  return () => {
    try {
      return probe.readyState >= 0;
    } catch {
      return false;
    }
  };
}
