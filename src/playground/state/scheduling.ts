// SPDX-License-Identifier: Apache-2.0
// PD's scheduling configuration. The playground stores it but runs no schedulers. Only operators have an
// effect, and they finish immediately.

import type { Clock } from "../../async/time/clock.ts";

/** A placement rule in PD's JSON form. */
export interface PlacementRule {
  readonly group_id: string;
  readonly id: string;
  readonly index?: number;
  readonly override?: boolean;
  readonly start_key: string;
  readonly end_key: string;
  readonly role: string;
  readonly is_witness?: boolean;
  readonly count: number;
  readonly label_constraints?: readonly unknown[];
  readonly location_labels?: readonly string[];
  readonly isolation_level?: string;
}

export interface RuleGroup {
  readonly id: string;
  readonly index: number;
  readonly override: boolean;
}

/** A region label rule in PD's JSON form. */
export interface LabelRule {
  readonly id: string;
  readonly index: number;
  readonly labels: readonly RegionLabel[];
  readonly rule_type: string;
  readonly data: readonly { readonly start_key: string; readonly end_key: string }[];
}

/** A region label with an optional TTL. */
export interface RegionLabel {
  readonly key: string;
  readonly value: string;
  readonly ttl?: string;
  readonly start_at?: string;
}

export interface Scheduler {
  pausedUntilMs: number;
}

/** The last finished operator of a region. */
export interface FinishedOperator {
  readonly description: string;
  readonly kind: string;
}

/** The sections of PD's configuration that requests may change. */
export type PdServerConfig = Record<string, Record<string, unknown>>;

/** The JSON form in which the scheduling state is persisted. Maps are stored as entry lists. */
export interface SerializedScheduling {
  readonly rules: readonly (readonly [string, PlacementRule])[];
  readonly groups: readonly (readonly [string, RuleGroup])[];
  readonly labels: readonly (readonly [string, LabelRule])[];
  readonly schedulers: readonly (readonly [string, Scheduler])[];
  readonly settings: PdServerConfig;
}

export class Scheduling {
  readonly rules: Map<string, PlacementRule> = new Map();
  readonly groups: Map<string, RuleGroup> = new Map();
  readonly labels: Map<string, LabelRule> = new Map();
  readonly schedulers: Map<string, Scheduler>;
  /** The last finished operator of each region, by region ID. */
  readonly operators: Map<bigint, FinishedOperator> = new Map();
  readonly settings: PdServerConfig;
  readonly #clock: Clock;

  constructor(clock: Clock, replicas: number) {
    this.#clock = clock;
    this.schedulers = new Map(SCHEDULERS.map((name) => [name, { pausedUntilMs: 0 }]));
    this.settings = {
      "schedule": {
        "leader-schedule-limit": 4,
        "region-schedule-limit": 2048,
        "replica-schedule-limit": 64,
        "merge-schedule-limit": 8,
        "hot-region-schedule-limit": 4,
        "max-merge-region-size": 54,
        "max-merge-region-keys": 540_000,
        "enable-cross-table-merge": "true",
      },
      "replication": {
        "max-replicas": replicas,
        "location-labels": "",
        "enable-placement-rules": "true",
        "isolation-level": "",
      },
      "pd-server": { "key-type": "table", "min-resolved-ts-persistence-interval": "1s" },
    };
    this.setRule({
      group_id: "pd",
      id: "default",
      start_key: "",
      end_key: "",
      role: "voter",
      is_witness: false,
      count: replicas,
    });
  }

  setRule(rule: PlacementRule): void {
    this.rules.set(ruleKey(rule.group_id, rule.id), rule);
  }

  rule(group: string, id: string): PlacementRule | undefined {
    return this.rules.get(ruleKey(group, id));
  }

  deleteRule(group: string, id: string): void {
    this.rules.delete(ruleKey(group, id));
  }

  /** Rules in the order in which PD applies them. */
  sortedRules(): PlacementRule[] {
    const indexOf = (rule: PlacementRule): number => this.groups.get(rule.group_id)?.index ?? 0;
    return [...this.rules.values()].sort((a, b) =>
      indexOf(a) - indexOf(b) || compare(a.group_id, b.group_id) || (a.index ?? 0) - (b.index ?? 0) ||
      compare(a.id, b.id)
    );
  }

  isPaused(name: string): boolean {
    return (this.schedulers.get(name)?.pausedUntilMs ?? 0) > this.#clock.wallNow();
  }

  serialize(): SerializedScheduling {
    const { rules, groups, labels, schedulers, settings } = this;
    return {
      rules: [...rules],
      groups: [...groups],
      labels: [...labels],
      schedulers: [...schedulers],
      settings,
    };
  }

  restore(saved: SerializedScheduling): void {
    replaceEntries(this.rules, saved.rules);
    replaceEntries(this.groups, saved.groups);
    replaceEntries(this.labels, saved.labels);
    replaceEntries(this.schedulers, saved.schedulers);
    Object.assign(this.settings, saved.settings);
  }
}

export function replaceEntries<V>(map: Map<string, V>, entries: Iterable<readonly [string, V]>): void {
  map.clear();
  for (const [key, value] of entries) map.set(key, value);
}

function ruleKey(group: string, id: string): string {
  return JSON.stringify([group, id]);
}

function compare(a: string, b: string): number {
  return a < b ? -1 : Number(a > b);
}

const SCHEDULERS = [
  "balance-hot-region-scheduler",
  "balance-leader-scheduler",
  "balance-region-scheduler",
  "evict-slow-store-scheduler",
] as const;
