// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/time/deadline.ts";
import { outside } from "../../async/context.ts";
import { SingleFlight } from "../../async/sync/single_flight.ts";
import { serverAddress } from "../connection/address.ts";
import type { PdLink } from "../connection/link.ts";
import { askClusterInfo } from "../services/cluster_info.ts";

/** Who does what PD can leave to services of their own. */
export interface ServiceState {
  /** Timestamps come from a service of its own; so may more. */
  readonly isSeparate: boolean;
  /** Where that service listens. */
  readonly tsoAddresses: readonly string[];
}

/**
 * Whether PD does everything itself, which can change while the client runs. It is asked again as long as there is
 * something to be done: a client that rests asks nothing.
 */
export class ServiceMode {
  readonly #link: PdLink;
  readonly #flights = new SingleFlight<"mode", ServiceState>();
  #current: ServiceState | undefined;
  #askedAt = -Infinity;
  #heardAt = -Infinity;

  constructor(link: PdLink) {
    this.#link = link;
  }

  /** What PD said last; undefined before it was asked. */
  get current(): ServiceState | undefined {
    return this.#current;
  }

  /** How long ago PD said so. */
  get ageMs(): number {
    return this.#link.environment.clock.now() - this.#heardAt;
  }

  /** Asks in the background when PD was not asked for this long. */
  keepFresh(maxAgeMs: number): void {
    const { scope, environment: { clock }, options } = this.#link;
    if (clock.now() - this.#askedAt < maxAgeMs || scope.isClosed) return;
    outside(() => this.refresh(Deadline.after(clock, options.pdTimeoutMs))).catch(() => {
      // What was known holds until the next look.
    });
  }

  /** Asks PD. */
  refresh(deadline: Deadline): Promise<ServiceState> {
    const { environment: { clock }, options } = this.#link;
    this.#askedAt = clock.now();
    return this.#flights.run("mode", {
      deadline,
      what: "discover the PD services",
      run: (signal) => this.#ask(Deadline.after(clock, options.pdTimeoutMs, signal)),
    });
  }

  async #ask(deadline: Deadline): Promise<ServiceState> {
    const { serviceModes: [mode], tsoUrls } = await askClusterInfo(this.#link, { deadline });
    this.#heardAt = this.#link.environment.clock.now();
    const tsoAddresses = tsoUrls.flatMap((url) => serverAddress(url, this.#link.options.isTls) ?? []);
    return this.#current = { isSeparate: mode === "api", tsoAddresses };
  }
}
