// SPDX-License-Identifier: Apache-2.0
// PD's HTTP API for operators and schedulers. In the playground, operators finish immediately and schedulers
// do nothing.

import { hex, parseHex } from "../../../bytes/hex.ts";
import type { Cluster } from "../../state/cluster.ts";
import { peerOn, type Region } from "../../state/regions.ts";
import { isLeftNeighbor, parseUint, regionById } from "./regions.ts";
import { type ApiRoutes, PdApiError } from "./router.ts";

type RequestBody = Readonly<Record<string, unknown>>;

export const SCHEDULE_ROUTES: ApiRoutes = {
  // Operators finish immediately, so none is ever pending.
  "GET /pd/api/v1/operators": () => [],
  "GET /pd/api/v1/operators/{region_id}": ({ vars }, cluster) => {
    const regionId = parseUint(vars["region_id"]);
    const operator = cluster.scheduling.operators.get(regionId);
    if (operator === undefined) throw new PdApiError(500, OPERATOR_NOT_FOUND);
    return `status: SUCCESS, operator: ${operator.description} {} (kind:${operator.kind}, region:${regionId}(1, 1)) finished`;
  },
  "POST /pd/api/v1/operators": ({ json }, cluster) => {
    const input = json() as RequestBody;
    const name = input["name"];
    if (typeof name !== "string") throw new PdApiError(400, "missing operator name");
    const action = Object.hasOwn(OPERATORS, name) ? OPERATORS[name] : undefined;
    if (action === undefined) throw new PdApiError(400, "unknown operator");
    const ids = action(cluster, input);
    const description = `admin-${name === "transfer-peer" ? "move-peer" : name}`;
    for (const id of ids) cluster.scheduling.operators.set(id, { description, kind: "admin,region" });
    return "The operator is created.";
  },
  "DELETE /pd/api/v1/operators": () => "All pending operators are canceled.",
  "DELETE /pd/api/v1/operators/{region_id}": () => {
    throw new PdApiError(500, OPERATOR_NOT_FOUND);
  },

  "GET /pd/api/v1/schedulers": ({ text }, { scheduling }) => {
    const names = [...scheduling.schedulers.keys()].sort();
    if (text("status") === "disabled") return [];
    return text("status") === "paused" ? names.filter((name) => scheduling.isPaused(name)) : names;
  },
  "POST /pd/api/v1/schedulers": ({ json }, { scheduling }) => {
    const { name } = json() as RequestBody;
    if (typeof name !== "string") throw new PdApiError(400, "missing scheduler name");
    if (!/^[a-z-]+-scheduler$/.test(name)) throw new PdApiError(400, "unknown scheduler");
    if (scheduling.schedulers.has(name)) {
      throw new PdApiError(400, "[PD:scheduler:ErrSchedulerExisted]scheduler existed");
    }
    scheduling.schedulers.set(name, { pausedUntilMs: 0 });
    return "The scheduler is created.";
  },
  "POST /pd/api/v1/schedulers/{name}": ({ vars, json }, cluster) => {
    const delay = (json() as RequestBody)["delay"];
    if (typeof delay !== "number") throw new PdApiError(400, "missing pause time");
    const names = vars["name"] === "all" ? [...cluster.scheduling.schedulers.keys()] : [vars["name"] ?? ""];
    for (const name of names) {
      const scheduler = cluster.scheduling.schedulers.get(name);
      if (scheduler === undefined) throw new PdApiError(500, SCHEDULER_NOT_FOUND);
      scheduler.pausedUntilMs = delay <= 0 ? 0 : cluster.environment.clock.wallNow() + delay * 1000;
    }
    return "Pause or resume the scheduler successfully.";
  },
  "DELETE /pd/api/v1/schedulers/{name}": ({ vars }, { scheduling }) => {
    if (!scheduling.schedulers.delete(vars["name"] ?? "")) throw new PdApiError(404, SCHEDULER_NOT_FOUND);
    return "The scheduler is removed.";
  },
};

const OPERATOR_NOT_FOUND = "[PD:operator:ErrOperatorNotFound]operator not found";
const SCHEDULER_NOT_FOUND = "[PD:scheduler:ErrSchedulerNotFound]scheduler not found";

/** The operators by name. Each returns the IDs of the regions involved. */
const OPERATORS: Readonly<Record<string, (cluster: Cluster, input: RequestBody) => bigint[]>> = {
  "transfer-leader": (cluster, input) => {
    const region = requireRegion(cluster, input, "region_id");
    const storeId = requireId(input, "to_store_id", "missing store id to transfer leader to");
    if (peerOn(region, storeId)?.role !== "voter") {
      throw new PdApiError(500, `region has no voter in store ${storeId}`);
    }
    cluster.regions.setLeader(region.id, storeId);
    return [region.id];
  },
  "transfer-peer": (cluster, input) => {
    const region = requireRegion(cluster, input, "region_id");
    const fromStoreId = requireId(input, "from_store_id", "invalid store id to transfer peer from");
    const toStoreId = requireId(input, "to_store_id", "invalid store id to transfer peer to");
    const role = requirePeer(region, fromStoreId).role;
    checkStore(cluster, toStoreId);
    cluster.regions.addPeer(region.id, toStoreId, role);
    cluster.removePeer(region.id, fromStoreId);
    return [region.id];
  },
  "add-peer": (cluster, input) => addPeer(cluster, input, "voter"),
  "add-learner": (cluster, input) => addPeer(cluster, input, "learner"),
  "remove-peer": (cluster, input) => {
    const region = requireRegion(cluster, input, "region_id");
    const storeId = requireId(input, "store_id", "invalid store id to transfer peer to");
    requirePeer(region, storeId);
    cluster.removePeer(region.id, storeId);
    return [region.id];
  },
  "merge-region": (cluster, input) => {
    const source = requireRegion(cluster, input, "source_region_id");
    const target = requireRegion(cluster, input, "target_region_id");
    if (!isLeftNeighbor(source, target) && !isLeftNeighbor(target, source)) {
      throw new PdApiError(500, "[PD:region:ErrRegionNotAdjacent]two regions are not adjacent");
    }
    // During a flashback PD creates the operator, but TiKV rejects the merge until the operator times out.
    if ([source, target].some(({ id }) => cluster.mvcc.flashbacks.has(id))) return [source.id, target.id];
    // PD first moves the source region's peers to the stores that host the target region.
    for (const { storeId, role } of target.peers) cluster.regions.addPeer(source.id, storeId, role);
    for (const { storeId } of source.peers) {
      if (peerOn(target, storeId) === undefined) cluster.removePeer(source.id, storeId);
    }
    cluster.regions.merge(source.id, target.id);
    return [source.id, target.id];
  },
  "split-region": (cluster, input) => {
    const region = requireRegion(cluster, input, "region_id");
    if (typeof input["policy"] !== "string") throw new PdApiError(400, "missing split policy");
    const keys = input["policy"] === "usekey"
      ? (input["keys"] as string[]).map(parseHex)
      : middleKey(cluster, region);
    if (keys.length > 0 && !cluster.mvcc.flashbacks.has(region.id)) cluster.regions.split(region.id, keys);
    return [region.id];
  },
  "scatter-region": (cluster, input) => {
    const region = requireRegion(cluster, input, "region_id");
    cluster.transferLeader(region.id);
    return [region.id];
  },
};

function addPeer(cluster: Cluster, input: RequestBody, role: "voter" | "learner"): bigint[] {
  const region = requireRegion(cluster, input, "region_id");
  const storeId = requireId(input, "store_id", "invalid store id to transfer peer to");
  if (peerOn(region, storeId) !== undefined) {
    throw new PdApiError(500, `region already has peer in store ${storeId}`);
  }
  checkStore(cluster, storeId);
  cluster.regions.addPeer(region.id, storeId, role);
  return [region.id];
}

function requireRegion(cluster: Cluster, input: RequestBody, name: string): Region {
  const id = requireId(
    input,
    name,
    name.startsWith("target") ? "invalid target region id to merge to" : "missing region id",
  );
  try {
    return regionById(cluster, id);
  } catch (error) {
    // This endpoint returns 500 instead of 404.
    throw error instanceof PdApiError ? new PdApiError(500, error.value) : error;
  }
}

function requireId(input: RequestBody, name: string, errorMessage: string): bigint {
  const value = input[name];
  if (typeof value !== "number" && typeof value !== "bigint") throw new PdApiError(400, errorMessage);
  return BigInt(value);
}

function requirePeer(region: Region, storeId: bigint): { readonly role: "voter" | "learner" } {
  const peer = peerOn(region, storeId);
  if (peer === undefined) throw new PdApiError(500, `region has no peer in store ${storeId}`);
  return peer;
}

function checkStore(cluster: Cluster, storeId: bigint): void {
  const store = cluster.stores.get(storeId);
  if (store === undefined) throw new PdApiError(500, `[PD:core:ErrStoreNotFound]store ${storeId} not found`);
  if (store.nodeState === "removed") {
    throw new PdApiError(500, `[PD:core:ErrStoreRemoved]store ${storeId} has been removed`);
  }
}

/**
 * Returns the region's median key as the only split key, or no keys if the median is the region's start key.
 */
function middleKey(cluster: Cluster, region: Region): Uint8Array[] {
  const keys = cluster.keysIn(region);
  const middle = keys[keys.length >> 1];
  return middle === undefined || hex(middle) === hex(region.start) ? [] : [middle];
}
