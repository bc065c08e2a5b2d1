// SPDX-License-Identifier: Apache-2.0
// Histories of raw data, and porcupine, which judges them.

import { Judge } from "./checker.ts";

/** One operation on a key. Values are absent where there is none. */
export interface RawOperation {
  readonly key: string;
  readonly kind: "get" | "put" | "swap";
  /** What is written. */
  readonly value?: string | undefined;
  /** What a swap takes the place of. */
  readonly expect?: string | undefined;
  /** What a read or a swap has found. */
  readonly found?: string | undefined;
  readonly isSwapped?: boolean | undefined;
  readonly call: number;
  /** Absent where nobody knows whether it has happened, or will. */
  readonly return?: number | undefined;
}

/** What porcupine says. */
export interface Verdict {
  readonly name: string;
  readonly operations: number;
  /** Keys whose history cannot be that of one copy. */
  readonly illegal: readonly string[];
  /** Keys that took too long to judge. */
  readonly undecided: readonly string[];
}

/** Judges raw data. */
export class Porcupine extends Judge<unknown, Verdict> {
  /** Judges one history. One at a time. */
  judge(name: string, operations: readonly RawOperation[]): Promise<Verdict> {
    return this.ask({ name, operations });
  }
}
