// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Client } from "./client.d.ts";

export type RateLimiterClass<P extends RateLimiterPackage> = new (
  options: RateLimiterTikvOptions,
) => InstanceType<P["RateLimiterStoreAbstract"]> & {
  close(): Promise<void>;
};
export interface RateLimiterPackage {
  readonly RateLimiterStoreAbstract: abstract new (...args: any[]) => {
    readonly points: number;
  };
  readonly RateLimiterRes: new (...args: any[]) => object;
  readonly RateLimiterRedis?: object | undefined;
}
export interface RateLimiterTikvOptions {
  readonly storeClient: Client;
  readonly storePrefix?: string | undefined;
  readonly prefix?: string | undefined;
  readonly sweepEveryMs?: number | undefined;
  readonly [option: string]: unknown;
}
export declare function defineRateLimiter<P extends RateLimiterPackage>(
  limiterPackage: P,
): RateLimiterClass<P>;
