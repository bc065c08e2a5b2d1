// SPDX-License-Identifier: Apache-2.0
// PD's HTTP API for placement rules, rule groups and region labels.

import { compareBytes } from "../../../bytes/compare.ts";
import { parseHex } from "../../../bytes/hex.ts";
import { compareEnds } from "../../../bytes/key_range.ts";
import { decodeBytes } from "../../../bytes/memcomparable.ts";
import {
  type LabelRule,
  type PlacementRule,
  replaceEntries,
  type RuleGroup,
  type Scheduling,
} from "../../state/scheduling.ts";
import { regionById } from "./regions.ts";
import { type ApiRoutes, PdApiError, PlainText } from "./router.ts";

interface Bundle {
  readonly group_id: string;
  readonly group_index?: number;
  readonly group_override?: boolean;
  readonly rules?: readonly PlacementRule[] | null;
}

export const RULE_ROUTES: ApiRoutes = {
  "GET /pd/api/v1/config/rules": (_, { scheduling }) => scheduling.sortedRules(),
  "GET /pd/api/v1/config/rules/group/{group}": ({ vars }, { scheduling }) =>
    rulesOf(scheduling, vars["group"]),
  "GET /pd/api/v1/config/rule/{group}/{id}": ({ vars }, { scheduling }) => {
    const rule = scheduling.rule(vars["group"] ?? "", vars["id"] ?? "");
    if (rule === undefined) throw new PdApiError(404, "[PD:placement:ErrRuleNotFound]rule not found");
    return rule;
  },
  "POST /pd/api/v1/config/rule": ({ json }, { scheduling }) => {
    scheduling.setRule(checkRule(scheduling, json() as PlacementRule));
    return "Update rule successfully.";
  },
  "DELETE /pd/api/v1/config/rule/{group}/{id}": ({ vars }, { scheduling }) => {
    applyRuleChange(scheduling, () => scheduling.deleteRule(vars["group"] ?? "", vars["id"] ?? ""));
    return "Delete rule successfully.";
  },
  "POST /pd/api/v1/config/rules/batch": ({ json }, { scheduling }) => {
    const operations = json() as (PlacementRule & { action: string; delete_by_id_prefix?: boolean })[];
    for (const { action, ...rule } of operations) if (action === "add") checkRule(scheduling, rule);
    applyRuleChange(scheduling, () => {
      for (const { action, delete_by_id_prefix: byPrefix, ...rule } of operations) {
        if (action === "add") scheduling.setRule(rule);
        else if (byPrefix !== true) scheduling.deleteRule(rule.group_id, rule.id);
        else {
          for (const { id } of rulesOf(scheduling, rule.group_id)) {
            if (id.startsWith(rule.id)) scheduling.deleteRule(rule.group_id, id);
          }
        }
      }
    });
    return "Batch operations successfully.";
  },

  "GET /pd/api/v1/config/rule_groups": (_, { scheduling }) => bundlesOf(scheduling).map(groupJson),
  "GET /pd/api/v1/config/rule_group/{id}": ({ vars }, { scheduling }) => {
    const bundle = bundlesOf(scheduling).find(({ group_id }) => group_id === vars["id"]);
    if (bundle === undefined) throw new PdApiError(404, null);
    return groupJson(bundle);
  },
  "POST /pd/api/v1/config/rule_group": ({ json }, { scheduling }) => {
    const { id = "", index = 0, override = false } = json() as Partial<RuleGroup>;
    scheduling.groups.set(id, { id, index, override });
    return "Update rule group successfully.";
  },
  "DELETE /pd/api/v1/config/rule_group/{id}": ({ vars }, { scheduling }) => {
    scheduling.groups.delete(vars["id"] ?? "");
    return "Delete rule group successfully.";
  },

  "GET /pd/api/v1/config/placement-rule": (_, { scheduling }) => bundlesOf(scheduling),
  "GET /pd/api/v1/config/placement-rule/{group}": ({ vars }, { scheduling }) =>
    bundleOf(scheduling, vars["group"] ?? ""),
  "POST /pd/api/v1/config/placement-rule": ({ json, has }, { scheduling }) => {
    const bundles = json() as Bundle[];
    const rules = bundles.flatMap(({ group_id, rules }) =>
      (rules ?? []).map((rule) => checkRule(scheduling, { ...rule, group_id: rule.group_id || group_id }))
    );
    applyRuleChange(scheduling, () => {
      // Only the presence of `partial` matters, not its value.
      const isReplaced = (id: string): boolean =>
        !has("partial") || bundles.some(({ group_id }) => group_id === id);
      for (const rule of scheduling.sortedRules()) {
        if (isReplaced(rule.group_id)) scheduling.deleteRule(rule.group_id, rule.id);
      }
      for (const id of [...scheduling.groups.keys()]) if (isReplaced(id)) scheduling.groups.delete(id);
      for (const { group_id: id, group_index: index = 0, group_override: override = false } of bundles) {
        if (index !== 0 || override) scheduling.groups.set(id, { id, index, override });
      }
      for (const rule of rules) scheduling.setRule(rule);
    });
    return "Update rules and groups successfully.";
  },

  "GET /pd/api/v1/config/region-label/rules": (_, { scheduling }) => [...scheduling.labels.values()],
  "GET /pd/api/v1/config/region-label/rules/ids": ({ json }, { scheduling }) =>
    (json() as string[]).flatMap((id) => scheduling.labels.get(id) ?? []),
  "GET /pd/api/v1/config/region-label/rule/{id}": ({ vars }, { scheduling }) => {
    const rule = scheduling.labels.get(vars["id"] ?? "");
    if (rule === undefined) throw new PdApiError(404, null);
    return rule;
  },
  "POST /pd/api/v1/config/region-label/rule": ({ json }, { scheduling }) => {
    setLabelRules(scheduling, [json() as LabelRule]);
    return "Update region label rule successfully.";
  },
  "PATCH /pd/api/v1/config/region-label/rules": ({ json }, { scheduling }) => {
    // Go encodes an empty slice as null.
    const body = json() as { sets?: LabelRule[] | null; deletes?: string[] | null };
    const [sets, deletes] = [body.sets ?? [], body.deletes ?? []];
    for (const rule of sets) checkLabelRule(rule);
    for (const id of deletes) scheduling.labels.delete(id);
    setLabelRules(scheduling, sets);
    return "Update region label rules successfully.";
  },
  "DELETE /pd/api/v1/config/region-label/rule/{id}": ({ vars }, { scheduling }) => {
    const id = vars["id"] ?? "";
    if (!scheduling.labels.delete(id)) {
      const message = `[PD:region:ErrRegionRuleNotFound]region label rule not found for id ${id}`;
      throw new PdApiError(404, message);
    }
    return new PlainText("Delete rule successfully.");
  },
  "GET /pd/api/v1/region/id/{id}/labels": ({ vars }, cluster) => {
    const region = regionById(cluster, vars["id"]);
    const covers = ({ data }: LabelRule): boolean =>
      data.some(({ start_key, end_key }) =>
        compareBytes(parseHex(start_key), region.start) <= 0 &&
        compareEnds(parseHex(end_key), region.end) >= 0
      );
    const labels = new Map<string, string>();
    for (const rule of [...cluster.scheduling.labels.values()].sort((a, b) => a.index - b.index)) {
      if (covers(rule)) { for (const { key, value } of rule.labels) labels.set(key, value); }
    }
    return [...labels].map(([key, value]) => ({ key, value }));
  },
};

function rulesOf(scheduling: Scheduling, group: string | undefined): PlacementRule[] {
  return scheduling.sortedRules().filter(({ group_id }) => group_id === group);
}

function bundleOf(scheduling: Scheduling, id: string): Required<Bundle> {
  const { index = 0, override = false } = scheduling.groups.get(id) ?? {};
  return { group_id: id, group_index: index, group_override: override, rules: rulesOf(scheduling, id) };
}

/** The groups that are configured or have rules, in the order in which PD applies them. */
function bundlesOf(scheduling: Scheduling): Required<Bundle>[] {
  const ids = new Set([
    ...scheduling.groups.keys(),
    ...scheduling.sortedRules().map((rule) => rule.group_id),
  ]);
  return [...ids].map((id) => bundleOf(scheduling, id))
    .sort((a, b) => a.group_index - b.group_index || Number(a.group_id > b.group_id) * 2 - 1);
}

function groupJson({ group_id: id, group_index: index, group_override: override }: Required<Bundle>): object {
  return { id, ...(index === 0 ? {} : { index }), ...(override ? { override } : {}) };
}

/** Applies a change, and reverts it if some key is left with only learner rules (`checkApplyRules`). */
function applyRuleChange(scheduling: Scheduling, change: () => void): void {
  const savedState = { rules: new Map(scheduling.rules), groups: new Map(scheduling.groups) };
  change();
  const isCovered = [...scheduling.rules.values()].some(({ start_key, end_key, role }) =>
    start_key === "" && end_key === "" && role !== "learner"
  );
  if (isCovered || coversKeySpace(scheduling)) return;
  replaceEntries(scheduling.rules, savedState.rules);
  replaceEntries(scheduling.groups, savedState.groups);
  const reason = 'no rule for range {"", ""}';
  throw new PdApiError(500, `[PD:placement:ErrBuildRuleList]build rule list failed, ${reason}`);
}

/** Whether the non-learner rules cover the whole key space. */
function coversKeySpace(scheduling: Scheduling): boolean {
  const ranges = [...scheduling.rules.values()].filter(({ role }) => role !== "learner")
    .map(({ start_key, end_key }) => ({ start: parseHex(start_key), end: parseHex(end_key) }))
    .sort((a, b) => compareBytes(a.start, b.start));
  let coveredEnd: Uint8Array = new Uint8Array(0);
  for (const { start, end } of ranges) {
    if (compareBytes(start, coveredEnd) > 0) return false;
    if (end.length === 0) return true;
    if (compareBytes(end, coveredEnd) > 0) coveredEnd = end;
  }
  return false;
}

function checkRule(scheduling: Scheduling, rule: PlacementRule): PlacementRule {
  const invalidRule = (reason: string): PdApiError =>
    new PdApiError(400, `[PD:placement:ErrRuleContent]invalid rule content, ${reason}`);
  const [start, end] = [parseHexKey(rule.start_key), parseHexKey(rule.end_key)];
  if (end.length > 0 && compareBytes(end, start) <= 0) {
    throw invalidRule("endKey should be greater than startKey");
  }
  const keyType = scheduling.settings["pd-server"]?.["key-type"];
  if (keyType !== "raw") {
    for (const [name, key] of [["start", start], ["end", end]] as const) {
      try {
        if (key.length > 0) decodeBytes(key);
      } catch {
        throw invalidRule(
          `${name} key should be encoded in ${keyType} mode: insufficient bytes to decode value`,
        );
      }
    }
  }
  if (!rule.group_id) throw invalidRule("group ID should not be empty");
  if (!rule.id) throw invalidRule("ID should not be empty");
  if (!["voter", "leader", "follower", "learner"].includes(rule.role)) {
    throw invalidRule(`invalid role ${rule.role}`);
  }
  if (!(rule.count > 0)) throw invalidRule(`invalid count ${rule.count}`);
  if (rule.role === "leader" && rule.count > 1) {
    throw invalidRule(`define multiple leaders by count ${rule.count}`);
  }
  return rule;
}

function checkLabelRule(rule: LabelRule): void {
  const invalidRule = (reason: string): PdApiError =>
    new PdApiError(400, `[PD:region:ErrRegionRuleContent]invalid region rule content, ${reason}`);
  if (!rule.id) throw invalidRule("empty rule id");
  if (!rule.labels?.length) throw invalidRule("no region labels");
  if (rule.rule_type !== "key-range") throw invalidRule(`invalid rule type: ${rule.rule_type}`);
  if (!rule.data?.length) throw invalidRule("no key ranges");
  for (const { start_key, end_key } of rule.data) {
    const [start, end] = [parseHexKey(start_key), parseHexKey(end_key)];
    if (end.length > 0 && compareBytes(end, start) <= 0) {
      throw invalidRule("endKey should be greater than startKey");
    }
  }
}

function setLabelRules(scheduling: Scheduling, rules: readonly LabelRule[]): void {
  for (const rule of rules) checkLabelRule(rule);
  for (const rule of rules) scheduling.labels.set(rule.id, rule);
}

function parseHexKey(text: string): Uint8Array {
  try {
    return parseHex(text);
  } catch {
    throw new PdApiError(400, `[PD:hex:ErrHexDecodingString]decode string ${text} error`);
  }
}
