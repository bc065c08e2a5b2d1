// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type Client, codec } from "../../mod.ts";
import type { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { poll } from "../../tools/cluster/poll.ts";
import { runtimeBinary, type RuntimeName, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { ACCOUNTS, ACCOUNTS_PREFIX, type CallRecord, INITIAL_BALANCE } from "./report.ts";

/** A process that runs `client.ts`, and the calls that it has completed so far. */
export class Worker {
  readonly name: string;
  readonly calls: CallRecord[] = [];
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown[]>;

  private constructor(name: string, program: string, args: readonly string[]) {
    const child = spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] });
    createInterface({ input: child.stdout }).on("line", (line) => this.calls.push(JSON.parse(line)));
    this.name = name;
    this.#child = child;
    this.#closed = once(child, "close");
  }

  static async start(runtime: RuntimeName, cluster: LocalCluster, seed: number): Promise<Worker> {
    const name = `${runtime}${seed}`;
    const script = join(import.meta.dirname ?? ".", "client.ts");
    const args = [script, cluster.pdAddresses.join(), name, `${seed}`, cluster.spec.apiVersion];
    return new Worker(name, await runtimeBinary(runtime), [...SCRIPT_ARGUMENTS[runtime], ...args]);
  }

  /** Describes the outcomes of its calls. */
  summary(): string {
    const byOutcome = Map.groupBy(this.calls, ({ outcome }) => outcome);
    return `${this.name} ${
      [...byOutcome].map(([outcome, { length }]) => `${outcome}: ${length}`).join(", ")
    }`;
  }

  assertRunning(): void {
    assert.equal(this.#child.exitCode ?? this.#child.signalCode, null, `${this.name} has crashed`);
  }

  /** Waits for the worker to finish its calls. Fails if it saw a wrong result. */
  async finish(): Promise<void> {
    this.#child.stdin?.end();
    assert.deepEqual(await this.#closed, [0, null], `${this.name} has failed, see its output`);
  }

  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#closed;
  }
}

/** Waits until each worker has started and completed a call of each kind. */
export async function waitForCalls(
  workers: readonly Worker[],
  { expectation, phase, apiVersion }: {
    readonly expectation: "return" | "succeed";
    readonly phase: string;
    readonly apiVersion: string;
  },
): Promise<void> {
  // API V1 cannot mix raw and transactional keys.
  const kinds = apiVersion === "v2" ? ["raw read", "raw write", "transaction"] : ["transaction"];
  const startTime = Date.now();
  const isMatch = ({ startedAt, outcome }: CallRecord) =>
    startedAt > startTime && (expectation === "return" || outcome === "ok");
  for (const worker of workers) {
    for (const kind of kinds) {
      await poll(`${kind}s ${expectation} in ${worker.name} ${phase}`, () => {
        worker.assertRunning();
        return worker.calls.some((call) => call.kind === kind && isMatch(call));
      });
    }
  }
  console.log(`calls ${expectation} ${phase}: ${Date.now() - startTime} ms`);
}

export async function openAccounts(client: Client): Promise<void> {
  await client.transaction((txn) => {
    const accounts = txn.sub(ACCOUNTS_PREFIX, { key: codec.utf8, value: codec.int64 });
    for (const key of ACCOUNTS) accounts.put(key, INITIAL_BALANCE);
  });
}

export async function totalBalance(client: Client): Promise<bigint> {
  return await client.transaction(async (txn) => {
    const accounts = txn.sub(ACCOUNTS_PREFIX, { key: codec.utf8, value: codec.int64 });
    const balances = await accounts.batchGet(ACCOUNTS);
    return ACCOUNTS.reduce((total, key) => total + (balances.get(key) ?? 0n), 0n);
  });
}
