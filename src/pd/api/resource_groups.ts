// SPDX-License-Identifier: Apache-2.0

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import {
  type Consumption,
  type ConsumptionSchema,
  GroupMode,
  type KeyspaceIDValue,
  type ResourceGroup,
  type TokenBucket,
  type TokenLimitSettings,
} from "../../../gen/resource_manager_pb.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { utf8Encode } from "../../bytes/utf8.ts";
import { TikvError } from "../../errors.ts";
import { GROUP_CONSUMPTION, MODERATED_BURST } from "../../rpc/capabilities.ts";
import { hasPdMessage } from "../errors.ts";
import type { PdCall, PdLink, PdOperationCall } from "../connection/link.ts";
import { acquireTokens } from "../resource_control/acquire_tokens.ts";
import { CONTROLLER_KEY, unitVersionOf } from "../resource_control/request_units.ts";
import { withLeaderVersion } from "./leader_version.ts";
import { assertPdSupports } from "../connection/rpc_versions.ts";
import type { ServiceNodes } from "../microservices/service_nodes.ts";
import type { StorageCalls } from "./storage_calls.ts";
import type { PdCore } from "../service.ts";

/**
 * Burst capacity in request units. `"moderated"` allows an extra 10,000 per second, and requires PD 9;
 * `"unlimited"` has no limit.
 */
export type PdBurst = number | "moderated" | "unlimited";

/** A resource group: a quota shared by all requests that name it. */
export interface PdResourceGroup {
  /** Unique in the keyspace; before PD 9, in the cluster. */
  readonly name: string;
  /** Fill rate in request units per second. */
  readonly unitsPerSecond: number;
  /** Burst capacity. */
  readonly burst: PdBurst;
  /** From 0 to 16; a busy store serves higher priorities first. */
  readonly priority: number;
  /** Request types that stores treat as low-priority background work. */
  readonly backgroundJobs: readonly string[];
  /** Consumption so far, if requested. */
  readonly consumption?: PdConsumption | undefined;
}

/** The consumption that a resource group's clients have reported to PD. */
export interface PdConsumption {
  /** Request units of reads. */
  readonly readUnits: number;
  /** Request units of writes. */
  readonly writeUnits: number;
  /** Bytes read by stores. */
  readonly readBytes: number;
  /** Bytes written. */
  readonly writeBytes: number;
  /** CPU time of stores and their clients. */
  readonly cpuMs: number;
  /** Number of read requests. */
  readonly reads: number;
  /** Number of write requests. */
  readonly writes: number;
  /** Cross-zone traffic, counted only by clients with a `zone`. */
  readonly otherZoneBytes: number;
  /** Total in version 2 units, where stores report them. */
  readonly version2Units: number;
}

/** The settings of a resource group. */
export interface PdResourceGroupSettings {
  /** Fill rate in request units per second, at least 1. */
  readonly unitsPerSecond: number;
  /**
   * Burst capacity.
   *
   * @default {unitsPerSecond} one second of the fill rate
   */
  readonly burst?: PdBurst | undefined;
  /**
   * From 0 to 16; a busy store serves higher priorities first.
   *
   * @default {8} the priority of the group `"default"`
   */
  readonly priority?: number | undefined;
  /**
   * Request types, by the last part of `requestSource`, that stores treat as low-priority background work.
   *
   * @default {[]}
   */
  readonly backgroundJobs?: readonly string[] | undefined;
}

export function groupCallsOf({ link, storage, resourceManagers: managers }: PdCore): ResourceGroupCalls {
  return new ResourceGroupCalls(link, { storage, managers });
}

/** The resource group RPCs. */
export class ResourceGroupCalls {
  readonly #link: PdLink;
  readonly #storage: StorageCalls;
  readonly #managers: ServiceNodes;

  constructor(
    link: PdLink,
    { storage, managers }: { readonly storage: StorageCalls; readonly managers: ServiceNodes },
  ) {
    this.#link = link;
    this.#storage = storage;
    this.#managers = managers;
  }

  async list(scope: GroupScope, call: PdOperationCall): Promise<PdResourceGroup[]> {
    const { withRuStats = false } = scope;
    if (withRuStats) assertPdSupports(await withLeaderVersion(this.#link, call), GROUP_CONSUMPTION);
    const request = { keyspaceId: keyspaceOf(scope), withRuStats };
    const { groups } = await this.#link.call(compact.ResourceManager_ListResourceGroups, request, call);
    return groups.map((group) => readGroup(group, withRuStats));
  }

  async get(name: string, scope: GroupScope, call: PdOperationCall): Promise<PdResourceGroup | undefined> {
    const group = await this.#load(name, scope, call);
    return group === undefined ? undefined : readGroup(group, scope.withRuStats === true);
  }

  /** Creates a group; a `misuse` error if it exists. */
  async add(
    name: string,
    { settings, scope }: { readonly settings: PdResourceGroupSettings; readonly scope: GroupScope },
    call: PdOperationCall,
  ): Promise<void> {
    if (settings.burst === "moderated") {
      assertPdSupports(await withLeaderVersion(this.#link, call), MODERATED_BURST);
    }
    // PD would replace the existing group, including its consumption.
    if (await this.#load(name, scope, call) !== undefined) {
      throw new TikvError("misuse", `Cannot add resource group "${name}": it exists`);
    }
    const group = create(compact.resource_manager_ResourceGroup, {
      name,
      mode: GroupMode.RUMode,
      priority: DEFAULT_PRIORITY,
      keyspaceId: keyspaceOf(scope),
    });
    applySettings(group, settings);
    await this.#link.call(compact.ResourceManager_AddResourceGroup, { group }, { ...call, isWrite: true });
  }

  /** Updates the given settings; a `misuse` error if the group does not exist. */
  async change(
    name: string,
    { settings, scope }: { readonly settings: Partial<PdResourceGroupSettings>; readonly scope: GroupScope },
    call: PdOperationCall,
  ): Promise<void> {
    if (settings.burst === "moderated") {
      assertPdSupports(await withLeaderVersion(this.#link, call), MODERATED_BURST);
    }
    const group = await this.#load(name, scope, call);
    if (group === undefined) {
      throw new TikvError("misuse", `Resource group "${name}" does not exist`);
    }
    // PD replaces all settings, so send the others back unchanged.
    applySettings(group, settings);
    group.keyspaceId = create(compact.resource_manager_KeyspaceIDValue, keyspaceOf(scope));
    group.RUStats = undefined;
    // PD would add these tokens to the group's balance (`GroupTokenBucket.patch()`).
    bucketOf(group).bucket.tokens = 0;
    await this.#link.call(compact.ResourceManager_ModifyResourceGroup, { group }, { ...call, isWrite: true });
  }

  /** Returns whether the group existed. */
  async delete(name: string, scope: GroupScope, call: PdOperationCall): Promise<boolean> {
    const request = { resourceGroupName: name, keyspaceId: keyspaceOf(scope) };
    // PD 8 reports success when it deletes a missing group.
    if (await this.#load(name, scope, call) === undefined) return false;
    try {
      await this.#link.call(compact.ResourceManager_DeleteResourceGroup, request, { ...call, isWrite: true });
      return true;
    } catch (error) {
      if (!hasPdMessage(error, "resource-group-not-found")) throw error;
      // If an earlier response was lost, that attempt deleted the group.
      return call.operation.isUndetermined;
    }
  }

  /** Adds to a group's consumption; a `misuse` error if the group does not exist. */
  async report(
    name: string,
    { used, scope }: { readonly used: Partial<PdConsumption>; readonly scope: GroupScope },
    call: PdOperationCall,
  ): Promise<void> {
    const responses = await acquireTokens({ link: this.#link, managers: this.#managers }, {
      requests: [{
        resourceGroupName: name,
        keyspaceId: keyspaceOf(scope),
        // Report only; request no tokens.
        request: { case: "ruItems", value: { requestRU: [] } },
        consumptionSinceLastRequest: writeConsumption(used),
      }],
      targetRequestPeriodMs: BigInt(PERIOD_MS),
      clientUniqueId: 0n,
    }, call.deadline);
    // PD omits an unknown group from the response instead of returning an error.
    if (responses.length > 0) return;
    throw new TikvError("misuse", `Resource group "${name}" does not exist`);
  }

  /** Returns the RU version that PD accounts a keyspace in. */
  async unitVersion({ keyspaceId }: GroupScope, call: PdOperationCall): Promise<number> {
    const config = await this.controllerConfig(call);
    return unitVersionOf(config === undefined ? undefined : JSON.parse(config), keyspaceId);
  }

  /** Returns the resource controller's JSON configuration from MetaStorage, if any. */
  async controllerConfig(call: PdCall): Promise<string | undefined> {
    const range = { key: utf8Encode(CONTROLLER_KEY), rangeEnd: EMPTY };
    const { entries: [entry] } = await this.#storage.load(range, { limit: 0, revision: 0n }, call);
    return entry && new TextDecoder().decode(entry.value);
  }

  async #load(
    name: string,
    scope: GroupScope,
    call: PdOperationCall,
  ): Promise<ResourceGroup | undefined> {
    const { withRuStats = false } = scope;
    if (withRuStats) assertPdSupports(await withLeaderVersion(this.#link, call), GROUP_CONSUMPTION);
    const request = { resourceGroupName: name, keyspaceId: keyspaceOf(scope), withRuStats };
    try {
      const { group } = await this.#link.call(compact.ResourceManager_GetResourceGroup, request, call);
      return group;
    } catch (error) {
      if (hasPdMessage(error, "resource-group-not-found")) return undefined;
      throw error;
    }
  }
}

/** The keyspace of a call, and whether to include consumption. */
export interface GroupScope {
  readonly keyspaceId: number;
  readonly withRuStats?: boolean | undefined;
}

function keyspaceOf({ keyspaceId }: GroupScope): { readonly keyspace: KeyspaceIDValue["keyspace"] } {
  return { keyspace: { case: "value", value: keyspaceId } };
}

function readGroup(group: ResourceGroup, withConsumption: boolean): PdResourceGroup {
  const settings = group.rUSettings?.rU?.settings;
  const burst = Number(settings?.burstLimit ?? 0n);
  return {
    name: group.name,
    unitsPerSecond: Number(settings?.fillRate ?? 0n),
    burst: burst === MODERATED ? "moderated" : burst < 0 ? "unlimited" : burst,
    priority: group.priority,
    backgroundJobs: group.backgroundSettings?.jobTypes ?? [],
    ...(withConsumption ? { consumption: readConsumption(group.RUStats) } : {}),
  };
}

function readConsumption(detail: Consumption | undefined): PdConsumption {
  return {
    readUnits: detail?.rRU ?? 0,
    writeUnits: detail?.wRU ?? 0,
    readBytes: detail?.readBytes ?? 0,
    writeBytes: detail?.writeBytes ?? 0,
    cpuMs: detail?.totalCpuTimeMs ?? 0,
    reads: detail?.kvReadRpcCount ?? 0,
    writes: detail?.kvWriteRpcCount ?? 0,
    otherZoneBytes: Number(
      (detail?.readCrossAzTrafficBytes ?? 0n) + (detail?.writeCrossAzTrafficBytes ?? 0n),
    ),
    version2Units: (detail?.tikvRUV2 ?? 0) + (detail?.tidbRUV2 ?? 0) + (detail?.tiflashRUV2 ?? 0),
  };
}

function writeConsumption(used: Partial<PdConsumption>): MessageInitShape<typeof ConsumptionSchema> {
  const { readUnits, writeUnits, readBytes, writeBytes, cpuMs, reads, writes } = used;
  return {
    ...{ rRU: readUnits ?? 0, wRU: writeUnits ?? 0, readBytes: readBytes ?? 0, writeBytes: writeBytes ?? 0 },
    ...{ totalCpuTimeMs: cpuMs ?? 0, kvReadRpcCount: reads ?? 0, kvWriteRpcCount: writes ?? 0 },
    readCrossAzTrafficBytes: BigInt(Math.round(used.otherZoneBytes ?? 0)),
    tikvRUV2: used.version2Units ?? 0,
  };
}

/** Applies the given settings and keeps the others. */
function applySettings(group: ResourceGroup, settings: Partial<PdResourceGroupSettings>): void {
  const { unitsPerSecond, burst, priority, backgroundJobs } = settings;
  const { limits } = bucketOf(group);
  // A burst limit of one second follows the fill rate.
  const isOneSecond = limits.burstLimit === limits.fillRate;
  if (unitsPerSecond !== undefined) limits.fillRate = BigInt(unitsPerSecond);
  if (burst !== undefined) limits.burstLimit = BigInt(BURSTS[burst] ?? burst);
  else if (isOneSecond) limits.burstLimit = limits.fillRate;
  if (priority !== undefined) group.priority = priority;
  if (backgroundJobs !== undefined) {
    group.backgroundSettings ??= create(compact.resource_manager_BackgroundSettings);
    group.backgroundSettings.jobTypes = [...backgroundJobs];
  }
}

/** Returns a group's RU token bucket, creating it if absent. */
function bucketOf(
  group: ResourceGroup,
): { readonly bucket: TokenBucket; readonly limits: TokenLimitSettings } {
  group.rUSettings ??= create(compact.resource_manager_GroupRequestUnitSettings);
  const bucket = group.rUSettings.rU ??= create(compact.resource_manager_TokenBucket);
  const limits = bucket.settings ??= create(compact.resource_manager_TokenLimitSettings);
  return { bucket, limits };
}

/** The period of regular token requests. */
const PERIOD_MS = 5_000;
/** `getBurstableMode()` in PD's `pkg/mcs/resourcemanager/server/token_buckets.go`. */
const MODERATED = -2;
const BURSTS: Readonly<Record<string, number>> = { unlimited: -1, moderated: MODERATED };
/** `middlePriority` in PD's `keyspace_manager.go`. */
const DEFAULT_PRIORITY = 8;
