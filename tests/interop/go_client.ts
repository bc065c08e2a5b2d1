// SPDX-License-Identifier: Apache-2.0
// Drives client-go in a subprocess, through the Go program's `serve` command.

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { hex, parseHex } from "../../src/bytes/hex.ts";
import {
  type CommitResult,
  type DriverBeginOptions,
  DriverError,
  type DriverLockOptions,
  type DriverScanOptions,
  type Entries,
  type SnapshotDriver,
  type TxnClientDriver,
  type TxnDriver,
  type ValueMap,
} from "./txn_client.ts";

export interface GoClientOptions {
  readonly pd: readonly string[];
  readonly api: "v1" | "v2";
  readonly keyspace?: string | undefined;
  /** A directory with `ca.pem`, `cert.pem` and `key.pem`. */
  readonly tls?: string | undefined;
}

/** Selects client-go's Start, Retry, Cancel or DoneAggressiveLocking. */
export type FairStep = "start" | "retry" | "cancel" | "done";

interface PendingCall {
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

export class GoClient implements TxnClientDriver {
  readonly name = "client-go";
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #pending = new Map<number, PendingCall>();
  readonly #exited: Promise<void>;
  #stderr = "";
  #calls = 0;
  #txns = 0;

  private constructor(child: ChildProcessWithoutNullStreams, ready: () => void) {
    this.#child = child;
    child.stderr.setEncoding("utf8").on("data", (text: string) => this.#stderr += text);
    // Writes fail once the process is killed.
    child.stdin.on("error", () => {});
    createInterface({ input: child.stdout, crlfDelay: Infinity }).on("line", (text) => {
      const line = JSON.parse(text) as Readonly<Record<string, unknown>>;
      if (line["ready"] === true) ready();
      else this.#settle(line);
    });
    this.#exited = new Promise((resolve) => {
      const end = (): void => {
        const error = new Error(`The Go program ended: ${this.#stderr}`);
        for (const { reject } of this.#pending.values()) reject(error);
        this.#pending.clear();
        resolve();
      };
      child.once("error", end).once("close", end);
    });
  }

  /** Resolves once client-go is connected. */
  static async start(path: string, options: GoClientOptions): Promise<GoClient> {
    const args = ["serve", "--pd", options.pd.join(","), "--api", options.api];
    if (options.keyspace !== undefined) args.push("--keyspace", options.keyspace);
    if (options.tls !== undefined) args.push("--tls", options.tls);
    const child = spawn(path, args, { stdio: ["pipe", "pipe", "pipe"] });
    const { promise: ready, resolve } = Promise.withResolvers<void>();
    const client = new GoClient(child, resolve);
    const startFailure = client.#exited.then(() => {
      throw new Error(`client-go cannot connect: ${client.#stderr}`);
    });
    // Avoids an unhandled rejection when the process exits after a successful start.
    startFailure.catch(() => {});
    await Promise.race([ready, startFailure]);
    return client;
  }

  call(op: string, fields: Readonly<Record<string, unknown>> = {}): Promise<unknown> {
    const id = ++this.#calls;
    return new Promise((resolve, reject) => {
      this.#pending.set(id, { resolve, reject });
      this.#child.stdin.write(`${JSON.stringify({ id, op, ...fields })}\n`);
    });
  }

  async timestamp(): Promise<bigint> {
    return BigInt(String(await this.call("timestamp")));
  }

  async begin(options: DriverBeginOptions & { readonly pipelined?: boolean } = {}): Promise<GoTxn> {
    const { mode, commit = "2pc", causal, startTs, failsOnLock, strict, pipelined } = options;
    const txn = `t${++this.#txns}`;
    const started = await this.call("begin", {
      txn,
      pessimistic: mode === "pessimistic",
      commit,
      causal,
      ts: startTs?.toString(),
      noResolve: failsOnLock,
      strict,
      pipelined,
    });
    return new GoTxn(this, txn, BigInt(String(started)));
  }

  snapshot(ts: bigint): SnapshotDriver {
    return createSnapshotDriver((op, fields) => {
      return this.call(`snap${op[0]?.toUpperCase()}${op.slice(1)}`, { ...fields, ts: ts.toString() });
    });
  }

  /** Runs GC, which resolves every lock up to `ts`. */
  async collectGarbage(ts: bigint): Promise<bigint> {
    return BigInt(String(await this.call("gc", { ts: ts.toString() })));
  }

  /** Simulates a crash. */
  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#exited;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // No graceful shutdown: open transactions were abandoned on purpose.
    await this.kill();
  }

  #settle(line: Readonly<Record<string, unknown>>): void {
    const pending = this.#pending.get(Number(line["id"]));
    this.#pending.delete(Number(line["id"]));
    const error = line["error"] as Readonly<Record<string, unknown>> | undefined;
    if (error === undefined) pending?.resolve(line["result"]);
    else if (error["kind"] === "panic") pending?.reject(new Error(String(error["message"])));
    else pending?.reject(new DriverError(String(error["kind"]), String(error["message"]), error));
  }
}

export class GoTxn implements TxnDriver {
  readonly startTs: bigint;
  readonly get: TxnDriver["get"];
  readonly batchGet: TxnDriver["batchGet"];
  readonly scan: TxnDriver["scan"];
  readonly #client: GoClient;
  readonly #name: string;

  constructor(client: GoClient, name: string, startTs: bigint) {
    this.startTs = startTs;
    this.#client = client;
    this.#name = name;
    ({ get: this.get, batchGet: this.batchGet, scan: this.scan } = createSnapshotDriver((op, fields) =>
      this.#callOp(op, fields)
    ));
  }

  async put(key: string, value: string): Promise<void> {
    await this.#callOp("put", { keys: [encode(key)], value: encode(value) });
  }

  async insert(key: string, value: string): Promise<void> {
    await this.#callOp("insert", { keys: [encode(key)], value: encode(value) });
  }

  async insertLocked(key: string, value: string, options: DriverLockOptions = {}): Promise<void> {
    await this.#callOp("insertLocked", {
      keys: [encode(key)],
      value: encode(value),
      ...toWaitOptions(options),
    });
  }

  async delete(key: string): Promise<void> {
    await this.#callOp("delete", { keys: [encode(key)] });
  }

  async assert(key: string, exists: boolean): Promise<void> {
    await this.#callOp("assert", { keys: [encode(key)], exists });
  }

  async lock(keys: readonly string[], options: DriverLockOptions = {}): Promise<ValueMap> {
    return (await this.lockFairly(keys, options)).found;
  }

  /**
   * Like `lock()`, but also returns `LockedWithConflictTS` of each key that was locked despite a write
   * conflict.
   */
  async lockFairly(
    keys: readonly string[],
    options: DriverLockOptions = {},
  ): Promise<{ readonly found: ValueMap; readonly conflicts: Readonly<Record<string, bigint>> }> {
    const { onlyIfExists } = options;
    const fields = { keys: keys.map(encode), onlyIfExists, ...toWaitOptions(options) };
    const locked = await this.#callOp("lock", fields) as {
      readonly values: ValueMap;
      readonly conflicts?: Readonly<Record<string, string>>;
    };
    const conflicts = Object.entries(locked.conflicts ?? {}).map(([key, ts]) => [decode(key), BigInt(ts)]);
    return { found: decodeValues(locked.values), conflicts: Object.fromEntries(conflicts) };
  }

  async fair(step: FairStep): Promise<void> {
    await this.#callOp("fair", { step });
  }

  /** Flushes the buffer of a pipelined transaction. */
  async flush(): Promise<void> {
    await this.#callOp("flush");
  }

  async commit(): Promise<CommitResult> {
    const { commitTs, path } = await this.#callOp("commit") as {
      commitTs: string;
      path: CommitResult["path"];
    };
    return { commitTs: BigInt(commitTs), path };
  }

  async rollback(): Promise<void> {
    await this.#callOp("rollback");
  }

  #callOp(op: string, fields: Readonly<Record<string, unknown>> = {}): Promise<unknown> {
    return this.#client.call(op, { txn: this.#name, ...fields });
  }
}

function createSnapshotDriver(
  call: (op: string, fields: Readonly<Record<string, unknown>>) => Promise<unknown>,
): SnapshotDriver {
  return {
    get: async (key) => {
      const value = await call("get", { keys: [encode(key)] });
      return value === null || value === undefined ? undefined : decode(String(value));
    },
    batchGet: async (keys) => decodeValues(await call("batchGet", { keys: keys.map(encode) }) as ValueMap),
    scan: async ({ start = "", end = "", limit, reverse }: DriverScanOptions = {}): Promise<Entries> => {
      const found = await call("scan", { start: encode(start), end: encode(end), limit, reverse });
      return (found as [string, string][]).map(([key, value]) => [decode(key), decode(value)]);
    },
  };
}

/** JSON cannot encode Infinity, so -1 means no timeout. */
function toWaitOptions({ waitMs = Infinity }: DriverLockOptions): { readonly waitMs: number } {
  return { waitMs: waitMs === Infinity ? -1 : waitMs };
}

function decodeValues(found: ValueMap): ValueMap {
  return Object.fromEntries(Object.entries(found).map(([key, value]) => [decode(key), decode(value)]).sort());
}

function encode(text: string): string {
  return hex(new TextEncoder().encode(text));
}

function decode(text: string): string {
  return new TextDecoder().decode(parseHex(text));
}
