// SPDX-License-Identifier: Apache-2.0

import { attachToJsonDeep } from "../bytes/json_form.ts";
import { type KeyRange, type RangeInput, toRange } from "../bytes/key_range.ts";
import type { CoreLayers } from "./core_layers.ts";
import type { ClientLayers } from "./layers.ts";
import { TikvError } from "../errors.ts";
import { checkCallOptions } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import { runOperation } from "../observe/lifecycle.ts";
import { shardRange } from "../plan/shard.ts";
import type { Liveness } from "../rpc/store/probe.ts";
import type { CallOptions, StoreId } from "../types.ts";

/** The health of one store. */
export interface StoreHealth {
  /** The store ID. */
  readonly id: StoreId;
  /** `host:port` as registered in PD. */
  readonly address: string;
  /** The store's state according to PD. */
  readonly state: string;
  /** The result of probing the store. */
  readonly liveness: Liveness;
}

/** The health of the cluster and the size of the client's cache. */
export interface Health {
  /** The placement driver. */
  readonly pd: {
    readonly isReachable: boolean;
    /** Name of the PD leader, if known. */
    readonly leader: string | undefined;
    readonly members: number;
    /** The error, if PD was unreachable. */
    readonly error: unknown;
  };
  /** All stores except removed ones; empty if PD was unreachable. */
  readonly stores: readonly StoreHealth[];
  /** Number of cached regions. */
  readonly cachedRegions: number;
  /** Approximate size of the region cache. */
  readonly cachedRegionBytes: number;
}

/** Options for `warmUp()`. */
export interface WarmUpOptions extends CallOptions {
  /**
   * The key ranges to load.
   *
   * @default {[{}]} everything
   */
  readonly ranges?: Iterable<RangeInput> | undefined;
}

/** The result of `warmUp()`. */
export interface WarmUp {
  /** Number of regions in the ranges. */
  readonly regions: number;
  /** Number of stores that lead those regions and responded to a probe. */
  readonly stores: number;
}

interface HealthCall<O> {
  readonly options: O | undefined;
  readonly defaults: CallOptions;
}

/** Queries PD, and then probes all stores in parallel. */
export async function checkHealth(
  layers: ClientLayers,
  { options, defaults }: HealthCall<CallOptions>,
): Promise<Health> {
  checkCallOptions(options);
  const { probe } = layers;
  const session = layers.anySession();
  const pd = layers.pd();
  return await runOperation(session, { name: "health", options, defaults }, async ({ deadline }) => {
    const { storeLivenessTimeoutMs, pdTimeoutMs } = session.settings;
    const pdOptions = {
      timeoutMs: Math.max(1, Math.min(deadline.remainingMs(), pdTimeoutMs)),
      signal: deadline.signal,
    };
    const [members, stores] = await Promise.allSettled([pd.members(pdOptions), pd.stores(pdOptions)]);
    // An abort or a closed client is not a cluster failure.
    if (deadline.isAborted) throw deadline.signal?.reason;
    if (session.closing.aborted) throw session.closing.reason;
    const storeList = stores.status === "fulfilled" ? stores.value : [];
    const memberList = members.status === "fulfilled" ? members.value : [];
    const health = await Promise.all(storeList.map(async ({ id, address, state }) => ({
      id,
      address,
      state,
      liveness: await probe(address, deadline.within(storeLivenessTimeoutMs)),
    })));
    return attachToJsonDeep({
      pd: {
        isReachable: members.status === "fulfilled",
        leader: memberList.find((member) => member.isLeader)?.name,
        members: memberList.length,
        error: members.status === "rejected" ? members.reason : undefined,
      },
      stores: health,
      cachedRegions: layers.regions().size,
      cachedRegionBytes: layers.regions().sizeBytes,
    });
  });
}

/** Implements {@linkcode Client.isHealthy}. Rejects only on abort or invalid options. */
export async function checkReadiness(
  layers: ClientLayers,
  { options, defaults }: HealthCall<CallOptions>,
): Promise<boolean> {
  const call = { timeoutMs: READINESS_TIMEOUT_MS, ...options };
  try {
    const { pd, stores } = await checkHealth(layers, { options: call, defaults });
    const reachableStores = stores.filter(({ liveness }) => liveness !== "unreachable");
    return pd.isReachable && reachableStores.length * 2 > stores.length;
  } catch (error) {
    // A closed client or a timeout counts as unhealthy.
    if (TikvError.is(error) && options?.signal?.aborted !== true) return false;
    throw error;
  }
}

/** Loads the regions of ranges and connects to their leaders. */
export async function loadRegions(
  layers: CoreLayers,
  { options, defaults }: HealthCall<WarmUpOptions>,
): Promise<WarmUp> {
  const { ranges: rangeInputs } = WARM_UP_SCHEMA.ofCall(options === undefined ? {} : options);
  const ranges = Array.from(rangeInputs ?? [{}], (range) => toRange(range));
  const { probe } = layers;
  const session = layers.anySession();
  const regions = layers.regions();
  return await runOperation(session, { name: "warmUp", options, defaults }, async (operation) => {
    const addresses = new Set<string>();
    let count = 0;
    const queue: KeyRange[] = ranges;
    for (let range = queue.pop(); range !== undefined; range = queue.pop()) {
      for (const shard of await shardRange(range, regions, operation)) {
        if (shard.region === undefined) {
          queue.push(shard.range);
        } else {
          count++;
          addresses.add(shard.region.leader.store.address);
        }
      }
    }
    const { storeLivenessTimeoutMs } = session.settings;
    const results = await Promise.all(
      [...addresses].map((address) => probe(address, operation.deadline.within(storeLivenessTimeoutMs))),
    );
    return { regions: count, stores: results.filter((liveness) => liveness !== "unreachable").length };
  });
}

// Below the default probe timeout of Kubernetes, one second.
const READINESS_TIMEOUT_MS = 800;
const WARM_UP_SCHEMA = schema.call<WarmUpOptions>({ ranges: schema.any() });
