// SPDX-License-Identifier: Apache-2.0
// PD's HTTP API, for features without a gRPC method: placement rules, region labels, hot regions and
// operators.

import { formatBigJson } from "../../bytes/big_json.ts";
import { hex, parseHex } from "../../bytes/hex.ts";
import { type KeyRange, type RangeInput, toRange } from "../../bytes/key_range.ts";
import type { ApiKeyCodec } from "../../codec/keyspace.ts";
import { TikvError } from "../../errors.ts";
import { checkNames, optionNames } from "../../config/checks.ts";
import type { KeyModeCheck } from "../metadata/key_mode.ts";
import { PdHttpError } from "../errors.ts";
import type { PdConnection, PdOperationCall, PdOperationRunner } from "../connection/connection.ts";
import type { CallOptions } from "../../types.ts";

/** A hot region, as reported by its leader. */
export interface PdHotRegion {
  /** The region ID. */
  readonly regionId: bigint;
  /** The store of the leader. */
  readonly storeId: bigint;
  /** Throughput of keys and values. */
  readonly bytesPerSecond: number;
  /** Keys read or written per second. */
  readonly keysPerSecond: number;
  /** Requests per second. */
  readonly queriesPerSecond: number;
}

/** Selects stores by label for a placement rule. */
export interface PdLabelConstraint {
  /** Name of the label, such as `"zone"`. */
  readonly key: string;
  /** How the label is compared with `values`. */
  readonly op: "in" | "notIn" | "exists" | "notExists";
  /** The label values; omitted for `"exists"` and `"notExists"`. */
  readonly values?: readonly string[] | undefined;
}

/** A placement rule: the number and location of replicas for a key range. */
export interface PdPlacementRule {
  /**
   * The rule group, which identifies the rule together with `id`. The default rule is in the group `"pd"`.
   */
  readonly group: string;
  /** Unique within the group. */
  readonly id: string;
  /** Rules of a group apply in this order; 0 when absent. */
  readonly index?: number | undefined;
  /** Replaces the rules of the group with a smaller index. */
  readonly override?: boolean | undefined;
  /** The key range that the rule applies to. */
  readonly range: KeyRange;
  /** The Raft role of the replicas. */
  readonly role: "voter" | "leader" | "follower" | "learner";
  /** Number of replicas. */
  readonly count: number;
  /** Constraints on eligible stores; all are eligible if absent. */
  readonly constraints?: readonly PdLabelConstraint[] | undefined;
  /** Topology labels that replicas are spread across, broadest first. */
  readonly locationLabels?: readonly string[] | undefined;
}

/** A rule that labels regions by key range. */
export interface PdLabelRule {
  /** Unique within the cluster. */
  readonly id: string;
  /** If several rules set the same label, the largest index takes precedence; 0 when absent. */
  readonly index?: number | undefined;
  /** The labels, such as `schedule: "deny"`, which keeps PD from moving the regions. */
  readonly labels: ReadonlyMap<string, string>;
  /** A region gets the labels if it lies entirely within one of the ranges. */
  readonly ranges: readonly KeyRange[];
}

/** The input form of {@linkcode PdPlacementRule}. */
export interface PdPlacementRuleInput extends Omit<PdPlacementRule, "range"> {
  /** The key range that the rule applies to; `{}` is all keys. */
  readonly range: RangeInput;
}

/** The input form of {@linkcode PdLabelRule}. */
export interface PdLabelRuleInput extends Omit<PdLabelRule, "labels" | "ranges"> {
  /** The labels, such as `{ schedule: "deny" }`, which keeps PD from moving the regions. */
  readonly labels: ReadonlyMap<string, string> | Readonly<Record<string, string>>;
  /** A region gets the labels if it lies entirely within one of the ranges. */
  readonly ranges: readonly RangeInput[];
}

/** Calls to PD's HTTP API, for one key encoding. */
export class PdHttpClient {
  readonly #conn: PdConnection;
  readonly #keys: ApiKeyCodec;
  readonly #checkMode: KeyModeCheck | undefined;

  constructor(conn: PdConnection, keys: ApiKeyCodec, checkMode?: KeyModeCheck) {
    this.#checkMode = checkMode;
    this.#conn = conn;
    this.#keys = keys;
  }

  send(method: string, target: string, call: PdOperationCall, body?: unknown): Promise<unknown> {
    const bytes = body === undefined ? undefined : new TextEncoder().encode(formatBigJson(body));
    return this.#conn.http({ method, target, body: bytes }, { ...call, isWrite: method !== "GET" });
  }

  async hotRegions(kind: "read" | "write", call: PdOperationCall): Promise<PdHotRegion[]> {
    const response = await this.send("GET", `/pd/api/v1/hotspot/regions/${kind}`, call) as HotRegionsJson;
    return Object.values(response.as_leader ?? {})
      .flatMap(({ statistics }) => statistics ?? [])
      .map((peerStats) => ({
        regionId: BigInt(peerStats.region_id),
        storeId: BigInt(peerStats.store_id),
        bytesPerSecond: peerStats.flow_bytes,
        keysPerSecond: peerStats.flow_keys,
        queriesPerSecond: peerStats.flow_query,
      }))
      .sort((a, b) => b.bytesPerSecond - a.bytesPerSecond);
  }

  async addOperator(
    operator: Readonly<Record<string, string | bigint>>,
    call: PdOperationCall,
  ): Promise<void> {
    await this.send("POST", "/pd/api/v1/operators", call, operator);
  }

  async rules(call: PdOperationCall): Promise<PdPlacementRule[]> {
    const rules = await this.send("GET", "/pd/api/v1/config/rules", call) as RuleJson[] | null;
    return (rules ?? []).flatMap((rule) => {
      const range = this.#decodeRange(rule, `placement rule "${rule.group_id}/${rule.id}"`);
      return range === undefined ? [] : {
        group: rule.group_id,
        id: rule.id,
        index: rule.index ?? 0,
        override: rule.override ?? false,
        range,
        role: rule.role,
        count: rule.count,
        constraints: rule.label_constraints ?? [],
        locationLabels: rule.location_labels ?? [],
      };
    });
  }

  async setRule(rule: PdPlacementRuleInput, call: PdOperationCall): Promise<void> {
    checkNames("the placement rule", rule, RULE_NAMES);
    const { group, id, index, override, range, role, count, constraints, locationLabels } = rule;
    for (const constraint of constraints ?? []) {
      checkNames("a label constraint", constraint, CONSTRAINT_NAMES);
    }
    const [bounds] = await this.#encodeRanges([range], call);
    await this.send("POST", "/pd/api/v1/config/rule", call, {
      group_id: group,
      id,
      index,
      override,
      ...bounds,
      role,
      count,
      label_constraints: constraints,
      location_labels: locationLabels,
    });
  }

  async deleteRule(group: string, id: string, call: PdOperationCall): Promise<void> {
    // Use the batch endpoint, because the per-rule path cannot match names with a slash.
    await this.send("POST", "/pd/api/v1/config/rules/batch", call, [{ group_id: group, id, action: "del" }]);
  }

  async labels(call: PdOperationCall): Promise<PdLabelRule[]> {
    const rules = await this.send("GET", LABEL_RULES_PATH, call) as LabelJson[] | null;
    return (rules ?? []).flatMap(({ id, index, labels, data }) => {
      const ranges = data.map((range) => this.#decodeRange(range, `region labels "${id}"`))
        .filter((range) => range !== undefined);
      const labelMap = new Map(labels.map(({ key, value }) => [key, value]));
      return ranges.length === 0 ? [] : { id, index, labels: labelMap, ranges };
    });
  }

  async setLabels(rule: PdLabelRuleInput, call: PdOperationCall): Promise<void> {
    checkNames("the label rule", rule, LABEL_NAMES);
    const { id, index = 0, labels, ranges } = rule;
    const pairs = labels instanceof Map ? labels : Object.entries(labels);
    await this.send("POST", "/pd/api/v1/config/region-label/rule", call, {
      id,
      index,
      labels: Array.from(pairs, ([key, value]) => ({ key, value })),
      rule_type: "key-range",
      data: await this.#encodeRanges(ranges, call),
    });
  }

  /** Returns whether the rule existed. */
  async deleteLabels(id: string, call: PdOperationCall): Promise<boolean> {
    try {
      await this.send("DELETE", `/pd/api/v1/config/region-label/rule/${encodeURIComponent(id)}`, call);
      return true;
    } catch (error) {
      if (error instanceof PdHttpError && error.status === 404 && error.kind === "server") return false;
      throw error;
    }
  }

  async #encodeRanges(ranges: readonly RangeInput[], call: PdOperationCall): Promise<RangeJson[]> {
    const encodedRanges = ranges.map((range) => {
      const { start, end } = this.#keys.encodeRegionRange(toRange(range));
      return { start_key: hex(start), end_key: hex(end) };
    });
    // PD splits regions at these bounds, so verify the data mode that determines their encoding. A
    // cluster-wide rule has no bounds.
    if (encodedRanges.some(({ start_key, end_key }) => start_key !== "" || end_key !== "")) {
      await this.#checkMode?.(call);
    }
    return encodedRanges;
  }

  /** Returns undefined for a range outside the codec's keyspace. */
  #decodeRange({ start_key: start, end_key: end }: RangeJson, ruleName: string): KeyRange | undefined {
    try {
      return this.#keys.decodeRegionRange({ start: parseHex(start), end: parseHex(end) });
    } catch (cause) {
      if (!TikvError.is(cause)) throw cause;
      throw new TikvError("codec", `Cannot read the range of ${ruleName}: ${cause.message}`, { cause });
    }
  }
}

interface RangeJson {
  readonly start_key: string;
  readonly end_key: string;
}

interface HotRegionsJson {
  readonly as_leader?: Readonly<Record<string, { readonly statistics?: readonly HotPeerJson[] | null }>>;
}

interface HotPeerJson {
  readonly region_id: number | bigint;
  readonly store_id: number | bigint;
  readonly flow_bytes: number;
  readonly flow_keys: number;
  readonly flow_query: number;
}

interface RuleJson extends RangeJson {
  readonly group_id: string;
  readonly id: string;
  readonly index?: number;
  readonly override?: boolean;
  readonly role: PdPlacementRule["role"];
  readonly count: number;
  readonly label_constraints?: readonly PdLabelConstraint[] | null;
  readonly location_labels?: readonly string[] | null;
}

interface LabelJson {
  readonly id: string;
  readonly index: number;
  readonly labels: readonly { readonly key: string; readonly value: string }[];
  readonly data: readonly RangeJson[];
}

/** The placement rules of a cluster, which control the number and location of replicas. */
export class PdPlacement {
  readonly #client: PdHttpClient;
  readonly #run: PdOperationRunner;

  /** @internal */
  constructor(client: PdHttpClient, run: PdOperationRunner) {
    this.#client = client;
    this.#run = run;
  }

  /** Lists the rules that overlap this client's keyspace, in the order in which PD applies them. */
  list(options: CallOptions = {}): Promise<PdPlacementRule[]> {
    return this.#run("pd.placement.list", options, (call) => this.#client.rules(call));
  }

  /**
   * Creates or replaces a rule; PD moves replicas in the background. An invalid rule, or an unknown client
   * `dataMode`, is a `misuse` error. Ranges of raw data in API V1 require `key-type = "raw"` in PD's
   * configuration.
   *
   * @example Add two learner replicas to a range
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379", { dataMode: "txn" });
   * const range = { prefix: "report/" };
   * await client.pd.placement.set({ group: "reports", id: "copies", range, role: "learner", count: 2 });
   * const rules = await client.pd.placement.list();
   * assert.ok(rules.some((rule) => rule.group === "reports"));
   * await client.pd.placement.delete("reports", "copies");
   * await client.close();
   * ```
   */
  set(rule: PdPlacementRuleInput, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.placement.set", options, (call) => this.#client.setRule(rule, call));
  }

  /** Deletes a rule if it exists. Fails with a `server` error if that would leave keys without a rule. */
  delete(group: string, id: string, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.placement.delete", options, (call) => this.#client.deleteRule(group, id, call));
  }
}

/** The region label rules of a cluster. */
export class PdLabels {
  readonly #client: PdHttpClient;
  readonly #run: PdOperationRunner;

  /** @internal */
  constructor(client: PdHttpClient, run: PdOperationRunner) {
    this.#client = client;
    this.#run = run;
  }

  /** Lists the rules that overlap this client's keyspace. */
  list(options: CallOptions = {}): Promise<PdLabelRule[]> {
    return this.#run("pd.labels.list", options, (call) => this.#client.labels(call));
  }

  /**
   * Creates or replaces a rule. Fails with `misuse` while the client's `dataMode` is unknown.
   *
   * @example Pause scheduling for a range
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379", { dataMode: "txn" });
   * const ranges = [{ prefix: "import/" }];
   * await client.pd.labels.set({ id: "import", labels: { schedule: "deny" }, ranges });
   * assert.equal(await client.pd.labels.delete("import"), true);
   * await client.close();
   * ```
   */
  set(rule: PdLabelRuleInput, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.labels.set", options, (call) => this.#client.setLabels(rule, call));
  }

  /** Deletes a rule. Returns whether it existed. */
  delete(id: string, options: CallOptions = {}): Promise<boolean> {
    return this.#run("pd.labels.delete", options, (call) => this.#client.deleteLabels(id, call));
  }
}

const RULE_NAMES = optionNames<PdPlacementRuleInput>({
  group: true,
  id: true,
  index: true,
  override: true,
  range: true,
  role: true,
  count: true,
  constraints: true,
  locationLabels: true,
});
const CONSTRAINT_NAMES = optionNames<PdLabelConstraint>({ key: true, op: true, values: true });
const LABEL_NAMES = optionNames<PdLabelRuleInput>({ id: true, index: true, labels: true, ranges: true });
const LABEL_RULES_PATH = "/pd/api/v1/config/region-label/rules";
