// SPDX-License-Identifier: Apache-2.0
// Draws a scene from a seed: a cluster, its clients, their loads and a disturbance. Times are in milliseconds
// from the start of the scene.

import { SeededRandom } from "../../src/testing/seeded_random.ts";

/** Calls with two keys, on neighboring stores if there are several. */
export const SPANNING_WORKLOADS = {
  "batch get": { requests: 2, roundTrips: 1, isTransaction: false },
  "batch put": { requests: 2, roundTrips: 1, isTransaction: false },
  "two stores": { requests: 4, roundTrips: 1, isTransaction: true },
  "two phases": { requests: 4, roundTrips: 2, isTransaction: true },
  "serializable": { requests: 4, roundTrips: 4, isTransaction: true },
} as const;

/** The store requests of one call, and how many of them follow each other before it returns. */
export const WORKLOADS = {
  ...SPANNING_WORKLOADS,
  "raw get": { requests: 1, roundTrips: 1, isTransaction: false },
  "raw put": { requests: 1, roundTrips: 1, isTransaction: false },
  "raw scan": { requests: 1, roundTrips: 1, isTransaction: false },
  "read": { requests: 1, roundTrips: 1, isTransaction: true },
  "write": { requests: 1, roundTrips: 1, isTransaction: true },
  "optimistic": { requests: 2, roundTrips: 2, isTransaction: true },
  "pessimistic": { requests: 3, roundTrips: 3, isTransaction: true },
  "long": { requests: 6, roundTrips: 6, isTransaction: true },
  "two regions": { requests: 5, roundTrips: 2, isTransaction: true },
  /** Locks a key that all such calls share. */
  "hot key": { requests: 2, roundTrips: 2, isTransaction: true },
} as const;

export type Workload = keyof typeof WORKLOADS;

/** A stream of calls. A burst is an open loop with a very short duration. */
export interface Load {
  /** `main` is what the scene is about. The others show how the client behaves before, beside and after it. */
  readonly role: "before" | "main" | "beside" | "after" | "later";
  readonly client: number;
  readonly workload: Workload;
  readonly timeoutMs: number;
  readonly priority?: "low" | "high" | undefined;
  /** The index of the one region that its calls go to. By default, they rotate over all. */
  readonly region?: number;
  /** The reads of a `long` transaction, if not five. */
  readonly reads?: number;
  readonly valueBytes: number;
  /** How long a transaction's callback waits for something else. */
  readonly callbackMs: number;
  readonly from: number;
  readonly to: number;
  /** Calls per second in an open loop, or the callers of a closed loop. */
  readonly pace: { readonly rate: number } | { readonly callers: number };
}

export const DISTURBANCES = [
  "latency step",
  "slow writes",
  "slow region",
  "slow scans",
  "slow store",
  "slow PD",
  "stalled PD",
  "frozen store",
  "election",
  "blocked event loop",
] as const;

export interface Disturbance {
  /** `drawScene()` draws only those of `DISTURBANCES`. */
  readonly kind:
    | typeof DISTURBANCES[number]
    | "split"
    | "repeated splits"
    | "leader transfer"
    | "split and transfer";
  readonly from: number;
  readonly to: number;
  /** The delay that it adds, if it has one. */
  readonly delayMs: number;
  /** How many times slower a slow store is. */
  readonly slowdown: number;
  /** If set, the delay or the slowdown changes at this interval, to a random part of its full size. */
  readonly changesEveryMs?: number | undefined;
  /** The parts that it has in turn, instead of random ones. */
  readonly strengths?: readonly number[];
  /** The least of the random parts. */
  readonly minStrength?: number;
  /** How long a disturbance that changes takes to reach its full size. */
  readonly rampMs?: number;
  /** Whether a latency step delays only the responses of the stores, as the benchmark's proxy does. */
  readonly isOnlyAfterStores?: boolean;
}

export interface Scene {
  readonly seed: number;
  /**
   * - `free`: anything.
   * - `overload`: identical clients offer 1.5 to 10 times the capacity.
   * - `priority`: a `"low"` job overloads the stores beside a few `"high"` transactions.
   * - `job`: a finite job that the stores can finish well within its timeout.
   * - `frozen`: one store of several freezes while the others have room.
   */
  readonly theme: "free" | "overload" | "priority" | "job" | "frozen";
  readonly roundTripMs: number;
  /** The largest random addition to a message's latency, as a fraction of it. */
  readonly jitter: number;
  /** The share of a request's service time that is exponentially distributed. The rest is constant. */
  readonly variability: number;
  /** Whether the calls of an open loop arrive as a Poisson process, or at equal intervals. */
  readonly hasRandomArrivals: boolean;
  /** Each store leads two regions, and calls rotate over the regions. Undefined is unlimited. */
  readonly stores: readonly ({ readonly serviceMs: number; readonly concurrency: number } | undefined)[];
  /**
   * The writes of data that each store serves per second, in a queue that its other requests bypass. That queue is a
   * fault of the playground, so a disturbance removes it.
   */
  readonly writeCapacity?: number;
  /** Whether each client has admission control. The last is new: it connects for the `later` loads. */
  readonly clients: readonly boolean[];
  readonly loads: readonly Load[];
  readonly disturbance: Disturbance | undefined;
  /** The period of the main loads. */
  readonly from: number;
  readonly to: number;
  /** The main loads as a multiple of the capacity. */
  readonly offered: number;
  /** Requests per second of all stores together. Stores without a capacity have a nominal one. */
  readonly capacity: number;
}

/** @param scale multiplies the number of calls in the scene */
export function drawScene(seed: number, scale = 1): Scene {
  const draw = new Draw(seed);
  const theme = draw.pick(THEMES);
  const isFree = theme === "free";
  const workloads = Array.from({ length: draw.chance(0.35) ? 2 : 1 }, () => {
    return draw.pick(
      PLAIN_WORKLOADS.filter((name) =>
        (theme !== "priority" || WORKLOADS[name].isTransaction) &&
        (seed >= FIRST_SPANNING_SEED || !(name in SPANNING_WORKLOADS))
      ),
    );
  });
  const roundTrips = Math.max(...workloads.map((name) => WORKLOADS[name].roundTrips));
  const timeoutMs = draw.chance(0.2) ? 20_000 : draw.log(300, draw.chance(0.7) ? 5_000 : 300_000);
  // A transaction also needs PD. Only a free scene may have too little time for the round trips themselves.
  const tripBudgetMs = Math.min(timeoutMs / (roundTrips + 2), ATTEMPT_TIMEOUT_MS);
  const roundTripMs = draw.log(0.2, Math.min(400, tripBudgetMs * (isFree ? 1.5 : 0.4)));
  const from = draw.chance(0.25) ? 0 : draw.between(1_000, 3_000);
  const duration = theme === "job"
    ? draw.log(1, Math.min(timeoutMs, 20_000))
    : Math.min(Math.max(timeoutMs * draw.between(3, 8), 3_000), 45_000);
  const to = from + duration;
  const offered = drawOffered(draw, theme, timeoutMs / duration);
  const requests = scale * draw.log(1_500, 5_000);
  const storeCount = draw.int(theme === "frozen" ? 2 : 1, draw.chance(0.5) && theme !== "frozen" ? 1 : 5);
  const capacity = Math.max(
    requests / offered / (duration / 1_000),
    // A store can serve a few requests within a call's budget, and a light load leaves it room.
    storeCount * 24_000 / tripBudgetMs,
    theme === "priority" ? 200 : 0,
  );
  const hasEqualStores = !isFree || draw.chance(0.5);
  const isUnlimited = (isFree || theme === "frozen") && draw.chance(0.3);
  const serviceMs = draw.log(1, tripBudgetMs / 8);
  const stores = Array.from({ length: storeCount }, () => {
    if (isUnlimited || (!hasEqualStores && draw.chance(0.2))) return undefined;
    const rate = capacity / storeCount * (hasEqualStores ? 1 : draw.log(0.5, 3));
    const concurrency = Math.max(1, Math.round(rate * serviceMs / 1_000));
    return { serviceMs: concurrency * 1_000 / rate, concurrency };
  });
  // Each client of an overloaded store needs room for one request within the budget.
  const maxClients = Math.min(16, isFree ? 16 : capacity / storeCount * tripBudgetMs / 12_000);
  const clientCount = theme === "priority" || draw.chance(0.4) ? 1 : Math.round(draw.log(1.5, maxClients));
  const hasNeighbors = isFree && clientCount > 1 && draw.chance(0.6);
  const clients = Array.from({ length: clientCount }, (_, index) => {
    return index === 0 || !hasNeighbors || (index > 1 && draw.chance(0.5));
  });

  const common = {
    timeoutMs,
    valueBytes: draw.chance(0.15) ? Math.round(draw.log(1_000, 100_000 / scale)) : 20,
    callbackMs: isFree && draw.chance(0.15) ? draw.log(10, Math.min(timeoutMs / 2, 6_000)) : 0,
  };
  const rateOf = (workload: Workload, share: number): number =>
    share * capacity / WORKLOADS[workload].requests;
  const loads: Load[] = [];
  const weights = clients.map(() => isFree && draw.chance(0.5) ? draw.log(0.03, 1) : 1);
  const totalWeight = weights.reduce((sum, weight) => sum + weight) * workloads.length;
  const hasMixedTimeouts = isFree && draw.chance(0.35);
  const isStaggered = theme === "overload" && draw.chance(0.3);
  const usualShape = draw.pick(isFree ? SHAPES : theme === "overload" ? SUSTAINED_SHAPES : ["open"]);
  // At this latency a closed loop has as many callers as the open loop would have calls in flight.
  const closedLatencyMs = isFree ? draw.log(roundTripMs + serviceMs, timeoutMs) : timeoutMs / 4;
  for (const [client, weight] of weights.entries()) {
    for (const workload of workloads) {
      const shape = isFree && draw.chance(0.3) ? draw.pick(SHAPES) : usualShape;
      const rate = rateOf(workload, offered * weight / totalWeight);
      const load = {
        ...common,
        role: "main",
        client,
        workload,
        timeoutMs: hasMixedTimeouts && draw.chance(0.5) ? draw.log(300, 120_000) : timeoutMs,
        priority: theme === "priority" ? "low" : undefined,
        from: from + (isStaggered ? duration / 4 * client / clientCount : 0),
        to,
      } as const;
      if (shape === "open") loads.push({ ...load, pace: { rate } });
      else if (shape === "closed") {
        // Without a capacity, nothing else bounds the calls of a closed loop.
        const latencyMs = stores.includes(undefined) ? roundTripMs * roundTrips : closedLatencyMs;
        const callers = Math.min(Math.ceil(rate * latencyMs / 1_000), 1_024);
        const isTooFast = stores.includes(undefined) && latencyMs * rate < 500;
        loads.push({ ...load, pace: isTooFast ? { rate } : { callers } });
      } else {
        const start = from + draw.between(0, duration / 2);
        const ms = draw.log(1, duration / 4);
        loads.push({ ...load, from: start, to: start + ms, pace: { rate: rate * duration / 3 / ms } });
      }
    }
  }

  const disturbance = theme === "frozen"
    ? { kind: "frozen store", from: from + duration / 4, to, delayMs: 0, slowdown: 1 } as const
    : isFree && draw.chance(0.75)
    ? drawDisturbance(draw, { from, to, timeoutMs })
    : undefined;
  const [workload = "raw get"] = workloads;
  const light = { ...common, client: 0, workload, callbackMs: 0 };
  const beside = { ...light, role: "beside", valueBytes: 20, from, to } as const;
  if (theme === "priority") {
    const high = { priority: "high", timeoutMs: Math.min(timeoutMs, draw.log(2_000, 60_000)) } as const;
    loads.push({ ...beside, ...high, pace: { rate: Math.min(10, rateOf(workload, 0.2)) } });
  }
  if (disturbance?.kind === "slow scans") {
    loads.push({ ...beside, workload: "raw scan", pace: { rate: draw.log(1, 60) } });
  }
  if (isFree && draw.chance(0.15)) {
    const callbackMs = draw.log(20, 500);
    const hot = { workload: "hot key", callbackMs, timeoutMs: 20_000 } as const;
    loads.push({ ...beside, ...hot, pace: { callers: draw.int(2, 30) } });
  }
  const calm = { rate: Math.min(rateOf(workload, Math.min(offered, 1) * draw.between(0.1, 0.4)), 60) };
  if (from > 0) loads.push({ ...light, role: "before", from: 0, to: from, pace: calm });
  loads.push({ ...light, role: "after", from: to, to: to + 5_000, pace: calm });
  const settledAt = to + Math.max(5_000, ...loads.map((load) => load.timeoutMs));
  for (const client of [0, clientCount]) {
    loads.push({ ...light, role: "later", client, from: settledAt, to: settledAt + 1_000, pace: calm });
  }
  const jitter = draw.chance(0.5) ? 0 : draw.between(0, 0.3);
  const noise = { jitter, variability: draw.chance(0.3) ? draw.between(0, 1) : 0 };
  const hasRandomArrivals = draw.chance(0.3);
  const changesEveryMs = draw.chance(0.3) ? draw.log(50, 2_000) : undefined;
  return {
    ...{ seed, theme, roundTripMs, ...noise, stores, capacity },
    ...{ clients: [...clients, true], loads, hasRandomArrivals, from, to, offered },
    disturbance: disturbance && { ...disturbance, changesEveryMs },
  };
}

/** Returns the part of a disturbance's full size that applies at a time: 0 before and after it. */
export function strengthAt({ seed, disturbance }: Scene, at: number): number {
  if (disturbance === undefined || at < disturbance.from || at >= disturbance.to) return 0;
  if (disturbance.changesEveryMs === undefined) return 1;
  const period = Math.floor((at - disturbance.from) / disturbance.changesEveryMs);
  const { from, strengths, minStrength = 0, rampMs = 0 } = disturbance;
  if (strengths !== undefined) return strengths[period % strengths.length] ?? 0;
  const ramp = at < from + rampMs ? (at - from) / rampMs : 1;
  return ramp * (minStrength + (1 - minStrength) * new SeededRandom(seed * 1_009 + period).next());
}

function drawOffered(draw: Draw, theme: Scene["theme"], timeoutsPerDuration: number): number {
  if (theme === "overload") return draw.log(1.5, 10);
  if (theme === "priority") return 4;
  if (theme === "frozen") return draw.between(0.1, 0.7);
  // The backlog at the end of the job takes at most 0.6 of its timeout.
  if (theme === "job") return 1 + draw.between(0.1, 0.6) * timeoutsPerDuration;
  return draw.log(0.1, 10);
}

function drawDisturbance(
  draw: Draw,
  { from, to, timeoutMs }: Pick<Load, "from" | "to" | "timeoutMs">,
): Disturbance {
  const kind = draw.pick(DISTURBANCES);
  const start = draw.between(from, (from + to) / 2);
  const canLast = kind !== "blocked event loop" && kind !== "stalled PD" && kind !== "election";
  const end = canLast && draw.chance(0.5) ? to : Math.min(to, start + draw.log(200, 6_000));
  const delayMs = Math.min(timeoutMs, ATTEMPT_TIMEOUT_MS) * draw.log(0.05, 1.3);
  return { kind, from: start, to: end, delayMs, slowdown: draw.log(1.5, 10) };
}

export class Draw {
  readonly #random: SeededRandom;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
  }

  chance(probability: number): boolean {
    return this.#random.next() < probability;
  }

  between(min: number, max: number): number {
    return min + (max - min) * this.#random.next();
  }

  /** Uniform on a logarithmic scale. */
  log(min: number, max: number): number {
    return Math.exp(this.between(Math.log(min), Math.log(Math.max(min, max))));
  }

  int(min: number, max: number): number {
    return Math.floor(this.between(min, max + 1));
  }

  pick<const T>(items: readonly T[]): T {
    return this.#random.pick(items);
  }
}

export const ATTEMPT_TIMEOUT_MS = 5_000;
const THEMES = [
  "free",
  "free",
  "free",
  "free",
  "free",
  "free",
  "overload",
  "overload",
  "overload",
  "priority",
  "job",
  "frozen",
] as const;
const SHAPES = ["open", "open", "open", "closed", "closed", "burst"] as const;
const SUSTAINED_SHAPES = ["open", "open", "open", "closed"] as const;
const PLAIN_WORKLOADS = (Object.keys(WORKLOADS) as Workload[]).filter((name) => name !== "hot key");
/** Lower seeds draw no spanning workload, so that those which tests and the manual name keep their scenes. */
const FIRST_SPANNING_SEED = 500_000;
