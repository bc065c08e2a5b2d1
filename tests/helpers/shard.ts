// SPDX-License-Identifier: Apache-2.0
// Splits a long list of tests between processes: `TIKV_SHARD=2/3` registers every third, from the second on.

import { env } from "node:process";

/** Returns a function that is called once per test, and returns whether this process runs that test. */
export function sharding(shard: string = env["TIKV_SHARD"] || "1/1"): () => boolean {
  const [index = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(shard)?.slice(1).map(Number) ?? [];
  if (index < 1 || index > count) throw new RangeError(`Invalid TIKV_SHARD "${shard}": expected e.g. 2/3`);
  let next = 0;
  return () => next++ % count === index - 1;
}
