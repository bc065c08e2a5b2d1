// SPDX-License-Identifier: Apache-2.0

import type { CallOptions } from "../types.ts";
import type { HttpCalls, PdLabelRule, PdLabelRuleInput } from "./api/http.ts";
import type { PdRun } from "./connection/link.ts";

/** The region label rules of a cluster. */
export class PdLabels {
  readonly #calls: HttpCalls;
  readonly #run: PdRun;

  /** @internal */
  constructor(calls: HttpCalls, run: PdRun) {
    this.#calls = calls;
    this.#run = run;
  }

  /** Lists the rules that overlap this client's keyspace. */
  list(options: CallOptions = {}): Promise<PdLabelRule[]> {
    return this.#run("pd.labels.list", options, (call) => this.#calls.labels(call));
  }

  /**
   * Creates or replaces a rule. A `misuse` error while the client's `mode` is unknown.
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
    return this.#run("pd.labels.set", options, (call) => this.#calls.setLabels(rule, call));
  }

  /** Deletes a rule. Returns whether it existed. */
  delete(id: string, options: CallOptions = {}): Promise<boolean> {
    return this.#run("pd.labels.delete", options, (call) => this.#calls.deleteLabels(id, call));
  }
}
