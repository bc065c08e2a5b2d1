// SPDX-License-Identifier: Apache-2.0
// Checks raw histories for linearizability with Porcupine.

import { Checker } from "./checker.ts";

/** An operation on one key. An undefined value means that the key does not exist. */
export interface RawOperation {
  readonly key: string;
  readonly kind: "get" | "put" | "swap";
  readonly value?: string | undefined;
  /** The expected value of a swap. */
  readonly expect?: string | undefined;
  /** The value that a get or a swap returned. */
  readonly found?: string | undefined;
  readonly isSwapped?: boolean | undefined;
  readonly call: number;
  /** Undefined if the outcome is undetermined: the operation may take effect at any later time. */
  readonly return?: number | undefined;
}

export interface PorcupineResult {
  readonly name: string;
  readonly operations: number;
  /** Keys whose history is not linearizable. */
  readonly illegal: readonly string[];
  /** Keys whose check timed out. */
  readonly undecided: readonly string[];
}

export class Porcupine extends Checker<unknown, PorcupineResult> {
  check(name: string, operations: readonly RawOperation[]): Promise<PorcupineResult> {
    return this.request({ name, operations });
  }
}
