// SPDX-License-Identifier: Apache-2.0
// Lets short-lived clients, such as one per request, reuse what an earlier client loaded from PD.
//
// Each client still loads the PD members and its keyspace, and the key is made of the results. So a PD failover or
// another cluster at the same address selects a new record, and a disabled keyspace never reaches one. Stale stores
// and regions are corrected like those of a long-lived client. Records must hold plain data only: in Cloudflare
// Workers, promises and I/O objects belong to one request.

import { type Clock, Instant } from "../async/time/clock.ts";
import type { Transport } from "./transport.ts";

/** A bounded set of records that expire. The layers above define and fill their fields. */
export class MetadataCache {
  readonly #entries = new Map<string, { clock: Clock; createdAt: Instant; record: object }>();

  /** Returns the key's record, which is empty if it is new. Records contain times, so a clock has its own. */
  get<T extends object>(key: string, clock: Clock): Partial<T> {
    const entries = this.#entries;
    let entry = entries.get(key);
    if (entry?.clock !== clock || entry.createdAt.ageMs >= TTL_MS) {
      entries.delete(key);
      const [oldest = ""] = entries.keys();
      if (entries.size >= MAX_RECORDS) entries.delete(oldest);
      entries.set(key, entry = { clock, createdAt: new Instant(clock), record: {} });
    }
    return entry.record;
  }

  clear(): void {
    this.#entries.clear();
  }
}

/** A transport whose factory keeps a cache for all of its clients. */
export interface CachingTransport extends Transport {
  readonly metadataCache?: MetadataCache;
}

/** Below the 15 seconds after which a client refreshes its stores. */
const TTL_MS = 10_000;
/** A record has one page of regions, typically 50 kB. A cluster needs one record, plus one per keyspace. */
const MAX_RECORDS = 32;
