// SPDX-License-Identifier: Apache-2.0
// Resource groups. As in PD, their settings are stored in etcd, where clients watch them.

import { clone, create, fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  type Consumption,
  ConsumptionSchema,
  GroupMode,
  KeyspaceIDValueSchema,
  type ResourceGroup,
  ResourceGroupSchema,
  type TokenLimitSettings,
} from "../../../gen/resource_manager_pb.ts";
import { prefixEnd } from "../../bytes/key_range.ts";
import { utf8Encode } from "../../bytes/utf8.ts";
import { NULL_KEYSPACE } from "./gc_states.ts";
import type { MetaStorage } from "./meta_storage.ts";

export const DEFAULT_GROUP = "default";

/** A resource manager error. PD distinguishes these only by message. */
export class ResourceGroupError extends Error {}

export class ResourceGroups {
  readonly #meta: MetaStorage;
  /** Consumption and tokens by the group's etcd path. */
  readonly #usage = new Map<string, Usage>();

  constructor(meta: MetaStorage) {
    this.#meta = meta;
  }

  /** The groups of a keyspace, sorted by name. */
  list(keyspaceId: number): readonly ResourceGroup[] {
    this.#addDefault(keyspaceId);
    return this.#entries(keyspaceId);
  }

  find(keyspaceId: number, name: string): ResourceGroup | undefined {
    // PD creates the default group of a keyspace on first access.
    if (name === DEFAULT_GROUP || keyspaceId === NULL_KEYSPACE) this.#addDefault(keyspaceId);
    const entry = this.#meta.get(etcdKeyOf(keyspaceId, name));
    return entry === undefined ? undefined : fromBinary(ResourceGroupSchema, entry.value);
  }

  /** Throws if the group does not exist. */
  get(keyspaceId: number, name: string): ResourceGroup {
    const group = this.find(keyspaceId, name);
    if (group !== undefined) return group;
    if (keyspaceId !== NULL_KEYSPACE && this.#entries(keyspaceId).length === 0) {
      throw new ResourceGroupError(
        `[PD:resourcemanager:ErrKeyspaceNotExists]the keyspace does not exist with id ${keyspaceId}`,
      );
    }
    throw new ResourceGroupError(
      `[PD:resourcemanager:ErrGroupNotExists]the ${name} resource group does not exist`,
    );
  }

  /** Adds a group, replacing any with the same name. */
  add(keyspaceId: number, group: ResourceGroup): void {
    this.#addDefault(keyspaceId);
    const { length } = utf8Encode(group.name);
    if (length === 0 || length > MAX_NAME_BYTES) throw invalidGroupError("the group name");
    if (group.priority > MAX_PRIORITY) throw invalidGroupError("the group priority");
    // PD does not validate the mode, and fails with this internal error.
    if (group.mode !== GroupMode.RUMode) throw new ResourceGroupError("proto: Marshal called with nil");
    this.#usage.delete(etcdPathOf(keyspaceId, group.name));
    this.#put(keyspaceId, group);
  }

  /** Replaces the settings of a group. The tokens in `newSettings` are added to the group's balance. */
  modify(keyspaceId: number, newSettings: ResourceGroup): void {
    if (newSettings.name === "") throw invalidGroupError("the group name");
    const group = this.get(keyspaceId, newSettings.name);
    if (newSettings.mode !== group.mode) {
      throw new ResourceGroupError(
        "only support reconfigure in same mode, maybe you should delete and create a new one",
      );
    }
    if (newSettings.priority > MAX_PRIORITY) {
      throw new ResourceGroupError("invalid resource group priority, the value should be in [0,16]");
    }
    if (newSettings.rUSettings === undefined) {
      throw new ResourceGroupError("invalid resource group settings, RU mode should set RU settings");
    }
    const updatedGroup = clone(ResourceGroupSchema, newSettings);
    updatedGroup.RUStats = undefined;
    const [oldBucket, newBucket] = [group.rUSettings?.rU, updatedGroup.rUSettings?.rU];
    if (newBucket === undefined) updatedGroup.rUSettings = group.rUSettings;
    else {
      newBucket.settings ??= oldBucket?.settings;
      newBucket.tokens += oldBucket?.tokens ?? 0;
    }
    this.#put(keyspaceId, updatedGroup);
  }

  delete(keyspaceId: number, name: string): void {
    if (name === DEFAULT_GROUP) {
      throw new ResourceGroupError("[PD:resourcemanager:ErrDeleteReservedGroup]cannot delete reserved group");
    }
    this.get(keyspaceId, name);
    this.#usage.delete(etcdPathOf(keyspaceId, name));
    this.#meta.write([{ key: etcdKeyOf(keyspaceId, name) }]);
  }

  /** The total consumption that clients have reported. */
  consumptionOf(keyspaceId: number, name: string): Consumption {
    return this.#getUsage(keyspaceId, name).consumption;
  }

  consume(keyspaceId: number, name: string, delta: Consumption): void {
    const { consumption } = this.#getUsage(keyspaceId, name);
    const [sum, increment] = [consumption, delta] as unknown as Record<string, number | bigint>[];
    for (const { localName } of ConsumptionSchema.fields) {
      const [a, b]: (number | bigint | undefined)[] = [sum?.[localName], increment?.[localName]];
      if (sum === undefined) continue;
      sum[localName] = typeof a === "bigint" ? a + BigInt(b ?? 0n) : Number(a) + Number(b ?? 0);
    }
  }

  grant(keyspaceId: number, group: ResourceGroup, { request, now }: {
    readonly request: TokenGrantRequest;
    readonly now: number;
  }): Grant {
    const settings = group.rUSettings?.rU?.settings;
    if (settings === undefined) return { tokens: 0, trickleMs: 0 };
    return this.#getUsage(keyspaceId, group.name).bucket.request(request, settings, now);
  }

  #getUsage(keyspaceId: number, name: string): Usage {
    const path = etcdPathOf(keyspaceId, name);
    let usage = this.#usage.get(path);
    if (usage === undefined) {
      usage = { consumption: create(ConsumptionSchema), bucket: new TokenBucket() };
      this.#usage.set(path, usage);
    }
    return usage;
  }

  #entries(keyspaceId: number): ResourceGroup[] {
    const start = etcdKeyOf(keyspaceId, "");
    return this.#meta.range({ start, end: prefixEnd(start) })
      .map(({ value }) => fromBinary(ResourceGroupSchema, value));
  }

  #addDefault(keyspaceId: number): void {
    if (this.#meta.get(etcdKeyOf(keyspaceId, DEFAULT_GROUP)) !== undefined) return;
    const settings = { fillRate: 0x7fff_ffffn, burstLimit: -1n };
    this.#put(
      keyspaceId,
      create(ResourceGroupSchema, {
        name: DEFAULT_GROUP,
        mode: GroupMode.RUMode,
        priority: 8,
        rUSettings: { rU: { settings } },
      }),
    );
  }

  #put(keyspaceId: number, group: ResourceGroup): void {
    group.keyspaceId = create(KeyspaceIDValueSchema, { keyspace: { case: "value", value: keyspaceId } });
    this.#meta.write([{
      key: etcdKeyOf(keyspaceId, group.name),
      value: toBinary(ResourceGroupSchema, group),
    }]);
  }
}

function invalidGroupError(field: string): ResourceGroupError {
  return new ResourceGroupError(
    `[PD:resourcemanager:ErrInvalidGroup]invalid group settings, please check ${field}`,
  );
}

interface Usage {
  readonly consumption: Consumption;
  readonly bucket: TokenBucket;
}

/** The etcd key of a group (`pkg/utils/keypath`). */
function etcdKeyOf(keyspaceId: number, name: string): Uint8Array {
  return utf8Encode(etcdPathOf(keyspaceId, name));
}

function etcdPathOf(keyspaceId: number, name: string): string {
  return keyspaceId === NULL_KEYSPACE
    ? `resource_group/settings/${name}`
    : `resource_group/keyspace/settings/${keyspaceId}/${name}`;
}

/** Granted tokens, available immediately or spread over `trickleMs`. */
export interface Grant {
  readonly tokens: number;
  /** 0 if the tokens are available immediately. */
  readonly trickleMs: number;
}

export interface TokenGrantRequest {
  readonly clientId: bigint;
  readonly tokens: number;
  /** The period that the tokens should cover (`target_request_period_ms`). */
  readonly periodMs: number;
}

/**
 * The token bucket that the clients of a resource group share. A client that requests more than is available
 * borrows tokens from the next period, and must consume them gradually over that period (`assignSlotTokens()`
 * in PD's `pkg/mcs/resourcemanager/server/token_buckets.go`). Unlike in PD, all active clients get an equal
 * share.
 */
export class TokenBucket {
  #tokens: number | undefined;
  #refilledAt = 0;
  /** The time of each client's last request. */
  readonly #clients = new Map<bigint, number>();

  /** Grants tokens under the group's current settings. */
  request(request: TokenGrantRequest, settings: TokenLimitSettings, now: number): Grant {
    const burst = Number(settings.burstLimit);
    if (burst === UNLIMITED_BURST || request.tokens <= 0) {
      if (request.tokens <= 0) this.#clients.delete(request.clientId);
      return { tokens: Math.max(0, request.tokens), trickleMs: 0 };
    }
    const rate = Number(settings.fillRate) + (burst === MODERATED_BURST ? MODERATED_RATE : 0);
    this.#refill(now, { rate, burst: burst === MODERATED_BURST ? rate : burst });
    this.#clients.set(request.clientId, now);
    for (const [id, requestedAt] of this.#clients) {
      if (now - requestedAt >= CLIENT_EXPIRY_MS) this.#clients.delete(id);
    }
    return this.#grant(request, rate / this.#clients.size);
  }

  #refill(now: number, { rate, burst }: { readonly rate: number; readonly burst: number }): void {
    if (this.#tokens === undefined) this.#tokens = burst > 0 ? INITIAL_TOKENS : 0;
    else if (burst > 0) {
      this.#tokens = Math.min(burst, this.#tokens + rate * (now - this.#refilledAt) / 1_000);
    }
    this.#refilledAt = now;
  }

  #grant({ tokens: requestedTokens, periodMs }: TokenGrantRequest, rate: number): Grant {
    const availableTokens = Math.max(0, this.#tokens ?? 0) / this.#clients.size;
    if (availableTokens >= requestedTokens) {
      this.#tokens = (this.#tokens ?? 0) - requestedTokens;
      return { tokens: requestedTokens, trickleMs: 0 };
    }
    const periodTokens = rate * periodMs / 1_000;
    const debt = Math.max(0, -(this.#tokens ?? 0));
    const loanTokens = Math.min(requestedTokens - availableTokens, Math.max(0, periodTokens - debt));
    // Always grant a minimum number of tokens, even if the bucket's balance is negative.
    const tokens = Math.max(
      availableTokens + loanTokens,
      Math.min(requestedTokens, periodTokens * MIN_GRANT_FRACTION),
    );
    this.#tokens = (this.#tokens ?? 0) - tokens;
    const trickleMs = availableTokens > 0 ? Math.min(periodMs, Math.ceil(tokens / rate * 1_000)) : periodMs;
    return { tokens, trickleMs };
  }
}

const UNLIMITED_BURST = -1;
const MODERATED_BURST = -2;
const MODERATED_RATE = 10_000;
/** The initial token balance of a group. The first refill caps it at the burst limit. */
const INITIAL_TOKENS = 100_000;
const MIN_GRANT_FRACTION = 0.5;
const CLIENT_EXPIRY_MS = 600_000;

const MAX_NAME_BYTES = 32;
const MAX_PRIORITY = 16;
