// SPDX-License-Identifier: Apache-2.0

import type { CallOptions } from "../types.ts";
import type { HttpCalls, PdPlacementRule, PdPlacementRuleInput } from "./api/http.ts";
import type { PdRun } from "./connection/link.ts";

/** The placement rules of a cluster, which control the number and location of replicas. */
export class PdPlacement {
  readonly #calls: HttpCalls;
  readonly #run: PdRun;

  /** @internal */
  constructor(calls: HttpCalls, run: PdRun) {
    this.#calls = calls;
    this.#run = run;
  }

  /** Lists the rules that overlap this client's keyspace, in the order in which PD applies them. */
  list(options: CallOptions = {}): Promise<PdPlacementRule[]> {
    return this.#run("pd.placement.list", options, (call) => this.#calls.rules(call));
  }

  /**
   * Creates or replaces a rule; PD moves replicas in the background. An invalid rule, or an unknown client
   * `mode`, is a `misuse` error. Ranges of raw data in API V1 require `key-type = "raw"` in PD's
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
    return this.#run("pd.placement.set", options, (call) => this.#calls.setRule(rule, call));
  }

  /** Deletes a rule if it exists. Fails with a `server` error if that would leave keys without a rule. */
  delete(group: string, id: string, options: CallOptions = {}): Promise<void> {
    return this.#run("pd.placement.delete", options, (call) => this.#calls.deleteRule(group, id, call));
  }
}
