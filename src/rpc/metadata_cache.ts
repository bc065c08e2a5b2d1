// SPDX-License-Identifier: Apache-2.0
// Lets short-lived clients, such as one per request, reuse metadata that an earlier client loaded from PD.
//
// Each client still loads the PD members and its keyspace, and derives the cache key from them. After a PD
// failover, or with another cluster at the same address, the key therefore differs. A client of a disabled
// keyspace fails before it reads the cache. Stale stores and regions are corrected by the usual region error
// handling. Records must hold only plain data, because in Cloudflare Workers promises and I/O objects belong
// to one request.

import { type Clock, Instant } from "../async/time/clock.ts";
import type { Transport } from "./transport.ts";

/** A size-bounded cache of records with a TTL. Callers define and populate the record fields. */
export class MetadataCache {
  readonly #entries = new Map<string, { clock: Clock; createdAt: Instant; record: object }>();

  /**
   * Returns the key's record, creating an empty one if needed. Records contain clock readings, so a record
   * created with another clock is replaced.
   */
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

/** A transport with a metadata cache that is shared by all clients created from the same factory. */
export interface CachingTransport extends Transport {
  readonly metadataCache?: MetadataCache;
  /**
   * Whether a client is likely to close after a few requests. It then sends those without long-lived streams,
   * which take a round trip to close.
   */
  readonly isShortLived?: boolean;
}

/** Shorter than the client's 15-second store refresh interval. */
const TTL_MS = 10_000;
/** A record has one page of regions, typically 50 kB. A cluster needs one, plus one per keyspace and PD address. */
const MAX_RECORDS = 32;
