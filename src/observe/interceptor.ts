// SPDX-License-Identifier: Apache-2.0

/** One attempt of a request, as passed to an interceptor. */
export interface InterceptedCall {
  /** Name of the RPC, such as `"RawGet"`. */
  readonly method: string;
  /** 1 for the first attempt of the operation. */
  readonly attempt: number;
  /** The public operation that the attempt belongs to, such as `"raw.get"`. */
  readonly operation: string;
  /** The target store. */
  readonly store?: { readonly id?: bigint | undefined; readonly address: string } | undefined;
  /** The target region. */
  readonly regionId?: bigint | undefined;
  /** The body of the request. Treat it as read-only: it is sent again when the attempt fails. */
  readonly request: unknown;
  /** The operation's abort signal. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Wraps each attempt of each store request. It runs before batching, so its timing includes the batch wait,
 * and its result or error becomes the attempt's. The first interceptor in the list is the outermost. A
 * request shared by several callers, such as for concurrent lock resolution, is intercepted once.
 */
export type Interceptor = (
  call: InterceptedCall,
  next: (call: InterceptedCall) => Promise<unknown>,
) => Promise<unknown>;
