// SPDX-License-Identifier: Apache-2.0
// Histories of transactions that read lists and append to them, and a port of Elle, which judges them.

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { goProgram, type NativeProgram } from "../../tools/native_programs.ts";
import type { TxnRecord } from "../simulation/history.ts";
import type { Look } from "../simulation/appends.ts";
import { Judge } from "./checker.ts";

/** A read of a list, or with `append` a number that is added to it. */
export interface ListStep {
  readonly list: string;
  readonly append?: number | undefined;
  readonly seen?: readonly number[] | undefined;
}

/** One transaction. */
export interface ListTransaction {
  /** Whether it was committed; `info` where nobody knows. */
  readonly fate: "ok" | "fail" | "info";
  readonly looks: readonly ListStep[];
}

/** What Elle says. */
export interface ListVerdict {
  readonly transactions: number;
  /** The names of the anomalies that the model forbids. */
  readonly anomalies: readonly string[];
}

/** Judges lists. */
export class Elle extends Judge<unknown, ListVerdict> {
  /** Judges one history. One at a time. */
  judge(
    name: string,
    transactions: readonly ListTransaction[],
    model: "snapshot-isolation" | "serializable" = "snapshot-isolation",
  ): Promise<ListVerdict> {
    return this.ask({ name, model, transactions });
  }
}

/** Builds it where Go and a C compiler are: it can draw what it finds, with a library in C. */
export async function elleProgram(): Promise<NativeProgram> {
  const { stdout } = await promisify(execFile)("go", ["env", "CGO_ENABLED"]).catch(() => ({ stdout: "" }));
  if (stdout.trim() === "0") return { state: "absent", reason: "there is no C compiler for Go" };
  return await goProgram("tests/checkers/elle");
}

/** What workers have seen, as Elle wants it. */
export function listTransactions(looks: readonly Look[]): ListTransaction[] {
  const steps = new Map<TxnRecord, ListStep[]>();
  for (const { txn, list, seen, appends } of looks) {
    const all = steps.get(txn) ?? [];
    steps.set(txn, all);
    all.push({ list, seen });
    if (appends) all.push({ list, append: txn.id });
  }
  return [...steps].map(([{ what, fate }, all]) => ({
    fate: what === "snapshot" || fate === "committed" ? "ok" : fate === "failed" ? "fail" : "info",
    looks: all,
  }));
}
