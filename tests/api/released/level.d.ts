// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Client } from "./client.d.ts";

export interface AbstractLevelPackage {
  readonly AbstractLevel: abstract new (...args: any[]) => object;
  readonly AbstractIterator: abstract new (...args: any[]) => object;
  readonly AbstractKeyIterator: abstract new (...args: any[]) => object;
  readonly AbstractValueIterator: abstract new (...args: any[]) => object;
  readonly AbstractSnapshot: abstract new (...args: any[]) => object;
}
export type LevelClass<P extends AbstractLevelPackage> = new (
  client: Client,
  options?: LevelOptions,
) => InstanceType<P["AbstractLevel"]>;
export interface LevelOptions {
  readonly prefix?: string | undefined;
  readonly keyPrefix?: string | undefined;
  readonly keysBeginWith?: string | undefined;
  readonly keyEncoding?: unknown;
  readonly valueEncoding?: unknown;
}
export declare function defineLevel<P extends AbstractLevelPackage>(abstractLevel: P): LevelClass<P>;
