// SPDX-License-Identifier: Apache-2.0
// The workload of `live_data_test.ts`, whose appends share a counter.

import assert from "node:assert/strict";
import type { Client } from "../../../mod.ts";
import { LogWorkload as Appends } from "../log_workload.ts";
import type { Simulation } from "../simulation.ts";
import type { Workload } from "./workload.ts";

export class LogWorkload implements Workload {
  readonly splitKeys = ["i", "j", "p"];
  readonly hotPrefix = "j";
  readonly #sim: Simulation;
  readonly #appends: Appends;
  readonly #stop = new AbortController();
  #following: Promise<void> = Promise.resolve();

  constructor(sim: Simulation) {
    this.#sim = sim;
    this.#appends = new Appends(sim.random, { followers: 2 });
  }

  start(client: Client): Promise<void> {
    this.#following = this.#appends.follow(client, this.#stop.signal);
    // Awaited in `check()`.
    this.#following.catch(() => {});
    return Promise.resolve();
  }

  step(client: Client): Promise<void> {
    return this.#appends.step(client);
  }

  async check(client: Client): Promise<void> {
    const anomalies = this.#appends.check(client, (ms) => this.#sim.sleep(ms));
    assert.deepEqual(await Promise.race([anomalies, this.#following]), []);
    this.#stop.abort();
    await this.#following;
  }
}
