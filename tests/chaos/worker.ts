// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { runtimeBinary, type RuntimeName, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import type { CallRecord } from "./report.ts";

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
