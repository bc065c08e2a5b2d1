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
  type TokenBucketResponse,
  type TokenLimitSettings,
} from "../../../gen/resource_manager_pb.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { describeType, utf8Encode } from "../../bytes/utf8.ts";
import { TikvError } from "../../errors.ts";
import { GROUP_CONSUMPTION, MODERATED_BURST } from "../../rpc/capabilities.ts";
import type { Capability } from "../../rpc/server_version.ts";
import { hasPdMessage } from "../errors.ts";
import type { PdCall, PdConnection, PdOperationCall, PdOperationRunner } from "../connection/connection.ts";
import { CONTROLLER_KEY, parseRuVersion } from "../resource_control/request_units.ts";
import { withLeaderVersion } from "./leader_version.ts";
import { assertPdSupports } from "../connection/rpc_versions.ts";
import type { MicroserviceClient } from "../microservices/microservice_client.ts";
import type { MetaStorageClient } from "./meta_storage_client.ts";
import type { PdCore } from "../service.ts";
import { checkNames, checkNumber, checkOneOf, optionNames } from "../../config/checks.ts";
import * as schema from "../../config/schema.ts";
import type { CallOptions } from "../../types.ts";
import type { Deadline } from "../../async/time/deadline.ts";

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
  /** Total request units (RU v2), if reported by the store. */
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

export function createResourceGroupClient(
  { conn, storage, resourceManagers: managers }: PdCore,
): ResourceGroupClient {
  return new ResourceGroupClient(conn, { storage, managers });
}

export class ResourceGroupClient {
  readonly #conn: PdConnection;
  readonly #storage: MetaStorageClient;
  readonly #managers: MicroserviceClient;

  constructor(
    conn: PdConnection,
    { storage, managers }: { readonly storage: MetaStorageClient; readonly managers: MicroserviceClient },
  ) {
    this.#conn = conn;
    this.#storage = storage;
    this.#managers = managers;
  }

  async list(scope: GroupScope, call: PdOperationCall): Promise<PdResourceGroup[]> {
    const { withRuStats = false } = scope;
    if (withRuStats) await this.#assertSupports(GROUP_CONSUMPTION, call);
    const request = { keyspaceId: toKeyspaceField(scope), withRuStats };
    const { groups } = await this.#conn.call(compact.ResourceManager_ListResourceGroups, request, call);
    return groups.map((group) => groupFromProto(group, withRuStats));
  }

  async get(name: string, scope: GroupScope, call: PdOperationCall): Promise<PdResourceGroup | undefined> {
    const group = await this.#load(name, scope, call);
    return group === undefined ? undefined : groupFromProto(group, scope.withRuStats === true);
  }

  /** Creates a group; a `misuse` error if it exists. */
  async add(
    name: string,
    { settings, scope }: { readonly settings: PdResourceGroupSettings; readonly scope: GroupScope },
    call: PdOperationCall,
  ): Promise<void> {
    if (settings.burst === "moderated") await this.#assertSupports(MODERATED_BURST, call);
    // Check first, because PD would replace an existing group and reset its consumption.
    if (await this.#load(name, scope, call) !== undefined) {
      throw new TikvError("misuse", `Cannot add resource group "${name}": it exists`);
    }
    const group = create(compact.resource_manager_ResourceGroup, {
      name,
      mode: GroupMode.RUMode,
      priority: DEFAULT_PRIORITY,
      keyspaceId: toKeyspaceField(scope),
    });
    applySettings(group, settings);
    await this.#conn.call(compact.ResourceManager_AddResourceGroup, { group }, { ...call, isWrite: true });
  }

  /** Updates the given settings; a `misuse` error if the group does not exist. */
  async update(
    name: string,
    { settings, scope }: { readonly settings: Partial<PdResourceGroupSettings>; readonly scope: GroupScope },
    call: PdOperationCall,
  ): Promise<void> {
    if (settings.burst === "moderated") await this.#assertSupports(MODERATED_BURST, call);
    const group = await this.#load(name, scope, call);
    if (group === undefined) {
      throw new TikvError("misuse", `Resource group "${name}" does not exist`);
    }
    // PD replaces all settings, so resend the unchanged ones too.
    applySettings(group, settings);
    group.keyspaceId = create(compact.resource_manager_KeyspaceIDValue, toKeyspaceField(scope));
    group.RUStats = undefined;
    // Clear the token count, or PD would add it to the group's balance (`GroupTokenBucket.patch()`).
    ensureTokenBucket(group).bucket.tokens = 0;
    await this.#conn.call(compact.ResourceManager_ModifyResourceGroup, { group }, { ...call, isWrite: true });
  }

  /** Returns whether the group existed. */
  async delete(name: string, scope: GroupScope, call: PdOperationCall): Promise<boolean> {
    const request = { resourceGroupName: name, keyspaceId: toKeyspaceField(scope) };
    // PD 8 reports success when it deletes a missing group.
    if (await this.#load(name, scope, call) === undefined) return false;
    try {
      await this.#conn.call(compact.ResourceManager_DeleteResourceGroup, request, { ...call, isWrite: true });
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
    { usage, scope }: { readonly usage: Partial<PdConsumption>; readonly scope: GroupScope },
    call: PdOperationCall,
  ): Promise<void> {
    const responses = await acquireTokens({ conn: this.#conn, managers: this.#managers }, {
      requests: [{
        resourceGroupName: name,
        keyspaceId: toKeyspaceField(scope),
        // Report only; request no tokens.
        request: { case: "ruItems", value: { requestRU: [] } },
        consumptionSinceLastRequest: encodeConsumption(usage),
      }],
      targetRequestPeriodMs: BigInt(PERIOD_MS),
      clientUniqueId: 0n,
    }, call.deadline);
    // PD omits an unknown group from the response instead of returning an error.
    if (responses.length > 0) return;
    throw new TikvError("misuse", `Resource group "${name}" does not exist`);
  }

  /** Returns the RU version that PD uses to account for a keyspace's consumption. */
  async unitVersion({ keyspaceId }: GroupScope, call: PdOperationCall): Promise<number> {
    const config = await this.controllerConfig(call);
    return parseRuVersion(config === undefined ? undefined : JSON.parse(config), keyspaceId);
  }

  /** Returns the resource controller's JSON configuration from MetaStorage, if any. */
  async controllerConfig(call: PdCall): Promise<string | undefined> {
    const range = { key: utf8Encode(CONTROLLER_KEY), rangeEnd: EMPTY };
    const { entries: [entry] } = await this.#storage.load(range, { limit: 0, revision: 0n }, call);
    return entry && new TextDecoder().decode(entry.value);
  }

  async #assertSupports(capability: Capability, call: PdOperationCall): Promise<void> {
    assertPdSupports(await withLeaderVersion(this.#conn, call), capability);
  }

  async #load(
    name: string,
    scope: GroupScope,
    call: PdOperationCall,
  ): Promise<ResourceGroup | undefined> {
    const { withRuStats = false } = scope;
    if (withRuStats) await this.#assertSupports(GROUP_CONSUMPTION, call);
    const request = { resourceGroupName: name, keyspaceId: toKeyspaceField(scope), withRuStats };
    try {
      const { group } = await this.#conn.call(compact.ResourceManager_GetResourceGroup, request, call);
      return group;
    } catch (error) {
      if (hasPdMessage(error, "resource-group-not-found")) return undefined;
      throw error;
    }
  }
}

export interface GroupScope {
  readonly keyspaceId: number;
  readonly withRuStats?: boolean | undefined;
}

function toKeyspaceField({ keyspaceId }: GroupScope): { readonly keyspace: KeyspaceIDValue["keyspace"] } {
  return { keyspace: { case: "value", value: keyspaceId } };
}

function groupFromProto(group: ResourceGroup, withConsumption: boolean): PdResourceGroup {
  const settings = group.rUSettings?.rU?.settings;
  const burst = Number(settings?.burstLimit ?? 0n);
  return {
    name: group.name,
    unitsPerSecond: Number(settings?.fillRate ?? 0n),
    burst: burst === MODERATED_BURST_LIMIT ? "moderated" : burst < 0 ? "unlimited" : burst,
    priority: group.priority,
    backgroundJobs: group.backgroundSettings?.jobTypes ?? [],
    ...(withConsumption ? { consumption: consumptionFromProto(group.RUStats) } : {}),
  };
}

function consumptionFromProto(stats: Consumption | undefined): PdConsumption {
  return {
    readUnits: stats?.rRU ?? 0,
    writeUnits: stats?.wRU ?? 0,
    readBytes: stats?.readBytes ?? 0,
    writeBytes: stats?.writeBytes ?? 0,
    cpuMs: stats?.totalCpuTimeMs ?? 0,
    reads: stats?.kvReadRpcCount ?? 0,
    writes: stats?.kvWriteRpcCount ?? 0,
    otherZoneBytes: Number(
      (stats?.readCrossAzTrafficBytes ?? 0n) + (stats?.writeCrossAzTrafficBytes ?? 0n),
    ),
    version2Units: (stats?.tikvRUV2 ?? 0) + (stats?.tidbRUV2 ?? 0) + (stats?.tiflashRUV2 ?? 0),
  };
}

function encodeConsumption(usage: Partial<PdConsumption>): MessageInitShape<typeof ConsumptionSchema> {
  const { readUnits, writeUnits, readBytes, writeBytes, cpuMs, reads, writes } = usage;
  return {
    ...{ rRU: readUnits ?? 0, wRU: writeUnits ?? 0, readBytes: readBytes ?? 0, writeBytes: writeBytes ?? 0 },
    ...{ totalCpuTimeMs: cpuMs ?? 0, kvReadRpcCount: reads ?? 0, kvWriteRpcCount: writes ?? 0 },
    readCrossAzTrafficBytes: BigInt(Math.round(usage.otherZoneBytes ?? 0)),
    tikvRUV2: usage.version2Units ?? 0,
  };
}

/** Applies the given settings and keeps the others. */
function applySettings(group: ResourceGroup, settings: Partial<PdResourceGroupSettings>): void {
  const { unitsPerSecond, burst, priority, backgroundJobs } = settings;
  const { limits } = ensureTokenBucket(group);
  // If the burst limit equals the fill rate (one second of tokens), keep them equal when the rate changes.
  const burstFollowsRate = limits.burstLimit === limits.fillRate;
  if (unitsPerSecond !== undefined) limits.fillRate = BigInt(unitsPerSecond);
  if (burst !== undefined) limits.burstLimit = BigInt(BURST_LIMITS[burst] ?? burst);
  else if (burstFollowsRate) limits.burstLimit = limits.fillRate;
  if (priority !== undefined) group.priority = priority;
  if (backgroundJobs !== undefined) {
    group.backgroundSettings ??= create(compact.resource_manager_BackgroundSettings);
    group.backgroundSettings.jobTypes = [...backgroundJobs];
  }
}

function ensureTokenBucket(
  group: ResourceGroup,
): { readonly bucket: TokenBucket; readonly limits: TokenLimitSettings } {
  group.rUSettings ??= create(compact.resource_manager_GroupRequestUnitSettings);
  const bucket = group.rUSettings.rU ??= create(compact.resource_manager_TokenBucket);
  const limits = bucket.settings ??= create(compact.resource_manager_TokenLimitSettings);
  return { bucket, limits };
}

/** Options for calls that read resource groups. */
export interface PdResourceGroupOptions extends CallOptions {
  /**
   * Includes each group's consumption.
   *
   * @default {false}
   */
  readonly consumption?: boolean | undefined;
}

/**
 * The resource groups of the client's keyspace; older PD versions have one set per cluster. Requests without
 * a group belong to `"default"`, which always exists.
 */
export class PdResourceGroups {
  readonly #client: ResourceGroupClient;
  readonly #run: PdOperationRunner;
  readonly #keyspaceId: number;

  /** @internal */
  constructor(client: ResourceGroupClient, run: PdOperationRunner, keyspaceId: number) {
    this.#client = client;
    this.#run = run;
    this.#keyspaceId = keyspaceId;
  }

  /** Lists all groups, in order of their names. */
  list(options: PdResourceGroupOptions = {}): Promise<PdResourceGroup[]> {
    return this.#run(
      "pd.resourceGroups.list",
      options,
      (call, { consumption }) => this.#client.list(this.#scope(consumption), call),
      GROUP_OPTIONS,
    );
  }

  /** Looks up a group; undefined when there is none. */
  get(name: string, options: PdResourceGroupOptions = {}): Promise<PdResourceGroup | undefined> {
    return this.#run(
      "pd.resourceGroups.get",
      options,
      (call, { consumption }) => this.#client.get(checkGroupName(name), this.#scope(consumption), call),
      GROUP_OPTIONS,
    );
  }

  /**
   * Creates a group. An existing name is a `misuse` error; for concurrent creations, the last write wins.
   *
   * @example Limit a group to 500 request units per second
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379", { dataMode: "txn" });
   * const { resourceGroups } = client.pd;
   * await resourceGroups.add("reports", { unitsPerSecond: 500 });
   * await resourceGroups.change("reports", { priority: 1 });
   * const group = await resourceGroups.get("reports");
   * assert.deepEqual([group?.unitsPerSecond, group?.priority], [500, 1]);
   * assert.equal(await resourceGroups.delete("reports"), true);
   * await client.close();
   * ```
   */
  add(name: string, settings: PdResourceGroupSettings, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.resourceGroups.add", options, (call) => {
      checkGroupName(name);
      checkSettings(settings);
      checkUnits(settings.unitsPerSecond);
      return this.#client.add(name, { settings, scope: this.#scope() }, call);
    });
  }

  /**
   * Updates the given settings and keeps the others, including those set by TiDB. If `burst` equals
   * `unitsPerSecond`, changing the rate changes both. An unknown group is a `misuse` error; for concurrent
   * updates, the last write wins.
   */
  change(
    name: string,
    settings: Partial<PdResourceGroupSettings>,
    options: CallOptions = {},
  ): Promise<void> {
    return this.#run("pd.resourceGroups.change", options, (call) => {
      checkGroupName(name);
      checkSettings(settings);
      return this.#client.update(name, { settings, scope: this.#scope() }, call);
    });
  }

  /** Deletes a group, and returns whether it existed. `"default"` cannot be deleted. */
  delete(name: string, options: CallOptions = {}): Promise<boolean> {
    return this.#run("pd.resourceGroups.delete", options, (call) => {
      if (checkGroupName(name) === "default") {
        throw new RangeError('Cannot delete resource group "default": it belongs to every keyspace');
      }
      return this.#client.delete(name, this.#scope(), call);
    });
  }

  /**
   * Adds external usage, such as that of a cache, to a group's `consumption` without throttling it. An
   * unknown group is a `misuse` error.
   */
  report(name: string, usage: Partial<PdConsumption>, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.resourceGroups.report", options, (call) => {
      checkGroupName(name);
      checkNames("the use of a resource group", usage, CONSUMPTION_NAMES);
      for (const [field, amount] of Object.entries(usage)) {
        if (amount !== undefined) checkNumber(field, amount, AMOUNT_RANGE);
      }
      return this.#client.report(name, { usage, scope: this.#scope() }, call);
    });
  }

  /**
   * Returns the request unit version that PD uses for accounting. With version 2, PD accounts by
   * `consumption.version2Units`, but throttling still uses version 1.
   */
  unitVersion(options: CallOptions = {}): Promise<number> {
    return this.#run(
      "pd.resourceGroups.unitVersion",
      options,
      (call) => this.#client.unitVersion(this.#scope(), call),
    );
  }

  #scope(withRuStats = false): { readonly keyspaceId: number; readonly withRuStats: boolean } {
    return { keyspaceId: this.#keyspaceId, withRuStats };
  }
}

/** Rejects names that PD would reject. */
function checkGroupName(name: string): string {
  if (typeof name !== "string") {
    throw new TypeError(
      `Cannot use ${describeType(name)} as the name of a resource group: expected a string`,
    );
  }
  const { length } = utf8Encode(name);
  if (length === 0 || length > MAX_NAME_BYTES) {
    throw new RangeError(
      `Cannot use "${name}" as the name of a resource group: expected 1 to ${MAX_NAME_BYTES} bytes`,
    );
  }
  return name;
}

function checkSettings(settings: Partial<PdResourceGroupSettings>): void {
  checkNames("the settings of a resource group", settings, SETTING_NAMES);
  const { unitsPerSecond, burst, priority, backgroundJobs } = settings;
  if (unitsPerSecond !== undefined) checkUnits(unitsPerSecond);
  if (typeof burst === "string") checkOneOf("burst", burst, { moderated: true, unlimited: true });
  else if (burst !== undefined) checkNumber("burst", burst, UNITS_RANGE);
  if (priority !== undefined) checkNumber("priority", priority, { min: 0, max: 16, isWhole: true });
  if (backgroundJobs === undefined) return;
  if (!Array.isArray(backgroundJobs) || backgroundJobs.some((job) => typeof job !== "string")) {
    throw new TypeError(
      `Cannot use ${describeType(backgroundJobs)} as "backgroundJobs": expected an array of strings`,
    );
  }
}

function checkUnits(unitsPerSecond: number): void {
  checkNumber("unitsPerSecond", unitsPerSecond, UNITS_RANGE);
}

/**
 * Requests tokens from the resource manager microservice, if deployed, and then from PD for any group missing
 * from its response. Versions of the microservice before 2026 load new groups only when they become primary.
 */
export async function acquireTokens(
  { conn, managers }: { readonly conn: PdConnection; readonly managers: MicroserviceClient },
  init: MessageInitShape<typeof compact.resource_manager_TokenBucketsRequest>,
  deadline: Deadline,
): Promise<readonly TokenBucketResponse[]> {
  const request = create(compact.resource_manager_TokenBucketsRequest, init);
  const method = compact.ResourceManager_AcquireTokenBuckets;
  const response = await managers.call(method, request, { deadline });
  const servedGroups = new Set(response?.responses.map(({ resourceGroupName }) => resourceGroupName));
  const remainingRequests = request.requests.filter(({ resourceGroupName }) =>
    !servedGroups.has(resourceGroupName)
  );
  if (remainingRequests.length === 0) return response?.responses ?? [];
  const { responses } = await conn.exchange(method, { ...request, requests: remainingRequests }, {
    deadline,
  });
  return [...response?.responses ?? [], ...responses];
}

/** `maxGroupNameLength` in PD's `keyspace_manager.go`. */
const MAX_NAME_BYTES = 32;
/**
 * The minimum is 1, because PD treats a fill rate of 0 as 10,000 per second, and a burst of 0 as unlimited or
 * none, depending on its version.
 */
const UNITS_RANGE = { min: 1, max: Number.MAX_SAFE_INTEGER, isWhole: true };
const SETTING_NAMES = optionNames<PdResourceGroupSettings>({
  unitsPerSecond: true,
  burst: true,
  priority: true,
  backgroundJobs: true,
});
const AMOUNT_RANGE = { min: 0, max: Number.MAX_SAFE_INTEGER };
const CONSUMPTION_NAMES = optionNames<PdConsumption>({
  readUnits: true,
  writeUnits: true,
  readBytes: true,
  writeBytes: true,
  cpuMs: true,
  reads: true,
  writes: true,
  otherZoneBytes: true,
  version2Units: true,
});
const GROUP_OPTIONS = schema.call<PdResourceGroupOptions>({ consumption: schema.boolean.default(false) });

/** The period of regular token requests. */
const PERIOD_MS = 5_000;
/** `getBurstableMode()` in PD's `pkg/mcs/resourcemanager/server/token_buckets.go`. */
const MODERATED_BURST_LIMIT = -2;
const BURST_LIMITS: Readonly<Record<string, number>> = { unlimited: -1, moderated: MODERATED_BURST_LIMIT };
/** `middlePriority` in PD's `keyspace_manager.go`. */
const DEFAULT_PRIORITY = 8;
