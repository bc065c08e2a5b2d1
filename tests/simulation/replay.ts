// SPDX-License-Identifier: Apache-2.0
// A serializability checker that covers range reads: it replays the committed transactions one at a time, in the
// order of their commit timestamps, and compares each read with what the transaction saw.

/** The data of the serial execution. */
export type State = Map<string, string>;

/** Replays one call on the state. Returns a description if a read's result differs. */
export type ReplayStep = (state: State) => string | void;

/** One run of a transaction's callback. */
export interface Attempt {
  readonly startTs: bigint;
  readonly steps: ReplayStep[];
  /** The outcome reported to the client. */
  outcome: "committed" | "failed" | "unknown";
}

/** The stores' contents after a run. */
export interface StoredHistory {
  /** The commit timestamps of the transactions that have written a version, by start timestamp. */
  readonly commits: ReadonlyMap<bigint, bigint>;
  readonly final: State;
}

/** Returns the anomalies of a history, which starts with no data. */
export function replay(attempts: readonly Attempt[], { commits, final }: StoredHistory): string[] {
  const anomalies: string[] = [];
  const byCommitTs = new Map<bigint, Attempt[]>();
  for (const attempt of attempts) {
    const commitTs = commits.get(attempt.startTs);
    if (commitTs === undefined) continue;
    if (attempt.outcome === "failed") anomalies.push(`${attempt.startTs} failed, but its writes are stored`);
    byCommitTs.set(commitTs, [...byCommitTs.get(commitTs) ?? [], attempt]);
  }
  let state: State = new Map();
  const versions = [{ ts: 0n, state }];
  for (const [ts, sameTsAttempts] of [...byCommitTs].sort(([a], [b]) => a < b ? -1 : 1)) {
    // Stores choose the commit timestamps of async commit and 1PC, so ties occur. Any valid order is
    // accepted.
    while (sameTsAttempts.length > 0) {
      const runs = sameTsAttempts.map((attempt) => ({ attempt, ...run(attempt, state) }));
      const next = runs.find(({ difference }) => difference === undefined) ?? runs[0];
      if (next === undefined) break;
      if (next.difference !== undefined) {
        anomalies.push(`${next.attempt.startTs} at ${ts}: ${next.difference}`);
      }
      sameTsAttempts.splice(sameTsAttempts.indexOf(next.attempt), 1);
      state = next.after;
    }
    versions.push({ ts, state });
  }
  if (!isSame(state, final)) {
    anomalies.push("the stored data is not the result of the committed transactions");
  }
  for (const attempt of attempts) {
    if (attempt.outcome !== "committed" || commits.has(attempt.startTs)) continue;
    // A transaction that wrote no version must match a state at or after its startTs, and leave it unchanged.
    const hasMatchingSnapshot = versions.slice(versions.findLastIndex(({ ts }) => ts <= attempt.startTs))
      .some(
        ({ state }) => {
          const { difference, after } = run(attempt, state);
          return difference === undefined && isSame(state, after);
        },
      );
    if (!hasMatchingSnapshot) {
      anomalies.push(`${attempt.startTs} wrote nothing, and fits no state since its start`);
    }
  }
  return anomalies;
}

function run({ steps }: Attempt, before: State): { readonly after: State; readonly difference?: string } {
  const after = new Map(before);
  const [difference] = steps.flatMap((step) => step(after) ?? []);
  return difference === undefined ? { after } : { after, difference };
}

function isSame(a: State, b: State): boolean {
  return a.size === b.size && [...a].every(([key, value]) => b.get(key) === value);
}
