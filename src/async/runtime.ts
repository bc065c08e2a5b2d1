// SPDX-License-Identifier: Apache-2.0
// Feature detection for Node, Deno, Bun and Cloudflare Workers.

/** Returns a built-in module without importing it; undefined if the runtime lacks it. */
export function loadBuiltin<T>(name: string): Partial<T> | undefined {
  const runtime = globalThis as {
    readonly process?: { getBuiltinModule?(name: string): Partial<T> | undefined };
  };
  return runtime.process?.getBuiltinModule?.(name);
}

// In Cloudflare Workers, sockets and timers belong to the request that created them and stop when it ends. An
// RPC made from another request could be sent and never receive its response. A Durable Object counts as a
// single request scope.

const { WebSocketPair } = globalThis as { readonly WebSocketPair?: new () => { 0: { readyState: number } } };

/** Whether the runtime confines I/O to the request that started it. */
export const IS_WORKERD: boolean = WebSocketPair !== undefined;

/**
 * Returns a function that checks whether it is called in the current Worker request; undefined in other
 * runtimes.
 */
export function captureRequestScope(): (() => boolean) | undefined {
  if (WebSocketPair === undefined) return undefined;
  // Workers have no API that identifies the current request, but an I/O object throws when another request
  // uses it.
  const probe = new WebSocketPair()[0];
  return () => {
    try {
      return probe.readyState >= 0;
    } catch {
      return false;
    }
  };
}

/** Keeps the process alive, without a timer or a socket, until the returned function is called. */
export function keepProcessAlive(): () => void {
  if (IS_WORKERD || typeof MessageChannel === "undefined") return () => {};
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {};
  return () => {
    port1.close();
    port2.close();
  };
}

/**
 * Whether the value is a thenable. `instanceof Promise` misses promises from other realms and libraries, and
 * also native ones once a library has replaced the global `Promise`.
 */
export function isPromise(value: unknown): value is Promise<unknown> {
  return typeof (value as { readonly then?: unknown } | null | undefined)?.then === "function";
}

/**
 * Returns the runtime's default for a memory limit, converted from MiB to bytes. Cloudflare Workers need a
 * lower limit, because all requests of an isolate share 128 MB.
 */
export function defaultMemoryLimit(
  { standardMib, workersMib }: { readonly standardMib: number; readonly workersMib: number },
): number {
  return (IS_WORKERD ? workersMib : standardMib) * 1024 * 1024;
}
