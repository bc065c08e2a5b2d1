// SPDX-License-Identifier: Apache-2.0
// Detects a flow whose requests time out while none is served. Such a flow yields no estimates.

import type { Budget } from "./budget.ts";
import type { Flow, Sample } from "./flow.ts";
import { HEADROOM, MIN_OVERLOAD_REQUESTS, SILENT_SHARE } from "./thresholds.ts";

export interface Attempt {
  readonly flow: Flow;
  /** The timeout of its call or transaction, or that of an attempt if it is shorter. */
  readonly timeoutMs: number;
  readonly command: { readonly name: string };
  readonly regionId: bigint | undefined;
}

export class Silence {
  /** The flow that is silent now. */
  flow: Flow | undefined;
  endedAt: number = -Infinity;
  readonly #budget: Budget;
  /** When the latest request that timed out was sent, and when it ended. */
  #sentAt = 0;
  #timedOutAt = 0;
  /** The longest timeout that was too short in this silence. */
  #timeoutMs = 0;
  /** The pairs of a region and a command that have been tried in it. `MAX_KINDS` of them stand for all. */
  readonly #kinds = new Set<string>();

  constructor(budget: Budget) {
    this.#budget = budget;
  }

  get probeIntervalMs(): number {
    return this.#budget.ms / PROBES_PER_BUDGET;
  }

  /**
   * Whether the silence says nothing about a request. Reads can stay fast while every write times out, and one
   * region or command while another does, so each may have a probe of its own. A slow store can also serve the calls
   * that have more time.
   */
  spares(attempt: Attempt): boolean {
    if (this.flow === undefined) return false;
    const { flow, timeoutMs, regionId } = attempt;
    if (flow.inFlight === 0 || timeoutMs > 2 * this.#timeoutMs) return true;
    const isUntried = flow === this.flow && regionId !== undefined && this.#kinds.size < MAX_KINDS &&
      !this.#kinds.has(kindOf(attempt));
    return isUntried || this.#hasOvertaken(flow.sentAt, flow.latencyMs);
  }

  onSent(attempt: Attempt): void {
    if (attempt.flow === this.flow) this.#addKind(attempt);
  }

  /** Records a timeout of a request that is not a straggler. Returns whether that starts or confirms a silence. */
  onTimeout(attempt: Sample & Attempt, isLimited: boolean, now: number): boolean {
    const { flow, sentAt, timeoutMs } = attempt;
    const { ms: budgetMs } = this.#budget;
    const hadTime = now - sentAt >= Math.max(budgetMs / HEADROOM, flow.latencyMs);
    if (!hadTime || now - flow.servedAt < budgetMs * SILENT_SHARE || sentAt < this.endedAt) return false;
    this.#sentAt = sentAt;
    this.#timedOutAt = now;
    this.#timeoutMs = Math.max(timeoutMs, this.flow === undefined ? 0 : this.#timeoutMs);
    if (this.flow === undefined) this.#kinds.clear();
    this.#addKind(attempt);
    // This request counts too, or a window of the minimum size could never become silent. A limit can be even smaller.
    if (!isLimited && flow.inFlight + 1 < MIN_OVERLOAD_REQUESTS) return false;
    this.flow = flow;
    flow.forgetPeaks();
    return true;
  }

  /** Records any response, even an error of the store. Returns whether that ends a silence. */
  onResponse({ flow, sentAt }: Sample, now: number): boolean {
    if (this.flow === undefined) return false;
    // A flow without requests has no probe that could end its silence.
    const isIdle = this.flow.inFlight === 0 && sentAt > this.#timedOutAt + this.#budget.ms;
    if (flow !== this.flow && !isIdle && this.#hasOvertaken(sentAt, now - sentAt)) return false;
    this.flow = undefined;
    this.endedAt = now;
    return true;
  }

  #addKind(attempt: Attempt): void {
    if (this.#kinds.size < MAX_KINDS) this.#kinds.add(kindOf(attempt));
  }

  #hasOvertaken(sentAt: number, latencyMs: number): boolean {
    return sentAt - latencyMs > this.#sentAt;
  }
}

function kindOf({ command, regionId }: Attempt): string {
  return `${regionId} ${command.name}`;
}

const PROBES_PER_BUDGET = 4;
const MAX_KINDS = 8;
