// SPDX-License-Identifier: Apache-2.0

import type { Timer } from "../../async/time/clock.ts";
import { Deadline } from "../../async/time/deadline.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import type { PdConnection } from "../connection/connection.ts";
import {
  acquireTokens,
  createResourceGroupClient,
  type PdResourceGroup,
  type ResourceGroupClient,
} from "../api/resource_groups.ts";
import type { MicroserviceClient } from "../microservices/microservice_client.ts";
import { GroupController, PERIOD_MS, type TokenRequest } from "./group_controller.ts";
import { consumptionToProto, DEFAULT_WEIGHTS, parseWeights, type RuWeights } from "./request_units.ts";
import type { PdService } from "../service.ts";

export interface ResourceGroupsControllerOptions {
  readonly conn: PdConnection;
  readonly client: ResourceGroupClient;
  readonly managers: MicroserviceClient;
  readonly keyspaceId: number;
}

/** Creates the resource groups controller. It must be closed before the `PdCore`. */
export function createGroupsController({ core, keys: { keyspaceId } }: PdService): ResourceGroupsController {
  const { conn, resourceManagers: managers } = core;
  return new ResourceGroupsController({
    conn,
    client: createResourceGroupClient(core),
    managers,
    keyspaceId,
  });
}

/**
 * Manages the token buckets of the resource groups that a client uses. Requests tokens from PD about every
 * five seconds, and sooner when a bucket runs low. Unused groups cause no traffic.
 */
export class ResourceGroupsController {
  readonly #options: ResourceGroupsControllerOptions;
  readonly #clientId: bigint;
  readonly #controllers = new Map<string, GroupController>();
  readonly #loading = new Map<string, Promise<GroupController | undefined>>();
  #weights: RuWeights = DEFAULT_WEIGHTS;
  /** The default group's background job types, for groups that define none. */
  #backgroundJobs: readonly string[] = [];
  #isClosed = false;
  #timer: { readonly timer: Timer; readonly at: number } | undefined;
  #isTicking = false;
  /** Whether the last token request failed. */
  #isDegraded = false;
  #requestedAt = -Infinity;
  #settingsLoadedAt = -Infinity;
  /** After a failed group lookup, further lookups are suspended until this time. */
  #pausedUntil = -Infinity;

  constructor(options: ResourceGroupsControllerOptions) {
    this.#options = options;
    this.#clientId = BigInt(Math.floor(options.conn.environment.random.next() * Number.MAX_SAFE_INTEGER)) +
      1n;
  }

  get weights(): RuWeights {
    return this.#weights;
  }

  /** Returns the bucket of a group that is already loaded. */
  find(name: string): GroupController | undefined {
    return this.#controllers.get(name);
  }

  /**
   * Loads a group's bucket; throws if the group does not exist. Returns undefined while PD is unavailable, so
   * that requests proceed unthrottled.
   */
  async load(name: string, operation: Operation): Promise<GroupController | undefined> {
    const { scope, environment: { clock } } = this.#options.conn;
    // Requests during shutdown are not throttled.
    if (this.#isClosed || clock.now() < this.#pausedUntil) return undefined;
    let loading = this.#loading.get(name);
    if (loading === undefined) {
      loading = this.#load(name).finally(() => this.#loading.delete(name));
      // Avoid an unhandled rejection if all waiters have cancelled.
      loading.catch(() => {});
      this.#loading.set(name, loading);
    }
    const sharedLoad = loading;
    return await scope.run(operation.deadline, `look up resource group "${name}"`, () => sharedLoad);
  }

  /**
   * Whether requests from this source bypass throttling. Stores account for background jobs themselves, and
   * some internal TiDB requests must not wait.
   */
  isExempt({ group }: GroupController, source: string | undefined): boolean {
    if (source === undefined) return false;
    if (source.includes(EXEMPT_SOURCE)) return true;
    const jobs = group.backgroundJobs.length > 0 ? group.backgroundJobs : this.#backgroundJobs;
    return jobs.includes(source.slice(source.lastIndexOf("_") + 1));
  }

  /** Rejects throttled requests with the error, and cancels all timers. */
  close(error: unknown): void {
    this.#isClosed = true;
    this.#timer?.timer.cancel();
    this.#timer = undefined;
    for (const controller of this.#controllers.values()) controller.close(error);
    this.#controllers.clear();
  }

  async #load(name: string): Promise<GroupController | undefined> {
    const { environment: { clock }, observe } = this.#options.conn;
    let group: PdResourceGroup | undefined;
    try {
      if (this.#settingsLoadedAt === -Infinity) await this.#loadSharedSettings();
      group = await this.#fetchGroup(name);
    } catch (cause) {
      if (this.#options.conn.scope.isClosed) throw cause;
      this.#pausedUntil = clock.now() + PERIOD_MS;
      observe({
        type: "warning",
        message: `Failed to look up resource group "${name}"; its requests are not throttled`,
        cause,
      });
      return undefined;
    }
    if (group === undefined) {
      throw new TikvError("misuse", `Resource group "${name}" does not exist`);
    }
    if (this.#isClosed) return undefined;
    const controller = new GroupController(group, {
      clock,
      onLow: () => this.#schedule(this.#isTicking ? TICK_MS : 0),
    });
    this.#controllers.set(name, controller);
    this.#schedule(0);
    return controller;
  }

  #deadline(): Deadline {
    const { environment, options } = this.#options.conn;
    return Deadline.after(environment.clock, options.pdTimeoutMs);
  }

  async #fetchGroup(name: string): Promise<PdResourceGroup | undefined> {
    const { conn, client, keyspaceId } = this.#options;
    const deadline = this.#deadline();
    const operation = conn.operation("pd.resourceGroups.get", deadline);
    return await client.get(name, { keyspaceId }, { deadline, operation });
  }

  /** Loads the settings that apply to all groups. */
  async #loadSharedSettings(): Promise<void> {
    this.#backgroundJobs = (await this.#fetchGroup("default"))?.backgroundJobs ?? [];
    await this.#loadWeights();
  }

  async #loadWeights(): Promise<void> {
    const { conn, client } = this.#options;
    const config = await client.controllerConfig({ deadline: this.#deadline() });
    this.#settingsLoadedAt = conn.environment.clock.now();
    if (config === undefined) return;
    try {
      this.#weights = parseWeights(JSON.parse(config));
    } catch (cause) {
      conn.observe({
        type: "warning",
        message: "PD returned invalid JSON for request unit costs",
        cause,
      });
    }
  }

  /** Schedules a tick in `ms`, unless an earlier one is scheduled or no group is in use. */
  #schedule(ms: number): void {
    const { environment: { clock }, scope } = this.#options.conn;
    if (this.#isClosed || scope.isClosed || this.#controllers.size === 0) return;
    const at = Math.max(clock.now() + ms, this.#requestedAt + MIN_REQUEST_INTERVAL_MS);
    if (this.#timer !== undefined) {
      if (this.#timer.at <= at) return;
      this.#timer.timer.cancel();
    }
    const timer = clock.timer(at - clock.now(), () => {
      this.#timer = undefined;
      void this.#tick();
    }, { background: true });
    this.#timer = { timer, at };
  }

  async #tick(): Promise<void> {
    if (this.#isTicking) return this.#schedule(TICK_MS);
    this.#isTicking = true;
    try {
      await this.#requestTokens();
      await this.#reloadSettings();
    } finally {
      this.#isTicking = false;
      this.#schedule(TICK_MS);
    }
  }

  async #requestTokens(): Promise<void> {
    const { conn, keyspaceId } = this.#options;
    const now = conn.environment.clock.now();
    const pending = new Map<
      string,
      { readonly controller: GroupController; readonly report: TokenRequest }
    >();
    for (const [name, controller] of this.#controllers) {
      const report = controller.nextRequest(now);
      if (controller.isIdle(now)) this.#controllers.delete(name);
      else if (report !== undefined) pending.set(name, { controller, report });
    }
    if (pending.size === 0) return;
    this.#requestedAt = now;
    const keyspace = { case: "value", value: keyspaceId } as const;
    const requests = Array.from(pending, ([resourceGroupName, { report: { units: value, usage } }]) => ({
      resourceGroupName,
      keyspaceId: { keyspace },
      request: { case: "ruItems" as const, value: { requestRU: [{ value }] } },
      consumptionSinceLastRequest: consumptionToProto(usage),
    }));
    try {
      const responses = await acquireTokens(this.#options, {
        requests,
        targetRequestPeriodMs: BigInt(PERIOD_MS),
        clientUniqueId: this.#clientId,
      }, this.#deadline());
      this.#isDegraded = false;
      for (const { resourceGroupName, grantedRUTokens: [grant] } of responses) {
        const entry = pending.get(resourceGroupName);
        pending.delete(resourceGroupName);
        entry?.controller.grant({
          units: grant?.grantedTokens?.tokens ?? 0,
          trickleMs: Number(grant?.trickleTimeMs ?? 0n),
          isUnlimited: (grant?.grantedTokens?.settings?.burstLimit ?? 0n) < 0n,
        }, entry.report);
      }
      // PD omits groups that no longer exist, so reload the settings.
      if (pending.size > 0) this.#settingsLoadedAt = 0;
    } catch (cause) {
      if (conn.scope.isClosed) return;
      for (const { controller } of pending.values()) controller.enterDegradedMode();
      if (this.#isDegraded) return;
      this.#isDegraded = true;
      conn.observe({
        type: "warning",
        message: "Failed to get request units from PD; resource groups fall back to their configured rate",
        cause,
      });
    }
  }

  /** Reloads the group settings periodically. */
  async #reloadSettings(): Promise<void> {
    const { conn } = this.#options;
    if (conn.environment.clock.now() - this.#settingsLoadedAt < RELOAD_MS || conn.scope.isClosed) return;
    try {
      await this.#loadSharedSettings();
      for (const [name, controller] of [...this.#controllers]) {
        const group = await this.#fetchGroup(name);
        if (group !== undefined) controller.group = group;
        else {
          // The group was deleted. Admit its waiting requests; later ones fail when they look it up.
          this.#controllers.delete(name);
          controller.disableLimit();
        }
      }
    } catch {
      // Keep the old settings and retry on the next tick.
    }
  }
}

/**
 * The request source of internal TiDB statements such as `ALTER USER` (`shouldBypass()` in client-go's
 * `internal/resourcecontrol`).
 */
const EXEMPT_SOURCE = "internal_others";
const TICK_MS = 1_000;
const MIN_REQUEST_INTERVAL_MS = 100;
const RELOAD_MS = 30_000;
