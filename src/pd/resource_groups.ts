// SPDX-License-Identifier: Apache-2.0

import { nameOf, utf8Encode } from "../bytes/utf8.ts";
import { checkNames, checkNumber, checkOneOf, namesOf } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import type { CallOptions } from "../types.ts";
import type { PdRun } from "./connection/link.ts";
import type {
  PdConsumption,
  PdResourceGroup,
  PdResourceGroupSettings,
  ResourceGroupCalls,
} from "./api/resource_groups.ts";

/** Options of calls that read resource groups. */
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
  readonly #calls: ResourceGroupCalls;
  readonly #run: PdRun;
  readonly #keyspaceId: number;

  /** @internal */
  constructor(calls: ResourceGroupCalls, run: PdRun, keyspaceId: number) {
    this.#calls = calls;
    this.#run = run;
    this.#keyspaceId = keyspaceId;
  }

  /** Lists all groups, in order of their names. */
  list(options: PdResourceGroupOptions = {}): Promise<PdResourceGroup[]> {
    return this.#run(
      "pd.resourceGroups.list",
      options,
      (call, { consumption }) => this.#calls.list(this.#scope(consumption), call),
      GROUP_OPTIONS,
    );
  }

  /** Looks up a group; undefined when there is none. */
  get(name: string, options: PdResourceGroupOptions = {}): Promise<PdResourceGroup | undefined> {
    return this.#run(
      "pd.resourceGroups.get",
      options,
      (call, { consumption }) => this.#calls.get(checkGroupName(name), this.#scope(consumption), call),
      GROUP_OPTIONS,
    );
  }

  /**
   * Creates a group. An existing name is a `misuse` error; of concurrent creations, the last wins.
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
      return this.#calls.add(name, { settings, scope: this.#scope() }, call);
    });
  }

  /**
   * Updates the given settings and keeps the rest, including TiDB's. A `burst` of one second follows
   * `unitsPerSecond`. An unknown group is a `misuse` error; of concurrent updates, the last wins.
   */
  change(
    name: string,
    settings: Partial<PdResourceGroupSettings>,
    options: CallOptions = {},
  ): Promise<void> {
    return this.#run("pd.resourceGroups.change", options, (call) => {
      checkGroupName(name);
      checkSettings(settings);
      return this.#calls.change(name, { settings, scope: this.#scope() }, call);
    });
  }

  /** Deletes a group, and returns whether it existed. `"default"` cannot be deleted. */
  delete(name: string, options: CallOptions = {}): Promise<boolean> {
    return this.#run("pd.resourceGroups.delete", options, (call) => {
      if (checkGroupName(name) === "default") {
        throw new RangeError('Cannot delete resource group "default": it belongs to every keyspace');
      }
      return this.#calls.delete(name, this.#scope(), call);
    });
  }

  /**
   * Adds external usage, such as that of a cache, to a group's `consumption` without throttling it. An
   * unknown group is a `misuse` error.
   */
  report(name: string, used: Partial<PdConsumption>, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.resourceGroups.report", options, (call) => {
      checkGroupName(name);
      checkNames("the use of a resource group", used, USED);
      for (const [field, amount] of Object.entries(used)) {
        if (amount !== undefined) checkNumber(field, amount, AMOUNT);
      }
      return this.#calls.report(name, { used, scope: this.#scope() }, call);
    });
  }

  /**
   * Returns the request unit version that PD accounts in. With 2, `consumption.version2Units` counts, but
   * throttling still uses version 1.
   */
  unitVersion(options: CallOptions = {}): Promise<number> {
    return this.#run(
      "pd.resourceGroups.unitVersion",
      options,
      (call) => this.#calls.unitVersion(this.#scope(), call),
    );
  }

  #scope(withRuStats = false): { readonly keyspaceId: number; readonly withRuStats: boolean } {
    return { keyspaceId: this.#keyspaceId, withRuStats };
  }
}

/** Rejects names that PD would reject. */
function checkGroupName(name: string): string {
  if (typeof name !== "string") {
    throw new TypeError(`Cannot use ${nameOf(name)} as the name of a resource group: expected a string`);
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
  checkNames("the settings of a resource group", settings, SETTINGS);
  const { unitsPerSecond, burst, priority, backgroundJobs } = settings;
  if (unitsPerSecond !== undefined) checkUnits(unitsPerSecond);
  if (typeof burst === "string") checkOneOf("burst", burst, { moderated: true, unlimited: true });
  else if (burst !== undefined) checkNumber("burst", burst, UNITS);
  if (priority !== undefined) checkNumber("priority", priority, { min: 0, max: 16, isWhole: true });
  if (backgroundJobs === undefined) return;
  if (!Array.isArray(backgroundJobs) || backgroundJobs.some((job) => typeof job !== "string")) {
    throw new TypeError(
      `Cannot use ${nameOf(backgroundJobs)} as "backgroundJobs": expected an array of strings`,
    );
  }
}

function checkUnits(unitsPerSecond: number): void {
  checkNumber("unitsPerSecond", unitsPerSecond, UNITS);
}

/** `maxGroupNameLength` in PD's `keyspace_manager.go`. */
const MAX_NAME_BYTES = 32;
/**
 * PD treats a fill rate of 0 as 10,000 per second, and a burst of 0 as unlimited or none, depending on its
 * version.
 */
const UNITS = { min: 1, max: Number.MAX_SAFE_INTEGER, isWhole: true };
const SETTINGS = namesOf<PdResourceGroupSettings>({
  unitsPerSecond: true,
  burst: true,
  priority: true,
  backgroundJobs: true,
});
const AMOUNT = { min: 0, max: Number.MAX_SAFE_INTEGER };
const USED = namesOf<PdConsumption>({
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
