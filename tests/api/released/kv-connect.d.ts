// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Client, KeyInput } from "./client.d.ts";
import type { ListenTlsOptions } from "./internal.d.ts";

export interface KvHandlerOptions {
  readonly accessToken: string | readonly string[];
  readonly prefix?: KeyInput | undefined;
}
export interface KvServer extends AsyncDisposable {
  readonly url: string;
  close(options?: {
    readonly timeoutMs?: number | undefined;
  }): Promise<void>;
}
export interface ServeKvOptions extends KvHandlerOptions {
  readonly host?: string | undefined;
  readonly port?: number | undefined;
  readonly tls?: ListenTlsOptions | undefined;
  readonly sweepEveryMs?: number | undefined;
}
export declare function createKvHandler(
  client: Client,
  options: KvHandlerOptions,
): (request: Request) => Promise<Response>;
export declare function serveKv(client: Client, options: ServeKvOptions): Promise<KvServer>;
