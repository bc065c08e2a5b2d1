// SPDX-License-Identifier: Apache-2.0
// Internal client APIs for the expiry, KV and adapter modules.

import { type Environment, systemEnvironment } from "../async/time/clock.ts";
import { admittedSession } from "../observe/lifecycle.ts";
import type { FeedOpener } from "../changes/reader.ts";
import { Transactions } from "../txn/transactions.ts";
import type { WriteQueueClient } from "../txn/write_queue.ts";
import { physicalMsOf } from "../types.ts";
import type { CoreLayers } from "./core_layers.ts";

export interface ClientInternals {
  readonly environment: Environment;
  /**
   * Runs transactions during a graceful `close()`, to flush writes that were queued before the close began.
   */
  readonly draining?: WriteQueueClient | undefined;
  /** The change feed of transactional data, for readers that can fall back to polling. */
  readonly feeds?: (() => Promise<FeedOpener>) | undefined;
  /** Aborted when the client has closed, with a `closed` error as the reason. */
  readonly closing?: AbortSignal | undefined;
  /** Reports a background failure to the client's `logger` and `observe`. Never throws. */
  warn(message: string, cause?: unknown): void;
  /**
   * Estimates PD's current time from the last timestamp received, without a request; undefined if none was
   * received yet.
   */
  clusterTimeMs(): number | undefined;
  /** Throws in a Worker request other than the one that created the client. */
  assertInScope?(): void;
}

/** A global symbol, because after a hot reload the client may come from another copy of this module. */
export const INTERNALS: unique symbol = Symbol.for("@tikv/client/internals");

export function createInternals(layers: CoreLayers, feeds: ClientInternals["feeds"]): ClientInternals {
  const { environment, observe } = layers.settings;
  return {
    environment,
    feeds,
    closing: layers.closing,
    draining: {
      transaction: async (body, options) => {
        const txn = layers.txn();
        return await new Transactions({ ...txn, session: admittedSession(txn.session) }, {}).run(
          body,
          options,
        );
      },
    },
    warn: (message, cause) => void observe({ type: "warning", message, cause }),
    assertInScope: () => layers.running.assertInScope(),
    clusterTimeMs: () => {
      const { last } = layers.txn().clock;
      return last && physicalMsOf(last.ts) + environment.clock.now() - last.at;
    },
  };
}

/**
 * Returns the internals of a client. A user-defined wrapper has none, so it gets the system clock and no
 * logger.
 */
export function getInternals(client: object): ClientInternals {
  return (client as { readonly [INTERNALS]?: ClientInternals })[INTERNALS] ?? FALLBACK_INTERNALS;
}

const FALLBACK_INTERNALS: ClientInternals = {
  environment: systemEnvironment,
  warn: () => {},
  clusterTimeMs: () => systemEnvironment.clock.wallNow(),
};
