// SPDX-License-Identifier: Apache-2.0

export type MinCommitTsWriter = "heartbeat" | "commit";

/**
 * A transaction's min_commit_ts, which only increases. Once the commit begins, only the committer may raise
 * it, so that a late heartbeat cannot change the value that the commit uses.
 */
export class MinCommitTs {
  #value = 0n;
  #isCommitting = false;

  get value(): bigint {
    return this.#value;
  }

  beginCommit(): void {
    this.#isCommitting = true;
  }

  raise(ts: bigint, by: MinCommitTsWriter): void {
    if (by === "heartbeat" && this.#isCommitting) return;
    if (ts > this.#value) this.#value = ts;
  }
}
