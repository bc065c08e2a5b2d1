// SPDX-License-Identifier: Apache-2.0
// Bugs that users of other TiKV clients had, as they would be in this one.

import type { KnownBug } from "./known_bug.ts";

export const OTHER_CLIENTS: readonly KnownBug[] = [
  {
    name: "async-commit-taken-for-done",
    effect: "A transaction is told as committed that whoever meets its locks rolls back",
    from: "pingcap/tidb#33641, tikv/client-go#492",
    changes: [{
      file: "src/txn/commit/prewrite.ts",
      text: "if (reply.minCommitTs === 0n) run.fallBack();\n    else run.",
      by: "run.",
    }],
    caughtBy: {
      file: "tests/protocol/txn/commit/one_phase_test.ts",
      filter: "if the commitTs would exceed max_commit_ts",
      failure: "+ 'async', + 1 - '2pc', - 2",
    },
  },
  {
    name: "lock-judged-at-zero",
    effect: "The locks of a client that died block their keys for ever",
    from: "pingcap/tidb#24384, tikv/client-c#73",
    changes: [{
      file: "src/txn/locks/lock_resolution.ts",
      text: "currentTs: isUnconditional ? MAX_TS : now,",
      by: "currentTs: 0n,",
    }],
    caughtBy: {
      file: "tests/unit/txn/locks/lock_resolver_test.ts",
      filter: "rolled back only after its primary's TTL expires",
      failure: "1 !== 0 assert.equal(late.waitMs, 0)",
    },
  },
  {
    name: "async-commit-not-recovered",
    effect: "Nobody can resolve the locks of an async commit whose owner is gone",
    from: "pingcap/tidb#59494, tikv/client-rust#519",
    changes: [{
      file: "src/txn/locks/lock_decision.ts",
      text: '"alive, async commit, expired": "recover",',
      by: '"alive, async commit, expired": "fail",',
    }],
    caughtBy: {
      file: "tests/unit/txn/locks/lock_resolver_test.ts",
      filter: "an abandoned async commit",
      failure: '"alive, async commit, expired"',
    },
  },
  {
    name: "pessimistic-lock-resolved-as-write",
    effect: "A lock that was taken and never written stays in the way",
    from: "tikv/client-rust#528",
    changes: [{
      file: "src/txn/locks/lock_decision.ts",
      text: '"over, pessimistic": "release",',
      by: '"over, pessimistic": "fail",',
    }],
    caughtBy: {
      file: "tests/unit/txn/locks/lock_resolver_test.ts",
      filter: "an expired pessimistic lock is released",
      failure: '"over, pessimistic"',
    },
  },
  {
    name: "region-kept-without-leader",
    effect: "After a restart of the cluster every retry goes to the same peers that do not lead",
    from: "tikv/client-rust#479",
    changes: [{
      file: "src/region/call.ts",
      text: "regions.invalidate(region, this.#invalidReason());",
      by: "",
    }],
    caughtBy: { file: "tests/unit/region/region_error_test.ts", failure: "+ [] - [ - 'no-leader' - ]" },
  },
  {
    name: "old-address-kept",
    effect: "A store that has moved is asked for at its old address until the process is restarted",
    from: "tikv/client-rust#476",
    changes: [{
      file: "src/region/failure/effects.ts",
      text:
        "client.closeAddress((proxy ?? replica).peer.store.address);\n      stores.markNeedsCheck(store);",
      by: "",
    }],
    caughtBy: {
      file: "tests/unit/region/region_error_test.ts",
      failure: "+ [] - [ - { - address: 'store-1:20160'",
    },
  },
  {
    name: "wait-beyond-deadline",
    effect: "A call with a time limit returns when its back-off is over",
    from: "tikv/client-java#412, tikv/client-java#457",
    changes: [{
      file: "src/async/operation/backoff.ts",
      text:
        "const waitMs = fittingWaitMs(Math.min(delayMs, options.maxMs ?? Infinity), deadline.remainingMs());",
      by: "const waitMs: number | undefined = Math.min(delayMs, options.maxMs ?? Infinity);",
    }],
    caughtBy: {
      file: "tests/protocol/region/deadline_test.ts",
      filter: "a write succeeds if",
      failure: "after 4000 ms",
    },
  },
  {
    name: "retry-without-wait",
    effect: "A server that is busy gets all requests again at once",
    from: "tikv/client-rust#110",
    changes: [{
      file: "src/async/operation/backoff.ts",
      text: "const full = Math.min(kind.capMs, base * 2 ** Math.min(state.attempts, 30));",
      by: "const full = 0;",
    }],
    caughtBy: {
      file: "tests/unit/async/backoff_test.ts",
      filter: "without jitter the wait doubles",
      failure: "+ 0, + 0 - 2, - 4",
    },
  },
  {
    name: "one-backoff-for-all-regions",
    effect: "A call to many regions waits as long as if one of them had failed many times",
    from: "pingcap/tidb#17568, pingcap/tidb#25778",
    changes: [{
      file: "src/async/operation/backoff.ts",
      text:
        "return new Backoffer({ ...this.#options, deadline, budgetMs: this.#budgetMs - this.#totalWaitMs }, this);",
      by: "return deadline === undefined ? this : this;",
    }],
    caughtBy: {
      file: "tests/unit/async/backoff_test.ts",
      filter: "a fork starts its curves anew",
      failure: "after 2 retries",
    },
  },
  {
    name: "last-reason-told",
    effect: "The error of a call whose time is up does not name what took the time",
    from: "tikv/client-go#415",
    changes: [{
      file: "src/async/operation/backoff.ts",
      text: "const { reason, lastCause } = this.longest ?? { reason: name, lastCause: cause };",
      by: "const { reason, lastCause } = { reason: name, lastCause: cause };",
    }],
    caughtBy: {
      file: "tests/unit/async/backoff_test.ts",
      filter: "the reason that took the longest",
      failure: "+ 'region-unavailable' - 'server-busy'",
    },
  },
  {
    name: "large-page-fails-scan",
    effect: "A scan fails when one of its pages is too large for an answer",
    from: "tikv/client-rust#382, tikv/client-go#1704",
    changes: [{
      file: "src/plan/scan.ts",
      text: "if (rejectedLimit <= 1) return false;",
      by: "if (rejectedLimit > 0) return false;",
    }],
    caughtBy: {
      file: "tests/unit/plan/scan_test.ts",
      filter: "an oversized page is retried",
      failure: "TikvError: the response is too large",
    },
  },
  {
    name: "timestamps-end-with-their-stream",
    effect: "Every transaction fails when the stream of timestamps breaks",
    from: "surrealdb/surrealdb#2746",
    changes: [{
      file: "src/pd/tso/tso.ts",
      text: 'if (!isRepeatable && actionOf(error) === "fail" && !isUncoded(error)) {',
      by: "if (!isRepeatable) {",
    }],
    caughtBy: {
      file: "tests/protocol/pd/tso_test.ts",
      filter: "a broken stream is reopened",
      failure: "pd-1:2379): the connection was lost",
    },
  },
  {
    name: "stale-region-covers-newer-ones",
    effect: "Requests for a key go to a region that has not had it since a split",
    from: "tikv/client-rust#351, tikv/client-go#1980",
    changes: [{
      file: "src/region/cache/region_index.ts",
      text: "if (next.version > region.version) return undefined;",
      by: "",
    }],
    caughtBy: {
      file: "tests/unit/region/region_index_test.ts",
      failure: "- undefined assert.equal(right.insert(",
    },
  },
  {
    name: "dead-transaction-kept-alive",
    effect: "The locks of a transaction that is over are kept alive, and everybody waits for them",
    from: "pingcap/tidb#26997, pingcap/tidb#20654",
    changes: [{
      file: "src/txn/heartbeat.ts",
      text: "this.#isClosed = true;\n    this.stop();",
      by: "",
    }],
    caughtBy: {
      file: "tests/unit/txn/heartbeat_test.ts",
      filter: "heartbeats stop on commit",
      failure: "rollback 2 !== 1",
    },
  },
  {
    name: "swap-sent-twice",
    effect: "A compare-and-swap whose answer was lost happens a second time",
    from: "clients that repeat any request whose answer was lost",
    changes: [{
      file: "src/region/call.ts",
      text: "if (isLost && !command.isIdempotent) {",
      by: "if (false) {",
    }],
    caughtBy: {
      file: "tests/protocol/raw/undetermined_test.ts",
      filter: "whose response is lost is not retried",
      failure: "it did not fail",
    },
  },
  {
    name: "lost-commit-is-a-failure",
    effect: "A commit whose answer was lost is told as failed, though it may be there",
    from: "clients that have no word for an unknown outcome",
    changes: [{
      file: "src/txn/commit/committer.ts",
      text: "if (child.isUndetermined) throw run.markUndetermined(error, operation);",
      by: "",
    }],
    caughtBy: {
      file: "tests/protocol/txn/run_transaction_test.ts",
      filter: "whose response is lost is not retried",
      failure: "AssertionError: TimeoutError",
    },
  },
];
