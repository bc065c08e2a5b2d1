// SPDX-License-Identifier: Apache-2.0
// Checks list-append histories with a Go port of Elle.

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { goProgram, type NativeProgram } from "../../tools/native_programs.ts";
import type { TxnRecord } from "../simulation/history.ts";
import type { ListAccess } from "../simulation/appends.ts";
import { Checker } from "./checker.ts";

/** A read of a list, or an append if `append` is set. */
export interface ListStep {
  readonly list: string;
  readonly append?: number | undefined;
  readonly seen?: readonly number[] | undefined;
}

export interface ListTransaction {
  /** `info` means undetermined. */
  readonly outcome: "ok" | "fail" | "info";
  readonly ops: readonly ListStep[];
}

export interface ElleResult {
  readonly transactions: number;
  /** Names of the detected anomalies that the consistency model forbids. */
  readonly anomalies: readonly string[];
}

export class Elle extends Checker<unknown, ElleResult> {
  check(
    name: string,
    transactions: readonly ListTransaction[],
    model: "snapshot-isolation" | "serializable" = "snapshot-isolation",
  ): Promise<ElleResult> {
    return this.request({ name, model, transactions });
  }
}

/** Builds the checker. Needs Go and a C compiler, because Elle renders anomalies with a C library. */
export async function elleProgram(): Promise<NativeProgram> {
  const { stdout } = await promisify(execFile)("go", ["env", "CGO_ENABLED"]).catch(() => ({ stdout: "" }));
  if (stdout.trim() === "0") return { state: "absent", reason: "there is no C compiler for Go" };
  return await goProgram("tests/checkers/elle");
}

/** Groups list accesses by transaction, in Elle's format. */
export function listTransactions(ops: readonly ListAccess[]): ListTransaction[] {
  const steps = new Map<TxnRecord, ListStep[]>();
  for (const { txn, list, observed, appends } of ops) {
    const txnSteps = steps.get(txn) ?? [];
    steps.set(txn, txnSteps);
    txnSteps.push({ list, seen: observed });
    if (appends) txnSteps.push({ list, append: txn.id });
  }
  return [...steps].map(([{ description, outcome }, txnSteps]) => ({
    outcome: description === "snapshot" || outcome === "committed"
      ? "ok"
      : outcome === "failed"
      ? "fail"
      : "info",
    ops: txnSteps,
  }));
}
