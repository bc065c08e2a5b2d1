// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Environment, Observer, Transport } from "./client.d.ts";
import type { DialWatcher, ResolveEndpoint, TransportTlsOptions } from "./internal.d.ts";
export { Transport } from "./client.d.ts";

export interface Http2TransportOptions {
  readonly environment?: Environment | undefined;
  readonly observer?: Observer | undefined;
  readonly tls?: TransportTlsOptions | undefined;
  readonly resolve?: ResolveEndpoint | undefined;
  readonly connectTimeoutMs?: number | undefined;
  readonly pingIntervalMs?: number | undefined;
  readonly pingTimeoutMs?: number | undefined;
  readonly idleCloseMs?: number | undefined;
  readonly windowBytes?: number | undefined;
  readonly maxWaitingCalls?: number | undefined;
  readonly maxMessageBytes?: number | undefined;
  readonly sendBufferBytes?: number | undefined;
  readonly compression?: "none" | "gzip" | undefined;
  readonly userAgent?: string | undefined;
  readonly watchDial?: DialWatcher | undefined;
}
export declare function createConnectNodeTransport(options?: Http2TransportOptions): Promise<Transport>;
