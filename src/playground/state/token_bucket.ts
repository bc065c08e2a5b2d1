// SPDX-License-Identifier: Apache-2.0

import type { TokenLimitSettings } from "../../../gen/resource_manager_pb.ts";

/** Granted tokens, available immediately or spread over `trickleMs`. */
export interface Grant {
  readonly tokens: number;
  /** 0 if the tokens are available immediately. */
  readonly trickleMs: number;
}

export interface TokenRequest {
  readonly clientId: bigint;
  readonly tokens: number;
  /** The period that the tokens should cover (`target_request_period_ms`). */
  readonly periodMs: number;
}

/**
 * The token bucket that the clients of a resource group share. A client that requests more than is available
 * borrows from the next period, and must spread the tokens over it (`assignSlotTokens()` in PD's
 * `pkg/mcs/resourcemanager/server/token_buckets.go`). Unlike in PD, all active clients get an equal share.
 */
export class TokenBucket {
  #tokens: number | undefined;
  #filledAt = 0;
  /** The time of each client's last request. */
  readonly #clients = new Map<bigint, number>();

  /** Grants tokens under the group's current settings. */
  request(request: TokenRequest, settings: TokenLimitSettings, now: number): Grant {
    const burst = Number(settings.burstLimit);
    if (burst === UNLIMITED || request.tokens <= 0) {
      if (request.tokens <= 0) this.#clients.delete(request.clientId);
      return { tokens: Math.max(0, request.tokens), trickleMs: 0 };
    }
    const rate = Number(settings.fillRate) + (burst === MODERATED ? MODERATED_RATE : 0);
    this.#fill(now, { rate, burst: burst === MODERATED ? rate : burst });
    this.#clients.set(request.clientId, now);
    for (const [id, requestedAt] of this.#clients) {
      if (now - requestedAt >= CLIENT_EXPIRY_MS) this.#clients.delete(id);
    }
    return this.#grant(request, rate / this.#clients.size);
  }

  #fill(now: number, { rate, burst }: { readonly rate: number; readonly burst: number }): void {
    if (this.#tokens === undefined) this.#tokens = burst > 0 ? INITIAL_TOKENS : 0;
    else if (burst > 0) {
      this.#tokens = Math.min(burst, this.#tokens + rate * (now - this.#filledAt) / 1_000);
    }
    this.#filledAt = now;
  }

  #grant({ tokens: wanted, periodMs }: TokenRequest, rate: number): Grant {
    const share = Math.max(0, this.#tokens ?? 0) / this.#clients.size;
    if (share >= wanted) {
      this.#tokens = (this.#tokens ?? 0) - wanted;
      return { tokens: wanted, trickleMs: 0 };
    }
    const ofPeriod = rate * periodMs / 1_000;
    const debt = Math.max(0, -(this.#tokens ?? 0));
    const lent = Math.min(wanted - share, Math.max(0, ofPeriod - debt));
    // Grant a minimum share, however deep in debt the group is.
    const tokens = Math.max(share + lent, Math.min(wanted, ofPeriod * MIN_SHARE));
    this.#tokens = (this.#tokens ?? 0) - tokens;
    const trickleMs = share > 0 ? Math.min(periodMs, Math.ceil(tokens / rate * 1_000)) : periodMs;
    return { tokens, trickleMs };
  }
}

const UNLIMITED = -1;
const MODERATED = -2;
const MODERATED_RATE = 10_000;
/** The initial tokens of a group; the second request caps them at the burst limit. */
const INITIAL_TOKENS = 100_000;
const MIN_SHARE = 0.5;
const CLIENT_EXPIRY_MS = 600_000;
