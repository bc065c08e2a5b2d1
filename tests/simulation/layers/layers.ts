// SPDX-License-Identifier: Apache-2.0

import type { WorkloadClass } from "./workload.ts";

/** Loads the workload of each layer. They are loaded on demand, because most scenarios have none. */
export const LAYERS: Readonly<Record<string, () => Promise<WorkloadClass>>> = {
  "transactions": async () => (await import("./transactions.ts")).TransactionsWorkload,
  "kv": async () => (await import("./kv.ts")).KvWorkload,
  "collection": async () => (await import("./collection.ts")).CollectionWorkload,
  "expiry": async () => (await import("./expiry.ts")).ExpiryWorkload,
  "log": async () => (await import("./log.ts")).LogWorkload,
  "adapters": async () => (await import("./adapters.ts")).AdaptersWorkload,
  "lease": async () => (await import("./recipes.ts")).LeaseWorkload,
  "job-queue": async () => (await import("./recipes.ts")).JobQueueWorkload,
  "counter": async () => (await import("./recipes.ts")).CounterWorkload,
  "large-values": async () => (await import("./recipes.ts")).FilesWorkload,
  "log-consumer": async () => (await import("./recipes.ts")).LogConsumerWorkload,
  "tenants": async () => (await import("./tenants.ts")).TenantsWorkload,
  "cache": async () => (await import("./cache.ts")).CacheWorkload,
  "rate-limiter": async () => (await import("./raw_recipes.ts")).RateLimiterWorkload,
  "sessions": async () => (await import("./raw_recipes.ts")).SessionsWorkload,
};
