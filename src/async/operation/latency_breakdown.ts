// SPDX-License-Identifier: Apache-2.0
// The latency breakdown of a call. Collected only for observed or failing calls.

/** The count and total duration of an operation's backoffs for one reason. */
interface BackoffTotal {
  readonly reason: string;
  readonly count: number;
  readonly waitedMs: number;
}

/**
 * A phase of a call's latency, other than store RPCs and backoff: queueing (`"turn"`), TSO (`"timestamp"`),
 * region lookup (`"region"`) or resource control (`"units"`).
 */
export type CallStep = "turn" | "timestamp" | "region" | "units";

export interface RequestTimings {
  readonly method: string;
  readonly address: string;
  readonly storeId?: bigint | undefined;
  readonly regionId?: bigint | undefined;
  readonly durationMs: number;
  /** Time queued before the write to the connection. */
  readonly queueMs?: number | undefined;
  readonly connectMs?: number | undefined;
  /** Processing time reported by the store. */
  readonly storeMs?: number | undefined;
  readonly isError?: boolean | undefined;
}

/** Latency totals for one RPC method and one store. */
export interface StoreTimes {
  /** The RPC, such as `KvGet`. */
  readonly method: string;
  readonly storeId?: bigint | undefined;
  readonly address: string;
  /** The region of the slowest request. */
  readonly regionId?: bigint | undefined;
  readonly count: number;
  /** Number of requests without a response. */
  readonly errors: number;
  readonly totalMs: number;
  /** Time spent queued before sending, included in `totalMs`. */
  readonly queueMs: number;
  /** Time spent connecting, included in `totalMs`. */
  readonly connectMs: number;
  /** Processing time reported by the store. The remainder of `totalMs` is network and client time. */
  readonly storeMs: number;
}

/** Total time that a call spent in each {@linkcode CallStep}. */
export type StepTimes = { readonly [S in CallStep]?: number };

type RequestTotals = { -readonly [F in keyof StoreTimes]: StoreTimes[F] } & { longestMs: number };

/** Accumulates the timings of a call and its nested calls. */
export class LatencyBreakdown {
  readonly #parent: LatencyBreakdown | undefined;
  readonly #steps: { [S in CallStep]?: number } = {};
  readonly #waits = new Map<string, BackoffTotal>();
  readonly #requests = new Map<string, RequestTotals>();

  /** @param parent the timings of the enclosing call, which also receive everything added here */
  constructor(parent?: LatencyBreakdown) {
    this.#parent = parent;
  }

  addStep(step: CallStep, ms: number): void {
    this.#steps[step] = (this.#steps[step] ?? 0) + ms;
    this.#parent?.addStep(step, ms);
  }

  addRequest(request: RequestTimings): void {
    const { method, address, storeId, regionId, durationMs, isError = false } = request;
    const name = `${method} ${address}`;
    let totals = this.#requests.get(name);
    if (totals === undefined) {
      const zeroTotals = {
        count: 0,
        errors: 0,
        totalMs: 0,
        queueMs: 0,
        connectMs: 0,
        storeMs: 0,
        longestMs: -1,
      };
      this.#requests.set(name, totals = { method, storeId, address, regionId, ...zeroTotals });
    }
    totals.count++;
    if (isError) totals.errors++;
    totals.totalMs += durationMs;
    totals.queueMs += request.queueMs ?? 0;
    totals.connectMs += request.connectMs ?? 0;
    totals.storeMs += request.storeMs ?? 0;
    if (durationMs > totals.longestMs) {
      totals.longestMs = durationMs;
      totals.regionId = regionId;
    }
    this.#parent?.addRequest(request);
  }

  addWaits(waits: readonly BackoffTotal[]): void {
    for (const { reason, count, waitedMs } of waits) {
      const previous = this.#waits.get(reason);
      this.#waits.set(reason, {
        reason,
        count: (previous?.count ?? 0) + count,
        waitedMs: (previous?.waitedMs ?? 0) + waitedMs,
      });
    }
    this.#parent?.addWaits(waits);
  }

  /** Backoffs, longest first. */
  get waits(): BackoffTotal[] {
    return [...this.#waits.values()]
      .sort((a, b) => b.waitedMs - a.waitedMs)
      .map((backoff) => ({ ...backoff, waitedMs: roundMs(backoff.waitedMs) }));
  }

  /** The steps with a nonzero duration. */
  get steps(): StepTimes {
    return Object.fromEntries(
      Object.entries(this.#steps).flatMap(([step, ms]) => roundMs(ms) > 0 ? [[step, roundMs(ms)]] : []),
    );
  }

  /** Request totals, longest first. Truncated, because a call can reach hundreds of stores. */
  get requests(): StoreTimes[] {
    return [...this.#requests.values()]
      .sort((a, b) => b.totalMs - a.totalMs)
      .slice(0, MAX_REPORTED_RPC_STATS)
      .map(({ longestMs: _, ...totals }) => ({
        ...totals,
        totalMs: roundMs(totals.totalMs),
        queueMs: roundMs(totals.queueMs),
        connectMs: roundMs(totals.connectMs),
        storeMs: roundMs(totals.storeMs),
      }));
  }
}

/** Rounds to 0.1 ms for log output. */
function roundMs(ms: number): number {
  return Math.round(ms * 10) / 10;
}

const MAX_REPORTED_RPC_STATS = 8;
