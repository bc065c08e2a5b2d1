// SPDX-License-Identifier: Apache-2.0
// A static region list and a scripted sender, for testing request routing without a cluster.

import { Deadline } from "../../src/async/time/deadline.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import { contains, containsByEnd, intersect, type KeyRange } from "../../src/bytes/key_range.ts";
import { utf8Decode, utf8Encode } from "../../src/bytes/utf8.ts";
import type { RequestSender, Routing } from "../../src/plan/dispatch.ts";
import type { RegionSource } from "../../src/plan/shard.ts";
import { Region } from "../../src/region/cache/region.ts";
import { type RegionRequest, STALE } from "../../src/region/send.ts";
import type { Descriptor } from "../../src/rpc/commands/descriptor.ts";
import { ManualClock } from "../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";

export interface SentRequest {
  readonly region: Region;
  readonly method: string;
  readonly body: unknown;
  readonly operation: Operation;
}

/** Returns the response to a request, or `STALE` if the region has changed. */
export type Responder = (request: SentRequest) => unknown;

export class FakeRegions implements RegionSource, RequestSender {
  readonly sent: SentRequest[] = [];
  #regions: Region[] = [];
  #nextId = 1n;
  #respond: Responder;
  /** Maximum number of regions that `locateRange()` returns. */
  maxRegionsPerLookup = Infinity;
  inFlight = 0;
  maxInFlight = 0;

  constructor(splitKeys: readonly string[], respond: Responder) {
    this.#respond = respond;
    this.splitAt(splitKeys);
  }

  /** Replaces all regions with new ones split at these keys. */
  splitAt(splitKeys: readonly string[]): void {
    const starts = ["", ...splitKeys];
    this.#regions = starts.map((start, index) => this.#region(start, starts[index + 1] ?? ""));
  }

  get routing(): Routing {
    return { regions: this, sender: this, concurrency: 4 };
  }

  /** The region range of each sent request, such as `"b-d"`. */
  get targets(): string[] {
    return this.sent.map(({ region }) => `${utf8Decode(region.start)}-${utf8Decode(region.end)}`);
  }

  peek(): undefined {
    return undefined;
  }

  peekByEnd(): undefined {
    return undefined;
  }

  loadPage(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  locate(key: Uint8Array): Promise<Region> {
    return Promise.resolve(this.#find((region) => contains(region, key)));
  }

  locateByEnd(key: Uint8Array): Promise<Region> {
    return Promise.resolve(this.#find((region) => containsByEnd(region, key)));
  }

  locateRange(
    range: KeyRange,
    _operation: Operation,
    { limit }: { readonly limit: number },
  ): Promise<Region[]> {
    const found = this.#regions.filter((region) => intersect(region, range) !== undefined);
    return Promise.resolve(found.slice(0, Math.min(limit, this.maxRegionsPerLookup)));
  }

  groupKeys(keys: readonly Uint8Array[]): Promise<{ region: Region; indexes: number[] }[]> {
    const groups = this.#regions.map((region) => ({
      region,
      indexes: keys.flatMap((key, index) => contains(region, key) ? [index] : []),
    }));
    return Promise.resolve(groups.filter(({ indexes }) => indexes.length > 0));
  }

  request<I, O>(command: Descriptor<I, O>, body: I): RegionRequest<I, O> {
    return { command, body } as RegionRequest<I, O>;
  }

  async send<I, O>(
    region: Region,
    request: RegionRequest<I, O>,
    operation: Operation,
  ): Promise<O | typeof STALE> {
    const sent = { region, method: request.command.name, body: request.body, operation };
    this.sent.push(sent);
    operation.attempts++;
    this.inFlight++;
    this.maxInFlight = Math.max(this.maxInFlight, this.inFlight);
    try {
      return await this.#respond(sent) as O | typeof STALE;
    } finally {
      this.inFlight--;
    }
  }

  #find(matches: (region: Region) => boolean): Region {
    const region = this.#regions.find(matches);
    if (region === undefined) throw new Error("the regions have a gap");
    return region;
  }

  #region(start: string, end: string): Region {
    const id = this.#nextId++;
    return new Region({
      meta: {
        id,
        confVer: 1n,
        version: 1n,
        start: utf8Encode(start),
        end: utf8Encode(end),
        peers: [],
        downPeers: [],
        pendingPeers: [],
      },
      peers: [],
      leaderIndex: 0,
    });
  }
}

/** Creates an operation on a manual clock. */
export function operationOn(
  clock: ManualClock = new ManualClock(),
  options: { readonly timeoutMs?: number; readonly signal?: AbortSignal } = {},
): Operation {
  return new Operation("test", {
    deadline: Deadline.after(clock, options.timeoutMs ?? 10_000, options.signal),
    environment: { clock, random: new SeededRandom(1) },
  });
}

/** Rejects when the operation times out or is aborted, like a request that gets no response. */
export function untilAborted(operation: Operation): Promise<never> {
  return new Promise((_, reject) => {
    operation.deadline.onExpired("wait", reject);
  });
}
