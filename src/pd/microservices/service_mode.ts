// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/time/deadline.ts";
import { runDetached } from "../../async/context.ts";
import { SingleFlight } from "../../async/sync/single_flight.ts";
import { serverAddress } from "../connection/address.ts";
import type { PdCall, PdConnection } from "../connection/connection.ts";
import * as compact from "../../../gen/compact.ts";
import { ServiceMode } from "../../../gen/pdpb_pb.ts";
import { isUnimplemented } from "../errors.ts";

export interface ServiceModeInfo {
  /** Whether the TSO, and possibly other services, run as microservices. */
  readonly isMicroservice: boolean;
  /** The addresses of the TSO microservice. */
  readonly tsoAddresses: readonly string[];
}

/** The cached service mode, which the clients of one cluster may share. */
export interface SharedServiceMode {
  mode?: ServiceModeInfo & { readonly loadedAt: number };
}

/**
 * Caches whether PD runs in microservice mode, which can change at runtime. Refreshed on use only, so an idle
 * client sends no requests.
 */
export class ServiceModeCache {
  readonly #conn: PdConnection;
  readonly #singleFlight = new SingleFlight<"mode", ServiceModeInfo>();
  #shared: SharedServiceMode = {};
  #requestedAt = -Infinity;

  constructor(conn: PdConnection) {
    this.#conn = conn;
  }

  /** Shares the cached mode with other clients. Must be called before the first refresh. */
  share(shared: SharedServiceMode): void {
    this.#shared = shared;
    this.#requestedAt = shared.mode?.loadedAt ?? -Infinity;
  }

  /** The last known mode; undefined before the first response. */
  get current(): ServiceModeInfo | undefined {
    return this.#shared.mode;
  }

  /** Time since the last response. */
  get ageMs(): number {
    return this.#conn.environment.clock.now() - (this.#shared.mode?.loadedAt ?? -Infinity);
  }

  /** Refreshes in the background if the last request is older than `maxAgeMs`. */
  refreshIfStale(maxAgeMs: number): void {
    const { scope, environment: { clock }, options } = this.#conn;
    if (clock.now() - this.#requestedAt < maxAgeMs || scope.isClosed) return;
    runDetached(() => this.refresh(Deadline.after(clock, options.pdTimeoutMs))).catch(() => {
      // Keep the cached mode until the next refresh.
    });
  }

  refresh(deadline: Deadline): Promise<ServiceModeInfo> {
    const { environment: { clock }, options } = this.#conn;
    this.#requestedAt = clock.now();
    return this.#singleFlight.run("mode", {
      deadline,
      action: "discover the PD services",
      run: (signal) => this.#load(Deadline.after(clock, options.pdTimeoutMs, signal)),
    });
  }

  async #load(deadline: Deadline): Promise<ServiceModeInfo> {
    const { serviceModes: [mode], tsoUrls } = await loadClusterInfo(this.#conn, { deadline });
    const loadedAt = this.#conn.environment.clock.now();
    const tsoAddresses = tsoUrls.flatMap((url) => serverAddress(url, this.#conn.options.isTls) ?? []);
    this.#shared.mode = { isMicroservice: mode === "api", tsoAddresses, loadedAt };
    return this.#shared.mode;
  }
}

/** The cluster info, including PD's service mode. */
export interface PdClusterInfo {
  /** `"pd"`: PD provides all services. `"api"`: the TSO and others run as microservices. */
  readonly serviceModes: readonly ("pd" | "api" | "unknown")[];
  /** URLs of the TSO microservice, if any. */
  readonly tsoUrls: readonly string[];
}

/** Calls `GetClusterInfo`. A PD that lacks the RPC has no microservices. */
export async function loadClusterInfo(conn: PdConnection, call: PdCall): Promise<PdClusterInfo> {
  try {
    const response = await conn.call(compact.PD_GetClusterInfo, {}, call);
    return {
      serviceModes: response.serviceModes.map((mode) => MODES[mode] ?? "unknown"),
      tsoUrls: response.tsoUrls,
    };
  } catch (error) {
    if (!isUnimplemented(error)) throw error;
    return { serviceModes: ["pd"], tsoUrls: [] };
  }
}

const MODES: Readonly<Record<number, PdClusterInfo["serviceModes"][number]>> = {
  [ServiceMode.UNKNOWN_SVC_MODE]: "unknown",
  [ServiceMode.PD_SVC_MODE]: "pd",
  [ServiceMode.API_SVC_MODE]: "api",
};
