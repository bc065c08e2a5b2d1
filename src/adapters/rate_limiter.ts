// SPDX-License-Identifier: Apache-2.0

/**
 * A TiKV store for rate-limiter-flexible: distributed rate limits with transactional counters.
 * {@linkcode defineRateLimiter} subclasses the base limiter from the module that you pass in.
 *
 * @example Limit logins to five per minute
 * ```ts ignore
 * import * as limiters from "rate-limiter-flexible";
 * import { connect } from "@tikv/client";
 * import { defineRateLimiter } from "@tikv/client/rate-limiter";
 *
 * const client = await connect("http://127.0.0.1:2379", { dataMode: "txn" });
 * const RateLimiterTikv = defineRateLimiter(limiters);
 * const logins = new RateLimiterTikv({ storeClient: client, points: 5, duration: 60 });
 * await logins.consume("ada"); // rejects when there are none left
 * ```
 *
 * @module
 */

import type { Client } from "../client/client.ts";
import type { ExpiringValue } from "../expiry/layout.ts";
import { checkNumber } from "../config/checks.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import { EntryStore } from "./entry_store.ts";
import { type MarkedValue, markedValueCodec } from "./marked_value.ts";

/**
 * The exports of `rate-limiter-flexible` that {@linkcode defineRateLimiter} uses; pass its module namespace.
 */
export interface RateLimiterPackage {
  /**
   * The base class. The package declares it but does not export it at runtime, in which case it is taken from
   * the prototype of `RateLimiterRedis`.
   */
  // deno-lint-ignore no-explicit-any
  readonly RateLimiterStoreAbstract: abstract new (...args: any[]) => { readonly points: number };
  // deno-lint-ignore no-explicit-any
  readonly RateLimiterRes: new (...args: any[]) => object;
  /** A built-in limiter, used to find the base class. */
  readonly RateLimiterRedis?: object | undefined;
}

/** Constructor options of the rate limiter. Other options are passed through to rate-limiter-flexible. */
export interface RateLimiterTikvOptions {
  /** The client. Closing the limiter leaves it open. */
  readonly storeClient: Client;
  /** The key prefix in TiKV. @default {"limit/"} */
  readonly storePrefix?: string | undefined;
  /**
   * The key prefix if `storePrefix` is unset. Earlier releases ignored this option, so a key that has no
   * counter under this prefix falls back to its legacy counter under `limit/`.
   */
  readonly prefix?: string | undefined;
  /**
   * The mean interval between sweeps of expired counters, in milliseconds. 0 disables the sweeper. @default
   * {30000}
   */
  readonly sweepEveryMs?: number | undefined;
  readonly [option: string]: unknown;
}

/** The class that {@linkcode defineRateLimiter} returns. */
export type RateLimiterClass<P extends RateLimiterPackage> = new (
  options: RateLimiterTikvOptions,
) => InstanceType<P["RateLimiterStoreAbstract"]> & {
  /** Stops background work and waits for queued writes. The client stays open. */
  close(): Promise<void>;
};

type Counter = ExpiringValue<MarkedValue<number>>;

interface CounterState {
  readonly points: number;
  /** The remaining TTL in milliseconds; -1 without expiry. */
  readonly remainingMs: number;
  readonly isFirstInWindow: boolean;
}

/** Creates the limiter class. */
export function defineRateLimiter<P extends RateLimiterPackage>(
  limiterPackage: P,
): RateLimiterClass<P> {
  const { RateLimiterRes } = limiterPackage;
  const RateLimiterStoreAbstract = findBaseClass(limiterPackage);
  class RateLimiterTikv extends RateLimiterStoreAbstract {
    readonly #counters: EntryStore<MarkedValue<number>>;
    /** The counters that earlier releases stored under the default prefix because they ignored `prefix`. */
    readonly #legacyCounters: EntryStore<MarkedValue<number>> | undefined;

    constructor(options: RateLimiterTikvOptions) {
      const { storeClient, storePrefix, prefix, sweepEveryMs, ...baseOptions } = options;
      super(baseOptions);
      this.#counters = new EntryStore(storeClient, {
        prefix: storePrefix ?? (prefix || DEFAULT_PREFIX),
        sweepEveryMs,
      }, markedValueCodec<number>());
      this.#legacyCounters = storePrefix === undefined && this.#counters.prefix !== DEFAULT_PREFIX
        ? new EntryStore(storeClient, { prefix: DEFAULT_PREFIX, sweepEveryMs }, markedValueCodec<number>())
        : undefined;
    }

    _getRateLimiterRes(
      _key: string,
      _changedPoints: number,
      { points, remainingMs, isFirstInWindow }: CounterState,
    ): object {
      return new RateLimiterRes(Math.max(this.points - points, 0), remainingMs, points, isFirstInWindow);
    }

    // With an empty `keyPrefix`, the package passes numeric keys unconverted.
    async _get(id: string | number): Promise<CounterState | null> {
      const key = String(id);
      const counters = await this.#counters.snapshot([key]);
      const counter = await counters.getEntry(key) ?? legacyOnly(await this.#legacyCounters?.getEntry(key));
      if (counter === undefined) return null;
      return {
        points: counter.value.value,
        remainingMs: remainingMsOf(counter.expiresAtMs, counters.nowMs),
        isFirstInWindow: false,
      };
    }

    async _delete(id: string | number): Promise<boolean> {
      const key = String(id);
      return await this.#counters.write([key], async (txn) => {
        if (await this.#read(txn, key) === undefined) return false;
        this.#counters.in(txn).delete(key);
        await this.#deleteLegacy(txn, key);
        return true;
      });
    }

    async _upsert(
      id: string | number,
      points: number,
      durationMs: number,
      forceExpire = false,
    ): Promise<CounterState> {
      const key = String(id);
      // A counter that became NaN or a string would never reach its limit.
      const increment = checkNumber("points", Number(points), { min: -Infinity, max: Infinity });
      return await this.#counters.write([key], async (txn) => {
        const counters = this.#counters.in(txn);
        const previous = forceExpire ? undefined : await this.#read(txn, key);
        const expiresAtMs = previous?.expiresAtMs ??
          (durationMs > 0 ? counters.nowMs + durationMs : Infinity);
        const sum = (previous?.value.value ?? 0) + increment;
        // A counter created by an earlier release stays legacy, because limiters with a `prefix` may still
        // fall back to it.
        const counter = { value: sum, isLegacy: previous?.value.isLegacy ?? false };
        if (forceExpire) {
          counters.put(key, counter, { expiresAtMs });
          await this.#deleteLegacy(txn, key);
        } else await counters.replace(key, counter, { expiresAtMs });
        return {
          points: sum,
          remainingMs: remainingMsOf(expiresAtMs, counters.nowMs),
          isFirstInWindow: previous === undefined,
        };
      });
    }

    async close(): Promise<void> {
      await this.#counters.close();
      await this.#legacyCounters?.close();
    }

    async #read(txn: Transaction, key: string): Promise<Counter | undefined> {
      return await this.#counters.in(txn).getEntry(key) ??
        legacyOnly(await this.#legacyCounters?.in(txn).getEntry(key));
    }

    async #deleteLegacy(txn: Transaction, key: string): Promise<void> {
      const legacyCounters = this.#legacyCounters?.in(txn);
      if (legacyOnly(await legacyCounters?.getEntry(key)) !== undefined) legacyCounters?.delete(key);
    }
  }

  return RateLimiterTikv as unknown as RateLimiterClass<P>;
}

function findBaseClass(
  { RateLimiterStoreAbstract, RateLimiterRedis }: Partial<RateLimiterPackage>,
): RateLimiterPackage["RateLimiterStoreAbstract"] {
  if (RateLimiterStoreAbstract !== undefined) return RateLimiterStoreAbstract;
  if (RateLimiterRedis !== undefined) return Object.getPrototypeOf(RateLimiterRedis);
  throw new TypeError(
    'Cannot define the limiter: expected the exports of the package "rate-limiter-flexible"',
  );
}

function legacyOnly(counter: Counter | undefined): Counter | undefined {
  return counter?.value.isLegacy === true ? counter : undefined;
}

function remainingMsOf(expiresAtMs: number, nowMs: number): number {
  return expiresAtMs === Infinity ? -1 : Math.max(Math.ceil(expiresAtMs - nowMs), 0);
}

const DEFAULT_PREFIX = "limit/";
