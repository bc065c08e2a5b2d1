// SPDX-License-Identifier: Apache-2.0
// Checks list-append histories with a Go port of Elle.

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { goProgram, type NativeProgram } from "../../tools/native_programs.ts";
import type { TxnRecord } from "../simulation/history.ts";
import type { Look } from "../simulation/appends.ts";
import { Judge } from "./checker.ts";

/** A read of a list, or an append if `append` is set. */
export interface ListStep {
  readonly list: string;
  readonly append?: number | undefined;
  readonly seen?: readonly number[] | undefined;
}

export interface ListTransaction {
  /** `info` means undetermined. */
  readonly fate: "ok" | "fail" | "info";
  readonly looks: readonly ListStep[];
}

export interface ListVerdict {
  readonly transactions: number;
  /** Names of the detected anomalies that the consistency model forbids. */
  readonly anomalies: readonly string[];
}

export class Elle extends Judge<unknown, ListVerdict> {
  judge(
    name: string,
    transactions: readonly ListTransaction[],
    model: "snapshot-isolation" | "serializable" = "snapshot-isolation",
  ): Promise<ListVerdict> {
    return this.ask({ name, model, transactions });
  }
}

/** Builds the checker. Needs Go and a C compiler, because Elle renders anomalies with a C library. */
export async function elleProgram(): Promise<NativeProgram> {
  const { stdout } = await promisify(execFile)("go", ["env", "CGO_ENABLED"]).catch(() => ({ stdout: "" }));
  if (stdout.trim() === "0") return { state: "absent", reason: "there is no C compiler for Go" };
  return await goProgram("tests/checkers/elle");
}

/** Groups list accesses by transaction, in Elle's format. */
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
