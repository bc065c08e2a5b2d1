// SPDX-License-Identifier: Apache-2.0
// The store checks of `tikv doctor`, based on store heartbeats and each store's status port.

import { Buffer } from "node:buffer";
import { request as plainRequest } from "node:http";
import { request as tlsRequest } from "node:https";
import { type ConnectOptions, TikvError } from "../../../mod.ts";
import type { Pd, PdStore, PdStoreReport } from "../../../src/pd/mod.ts";
import { parseHostPort } from "./probe.ts";

/** A report row. A passing row with advice is shown as a warning. */
export interface StoreFinding {
  readonly what: string;
  readonly says: string;
  readonly answer: string;
  readonly isGood: boolean;
  readonly advice?: string | undefined;
}

/** Store details that the heartbeat does not include. */
export interface StoreDetails {
  /** The `state_name` of PD's HTTP API, such as `Disconnected`. */
  readonly stateName?: string | undefined;
  /** The store's `storage.reserve-space`; undefined if its status port cannot be read. */
  readonly reserveBytes?: number | undefined;
}

/**
 * Returns the store state that PD derives from heartbeats. Unlike a heartbeat timestamp, it is not affected
 * by clock skew.
 */
export async function fetchStateName(pd: Pd, id: bigint): Promise<string | undefined> {
  try {
    const response = await pd.http("GET", `/pd/api/v1/store/${id}`) as
      | { store?: { state_name?: string } }
      | null;
    return response?.store?.state_name;
  } catch (error) {
    // A proxy in front of PD may pass gRPC only.
    if (!TikvError.is(error)) throw error;
    return undefined;
  }
}

/** Returns the disk row of a store, and a row for each abnormal condition. */
export function storeFindings(store: PdStore, details: StoreDetails): StoreFinding[] {
  const conditions = CONDITIONS.filter(({ matches }) => matches(store, details))
    .map(({ matches: _, ...row }) => ({ what: `store ${store.id} state`, ...row }));
  const { report } = store;
  if (report === undefined || report.capacityBytes === 0) return conditions;
  const says = `${formatGibibytes(report.availableBytes)} of ${
    formatGibibytes(report.capacityBytes)
  } GiB free`;
  return [{ what: `store ${store.id} disk`, says, ...diskStatus(report, details) }, ...conditions];
}

/** The thresholds are those of `DiskUsageChecker` in TiKV's `components/server/src/common.rs`, v8.5.7. */
function diskStatus(
  { availableBytes, capacityBytes }: PdStoreReport,
  { reserveBytes }: StoreDetails,
): Omit<StoreFinding, "what" | "says"> {
  const reservedBytes = reserveBytes === 0 ? 0 : Math.max(0.05 * capacityBytes, reserveBytes ?? 0);
  if (availableBytes <= reservedBytes / 2) {
    const advice =
      "the store refuses all writes, even deletes: enlarge its disk, or remove files such as logs " +
      "and space_placeholder_file";
    return { answer: "full", isGood: false, advice };
  }
  if (availableBytes <= reservedBytes) {
    return {
      answer: "almost full",
      isGood: false,
      advice: `the store refuses transactions: ${FREE_SPACE_HINT}`,
    };
  }
  if (reserveBytes === undefined && availableBytes <= DEFAULT_RESERVE_BYTES) {
    const advice =
      `with the default storage.reserve-space of 5 GiB, the store refuses transactions: ${FREE_SPACE_HINT}`;
    return { answer: "probably almost full", isGood: true, advice };
  }
  if (availableBytes < LOW_SPACE_RATIO * capacityBytes) {
    return { answer: "low on space", isGood: true, advice: `the disk is filling up: ${FREE_SPACE_HINT}` };
  }
  return { answer: "ok", isGood: true };
}

function formatGibibytes(bytes: number): string {
  return (bytes / 2 ** 30).toFixed(bytes < 2 ** 30 ? 2 : 1);
}

const DEFAULT_RESERVE_BYTES = 5 * 2 ** 30;
/**
 * PD's default thresholds. PD schedules no replicas to a store below `LOW_SPACE_RATIO` of free space, and may
 * evict leaders from a store above `SLOW_SCORE_THRESHOLD`.
 */
const LOW_SPACE_RATIO = 0.2;
const SLOW_SCORE_THRESHOLD = 80;
const FREE_SPACE_HINT =
  "add capacity, or run tikv delete and then tikv gc, which work on an almost full disk";
const NO_HEARTBEAT_HINT =
  "the store accepts connections but does not report to PD: check its log and its route to PD";

interface Condition extends Omit<StoreFinding, "what"> {
  readonly matches: (store: PdStore, details: StoreDetails) => boolean;
}

/** Reads `storage.reserve-space` from the store's status port; undefined on failure. */
export async function fetchReserveBytes(
  address: string,
  tls: ConnectOptions["tls"],
): Promise<number | undefined> {
  if (address === "") return undefined;
  // The status port is often closed to clients; the caller then assumes the default.
  const config = await getConfig(address, tls).catch(() => "");
  const [, amount, unit = ""] = /"reserve-space":\s*"([\d.]+)([KMGTP]?)i?B"/.exec(config) ?? [];
  return amount === undefined ? undefined : Number(amount) * 1_024 ** ["", ..."KMGTP"].indexOf(unit);
}

function getConfig(address: string, tls: ConnectOptions["tls"]): Promise<string> {
  const { host, port } = parseHostPort(address);
  const target = { host, port, path: "/config", agent: false };
  const [ca, cert, key] = [tls?.ca, tls?.cert, tls?.key].map((pem) =>
    typeof pem === "string" ? pem : undefined
  );
  return new Promise((resolve, reject) => {
    const request = tls === undefined
      ? plainRequest(target)
      : tlsRequest({ ...target, ca, cert, key, servername: tls.serverName });
    const chunks: Uint8Array[] = [];
    let bytes = 0;
    const finish = (error?: Error): void => {
      clearTimeout(timer);
      request.destroy();
      if (error === undefined) resolve(Buffer.concat(chunks).toString());
      else reject(error);
    };
    const timer = setTimeout(() => finish(new Error("The status port timed out")), TIMEOUT_MS);
    request.on("error", finish).on("response", (response) => {
      response.on("error", finish).on("end", () => finish()).on("data", (chunk: Uint8Array) => {
        chunks.push(chunk);
        if ((bytes += chunk.length) > MAX_RESPONSE_BYTES) finish();
      });
    }).end();
  });
}

const TIMEOUT_MS = 3_000;
const MAX_RESPONSE_BYTES = 1 << 20;

const CONDITIONS: readonly Condition[] = [
  {
    // PD calls a new store down until its first heartbeat.
    matches: ({ report }, { stateName }) => stateName === "Down" && report === undefined,
    says: "starting",
    answer: "no heartbeat yet",
    isGood: true,
    advice: `if this persists, ${NO_HEARTBEAT_HINT}`,
  },
  {
    matches: ({ report }, { stateName }) => stateName === "Down" && report !== undefined,
    says: "down",
    answer: "PD is replacing its replicas",
    isGood: false,
    advice: NO_HEARTBEAT_HINT,
  },
  {
    matches: (_, { stateName }) => stateName === "Disconnected",
    says: "disconnected",
    answer: "no recent heartbeat",
    isGood: false,
    advice: NO_HEARTBEAT_HINT,
  },
  {
    matches: ({ report }) => report?.damagedRegionIds !== undefined,
    says: "damaged",
    answer: "has regions with corrupt files",
    isGood: false,
    advice: "check the store's disk and log; PD replaces the replicas if healthy ones exist",
  },
  {
    matches: ({ report }) => report?.isPaused === true,
    says: "paused",
    answer: "its gRPC service is paused",
    isGood: false,
    advice: "resume it with PUT /resume_grpc on its status port",
  },
  {
    matches: ({ state }) => state === "offline",
    says: "offline",
    answer: "is being removed",
    isGood: true,
    advice: "keep it running until it is a tombstone; that needs enough other stores with free space",
  },
  {
    matches: ({ report }) => report?.isStopping === true,
    says: "stopping",
    answer: "is shutting down",
    isGood: true,
    advice: "run doctor again after its restart",
  },
  {
    matches: ({ report }) => report?.isBusy === true,
    says: "busy",
    answer: "may delay or reject requests",
    isGood: true,
    advice: "it is overloaded, or catching up after a restart: see tikv top",
  },
  {
    matches: ({ report }) => (report?.slowScore ?? 0) >= SLOW_SCORE_THRESHOLD,
    says: "slow",
    answer: `slow score of ${SLOW_SCORE_THRESHOLD} or more`,
    isGood: true,
    advice: "check the latency of its disk; PD may move its leaders away",
  },
];
