// SPDX-License-Identifier: Apache-2.0

import { systemClock } from "../async/time/clock.ts";
import { throttleMessages } from "../async/time/throttle_messages.ts";
import type { Client } from "../client/client.ts";
import { getInternals } from "../client/internals.ts";
import { DEFAULT_PREFIX } from "../kv/kv.ts";
import { KvStore } from "../kv/store.ts";
import * as schema from "../config/schema.ts";
import type { ListenTlsOptions } from "../server/server.ts";
import { listenWeb } from "../server/web_server.ts";
import { createAuthenticator, createKvHandler, type KvHandlerOptions, MAX_BODY_BYTES } from "./handler.ts";

/** Options of {@linkcode serveKv}. */
export interface ServeKvOptions extends KvHandlerOptions {
  /** The address to listen on. @default {"127.0.0.1"} */
  readonly host?: string | undefined;
  /** The port; 0 picks a free one. @default {4512} */
  readonly port?: number | undefined;
  /** TLS options, to serve HTTPS. */
  readonly tls?: ListenTlsOptions | undefined;
  /** The interval between sweeps of expired entries; 0 disables sweeping. @default {30000} */
  readonly sweepEveryMs?: number | undefined;
}

/** A running KV Connect server. */
export interface KvServer extends AsyncDisposable {
  /** The URL for `Deno.openKv()` on this machine. */
  readonly url: string;
  /**
   * Stops accepting requests and finishes those in flight. Clients retry on another server, or after a restart.
   */
  close(options?: { readonly timeoutMs?: number | undefined }): Promise<void>;
}

/**
 * Serves a KV database to `Deno.openKv("http://…")` and to `@deno/kv`. The server is stateless, so multiple
 * instances can run behind a load balancer. It does not own the client.
 *
 * @example Start and stop a server
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { serveKv } from "@tikv/client/kv-connect";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const server = await serveKv(client, { port: 0, accessToken: "a-long-secret" });
 * const response = await fetch(server.url, {
 *   method: "POST",
 *   headers: { "authorization": "Bearer a-long-secret", "content-type": "application/json" },
 *   body: JSON.stringify({ supportedVersions: [2, 3] }),
 * });
 * assert.equal((await response.json()).version, 3);
 * await server.close();
 * await client.close();
 * ```
 */
export async function serveKv(client: Client, options: ServeKvOptions): Promise<KvServer> {
  const { host, port, tls, sweepEveryMs, ...handlerOptions } = SERVE_SCHEMA.read(
    "the options of the server",
    options,
  );
  const handler = createKvHandler(client, handlerOptions);
  const authenticate = createAuthenticator(handlerOptions.accessToken);
  // Unauthenticated clients can trigger this warning, so it is rate-limited.
  const warn = throttleMessages({ clock: systemClock, intervalMs: 60_000 }, getInternals(client).warn);
  const listener = await listenWeb(handler, {
    host,
    port,
    tls,
    maxBodyBytes: MAX_BODY_BYTES,
    reject: (head) => {
      const rejection = authenticate(head);
      if (rejection?.status === 401) {
        warn("Refused a KV Connect request: its access token is missing or wrong");
      }
      return rejection;
    },
  });
  const { entries } = new KvStore(client, handlerOptions.prefix ?? DEFAULT_PREFIX);
  const sweeper = sweepEveryMs === 0 ? undefined : entries.startSweeper(client, { everyMs: sweepEveryMs });
  const close: KvServer["close"] = async ({ timeoutMs = CLOSE_TIMEOUT_MS } = {}) => {
    await Promise.all([listener.close(timeoutMs), sweeper?.close()]);
  };
  return {
    url: `${tls === undefined ? "http" : "https"}://${listener.address}`,
    close,
    [Symbol.asyncDispose]: () => close(),
  };
}

const CLOSE_TIMEOUT_MS = 10_000;
const SERVE_SCHEMA = schema.object<ServeKvOptions>({
  accessToken: schema.any<ServeKvOptions["accessToken"]>().required(),
  prefix: schema.any(),
  host: schema.any(),
  port: schema.integer(0, 65_535).default(4512),
  tls: schema.any(),
  sweepEveryMs: schema.number(0, 1_000_000_000).default(30_000),
});
