// SPDX-License-Identifier: Apache-2.0

import { checkNumber } from "../config/checks.ts";
import type { CallOptions } from "../types.ts";
import type { KeyspaceCalls, PdKeyspace, PdKeyspaceState } from "./api/keyspaces.ts";
import type { PdRun } from "./connection/link.ts";

/**
 * The keyspaces of an API V2 cluster. On a cluster without keyspaces, calls fail with `unsupported`
 * or a `server` error.
 */
export class PdKeyspaces {
  readonly #calls: KeyspaceCalls;
  readonly #run: PdRun;

  /** @internal */
  constructor(calls: KeyspaceCalls, run: PdRun) {
    this.#calls = calls;
    this.#run = run;
  }

  /** Looks up a keyspace by name, in any state; undefined if it does not exist. */
  get(name: string, options: CallOptions = {}): Promise<PdKeyspace | undefined> {
    return this.#run("pd.keyspaces.get", options, (call) => this.#calls.byName(name, call));
  }

  /** Looks up a keyspace by ID, in any state; undefined if it does not exist. */
  getById(id: number, options: CallOptions = {}): Promise<PdKeyspace | undefined> {
    return this.#run("pd.keyspaces.getById", options, (call) => this.#calls.byId(checkKeyspaceId(id), call));
  }

  /** Looks up an enabled keyspace; fails with `keyspace-not-found` if it is missing or in another state. */
  getEnabled(name: string, options: CallOptions = {}): Promise<PdKeyspace> {
    return this.#run("pd.keyspaces.getEnabled", options, (call) => this.#calls.enabled(name, call));
  }

  /** Lists all keyspaces in order of their ids, a page at a time; `timeoutMs` applies per page. */
  async *list(options: CallOptions = {}): AsyncGenerator<PdKeyspace, void> {
    for (let startId = 0; startId <= MAX_ID;) {
      const from = startId;
      const page = await this.#run(
        "pd.keyspaces.list",
        options,
        (call) => this.#calls.page(from, PAGE, call),
      );
      yield* page;
      const last = page.at(-1);
      if (last === undefined || page.length < PAGE) return;
      startId = last.id + 1;
    }
  }

  /** Changes a keyspace's state; PD rejects invalid transitions. */
  setState(id: number, state: PdKeyspaceState, options: CallOptions = {}): Promise<PdKeyspace> {
    return this.#run("pd.keyspaces.setState", options, (call) => {
      if (!STATE_NAMES.includes(state)) {
        throw new RangeError(`Cannot use "${state}" as a state: expected one of ${STATE_NAMES.join(", ")}`);
      }
      return this.#calls.update(checkKeyspaceId(id), state, call);
    });
  }
}

function checkKeyspaceId(id: number): number {
  return checkNumber("id", id, { min: 0, max: MAX_ID, isWhole: true });
}

const STATE_NAMES: readonly string[] = [
  "enabled",
  "disabled",
  "archived",
  "tombstone",
] satisfies PdKeyspaceState[];
const MAX_ID = 0xff_ffff;
const PAGE = 100;
