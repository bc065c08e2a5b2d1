// SPDX-License-Identifier: Apache-2.0

import { hasMajority, waitForMost } from "../async/sync/quorum.ts";
import type { Deadline } from "../async/time/deadline.ts";
import { attachToJsonDeep } from "../bytes/json_form.ts";
import { type KeyRange, type RangeInput, toRange } from "../bytes/key_range.ts";
import type { CoreLayers } from "./core_layers.ts";
import type { ClientLayers } from "./layers.ts";
import { kindOf, TikvError } from "../errors.ts";
import { checkCallOptions } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import { runOperation } from "../observe/lifecycle.ts";
import { createPdRunner } from "../pd/runner.ts";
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
  /** Number of stores that lead those regions and responded to a probe. A store that is much slower than most is not awaited. */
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
  const session = layers.anySession();
  return await runOperation(session, { name: "health", options, defaults }, async ({ deadline }) => {
    const { pd, stores } = await queryPd(layers, deadline);
    const health = await Promise.all(stores.map(async ({ id, address, state }) => ({
      id,
      address,
      state,
      liveness: await probeWithin(layers, address, deadline),
    })));
    return attachToJsonDeep({
      pd,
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
    checkCallOptions(call);
    const session = layers.anySession();
    const start = { name: "health", options: call, defaults, isExempt: true };
    return await runOperation(session, start, async ({ deadline }) => {
      const { pd, stores } = await queryPd(layers, deadline);
      return pd.isReachable && await hasMajority(
        stores.map(async ({ address }) => await probeWithin(layers, address, deadline) !== "unreachable"),
      );
    });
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
    let stores = 0;
    const probes = Array.from(addresses, async (address) => {
      const isReachable = await probeWithin(layers, address, operation.deadline) !== "unreachable";
      if (isReachable) stores++;
      return isReachable;
    });
    await waitForMost(probes, { clock: operation.deadline.clock, graceMs: WARM_UP_GRACE_MS });
    return { regions: count, stores };
  });
}

async function queryPd(
  layers: ClientLayers,
  deadline: Deadline,
): Promise<{ readonly pd: Health["pd"]; readonly stores: readonly Omit<StoreHealth, "liveness">[] }> {
  const { settings, closing } = layers.anySession();
  const { core, meta } = layers.layersFor(layers.guard.mode).pd;
  // As steps of the health check, these calls are not rejected at `maxPendingCalls`.
  const run = createPdRunner(core, { isInternal: true });
  const options = {
    timeoutMs: Math.max(1, Math.min(deadline.remainingMs(), settings.pdTimeoutMs)),
    signal: deadline.signal,
  };
  const [members, stores] = await Promise.allSettled([
    run("pd.members", options, async (call) => (await core.conn.loadMembers(call)).members),
    run("pd.stores", options, (call) => meta.stores(call)),
  ]);
  // An abort or a closed client is not a cluster failure.
  if (deadline.isAborted) throw deadline.signal?.reason;
  if (closing.aborted) throw closing.reason;
  const memberList = members.status === "fulfilled" ? members.value : [];
  return {
    pd: {
      isReachable: members.status === "fulfilled",
      leader: memberList.find((member) => member.isLeader)?.name,
      members: memberList.length,
      error: members.status === "rejected" ? members.reason : undefined,
    },
    stores: stores.status === "fulfilled" ? stores.value : [],
  };
}

/** Probes a store. One that has not responded by the deadline is unreachable. */
async function probeWithin(layers: CoreLayers, address: string, deadline: Deadline): Promise<Liveness> {
  try {
    return await layers.probe(address, deadline.within(layers.anySession().settings.storeLivenessTimeoutMs));
  } catch (error) {
    if (!deadline.isAborted && kindOf(error) === "timeout") return "unreachable";
    throw error;
  }
}

const WARM_UP_GRACE_MS = 200;
// Below the default probe timeout of Kubernetes, one second.
const READINESS_TIMEOUT_MS = 800;
const WARM_UP_SCHEMA = schema.call<WarmUpOptions>({ ranges: schema.any() });
