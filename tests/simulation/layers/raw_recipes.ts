// SPDX-License-Identifier: Apache-2.0
// The recipes that use atomic raw calls, imported from their pages, and the guarantees that those pages state.

import assert from "node:assert/strict";
import type { Client } from "../../../mod.ts";
import type { Simulation } from "../simulation.ts";
import { importRecipe, section } from "./recipe_module.ts";
import type { Workload } from "./workload.ts";

const limiters = await importRecipe<{
  open(client: Client): (user: string, limit: typeof LIMIT) => Promise<boolean>;
}>("rate-limiter.md", (code) =>
  `import { codec } from "@tikv/client";
  export function open(client) { ${section(code, "const limits", "const results")} return isAllowed; }`);

const LIMIT = { perMinute: 6, burst: 3 };

/** All clients together allow no more than the burst and the rate, and an idle user regains the burst. */
export class RateLimiterWorkload implements Workload {
  static readonly isRaw = true;
  readonly splitKeys = [];
  readonly hotPrefix = "limit/";
  readonly #sim: Simulation;
  readonly #startedAt: number;
  #allowed = 0;

  constructor(sim: Simulation) {
    limiters.bind(this.#sim = sim);
    this.#startedAt = sim.clock.now();
  }

  async step(client: Client): Promise<void> {
    if (!await limiters.open(client)("ada", LIMIT)) return await this.#sim.sleep(1_000);
    const minutes = (this.#sim.clock.now() - this.#startedAt) / 60_000;
    assert.ok(++this.#allowed <= LIMIT.burst + minutes * LIMIT.perMinute, "too many requests are allowed");
  }

  async check(client: Client): Promise<void> {
    const calls = Array.from({ length: 2 * LIMIT.burst }, () => limiters.open(client)("ada", LIMIT));
    assert.equal((await Promise.all(calls)).filter(Boolean).length, LIMIT.burst);
  }
}

// Every read renews its session, so that renewals race with logouts.
const logins = await importRecipe<{
  open(client: Client): {
    sessions: { delete(id: string): Promise<void> };
    createSession(user: string): Promise<string>;
    userOf(id: string): Promise<string | undefined>;
  };
}>("sessions.md", (code) =>
  `import { codec } from "@tikv/client";
  export function open(client) {
    ${section(code, "const TTL_SECONDS", "const id = await").replace("TTL_SECONDS / 2", "Infinity")}
    return { sessions, createSession, userOf };
  }`);

/** A renewal never restores a session after its logout. */
export class SessionsWorkload implements Workload {
  static readonly isRaw = true;
  readonly splitKeys = [];
  readonly hotPrefix = "session/";
  readonly #sim: Simulation;
  readonly #active: string[] = [];
  readonly #loggedOut: string[] = [];

  constructor(sim: Simulation) {
    logins.bind(this.#sim = sim);
  }

  /** Sessions are created before the faults: a delayed attempt of a raw `put()` can land after its retry. */
  async start(client: Client): Promise<void> {
    while (this.#active.length < 100) this.#active.push(await logins.open(client).createSession("ada"));
  }

  async step(client: Client): Promise<void> {
    const { sessions, userOf } = logins.open(client);
    const id = this.#active.at(-1) ?? "none";
    const logOut = async (): Promise<void> => {
      await this.#sim.sleep(30 * this.#sim.random.next());
      await sessions.delete(id);
      if (this.#active.at(-1) === id) this.#active.pop();
      this.#loggedOut.push(id);
    };
    await Promise.all([userOf(id), logOut()]);
  }

  async check(client: Client): Promise<void> {
    const { createSession, userOf } = logins.open(client);
    assert.equal(await userOf(await createSession("bob")), "bob");
    for (const id of this.#loggedOut) assert.equal(await userOf(id), undefined, "a session was restored");
  }
}
