// SPDX-License-Identifier: Apache-2.0
// Bugs reported against other TiKV clients, ported to this one.

import type { KnownBug } from "./known_bug.ts";

export const OTHER_CLIENTS: readonly KnownBug[] = [
  {
    name: "async-commit-fallback-ignored",
    effect: "A transaction is reported as committed, but a lock resolver can roll it back",
    from: "pingcap/tidb#33641, tikv/client-go#492",
    patches: [{
      file: "src/txn/commit/prewrite.ts",
      text: "if (response.minCommitTs === 0n) state.fallBack();\n    else state.",
      replacement: "state.",
    }],
    caughtBy: {
      file: "tests/protocol/txn/commit/one_phase_test.ts",
      filter: "if the commitTs would exceed max_commit_ts",
      failure: "+ 'async', + 1 - '2pc', - 2",
    },
  },
  {
    name: "lock-ttl-checked-at-zero",
    effect: "The locks of a crashed client never expire",
    from: "pingcap/tidb#24384, tikv/client-c#73",
    patches: [{
      file: "src/txn/locks/resolve_pass.ts",
      text: "currentTs: isUnconditional ? MAX_TS : currentTs,",
      replacement: "currentTs: 0n,",
    }],
    caughtBy: {
      file: "tests/unit/txn/locks/lock_resolver_test.ts",
      filter: "rolled back only after its primary's TTL expires",
      failure: "1 !== 0 assert.equal(late.waitMs, 0)",
    },
  },
  {
    name: "async-commit-not-recovered",
    effect: "The async commit locks of a crashed client cannot be resolved",
    from: "pingcap/tidb#59494, tikv/client-rust#519",
    patches: [{
      file: "src/txn/locks/lock_decision.ts",
      text: '"alive, async commit, expired": "recover",',
      replacement: '"alive, async commit, expired": "fail",',
    }],
    caughtBy: {
      file: "tests/unit/txn/locks/lock_resolver_test.ts",
      filter: "an abandoned async commit",
      failure: '"alive, async commit, expired"',
    },
  },
  {
    name: "pessimistic-lock-resolved-as-write",
    effect: "A pessimistic lock that was never prewritten blocks its key permanently",
    from: "tikv/client-rust#528",
    patches: [{
      file: "src/txn/locks/lock_decision.ts",
      text: '"finished, pessimistic": "release",',
      replacement: '"finished, pessimistic": "fail",',
    }],
    caughtBy: {
      file: "tests/unit/txn/locks/lock_resolver_test.ts",
      filter: "an expired pessimistic lock is released",
      failure: '"finished, pessimistic"',
    },
  },
  {
    name: "leaderless-region-not-invalidated",
    effect: "After a cluster restart, every retry goes to the same non-leader peers",
    from: "tikv/client-rust#479",
    patches: [{
      file: "src/region/call.ts",
      text: "regions.invalidate(region, this.#invalidReason());",
      replacement: "",
    }],
    caughtBy: { file: "tests/unit/region/region_error_test.ts", failure: "+ [] - [ - 'no-leader' - ]" },
  },
  {
    name: "stale-store-address",
    effect: "Requests to a relocated store use its old address until the process restarts",
    from: "tikv/client-rust#476",
    patches: [{
      file: "src/region/failure/effects.ts",
      text:
        "client.closeAddress((proxy ?? replica).peer.store.address);\n      stores.markNeedsCheck(store);",
      replacement: "",
    }],
    caughtBy: {
      file: "tests/unit/region/region_error_test.ts",
      failure: "+ [] - [ - { - address: 'store-1:20160'",
    },
  },
  {
    name: "backoff-exceeds-deadline",
    effect: "A backoff sleeps past the call's deadline",
    from: "tikv/client-java#412, tikv/client-java#457",
    patches: [{
      file: "src/async/operation/backoff.ts",
      text:
        "const waitMs = clampBackoffMs(Math.min(delayMs, options.maxMs ?? Infinity), this.#remainingMs());",
      replacement: "const waitMs: number | undefined = Math.min(delayMs, options.maxMs ?? Infinity);",
    }],
    caughtBy: {
      file: "tests/protocol/region/deadline_test.ts",
      filter: "a write succeeds if",
      failure: "after 4000 ms",
    },
  },
  {
    name: "retry-without-backoff",
    effect: "Requests to a busy server are retried without backoff",
    from: "tikv/client-rust#110",
    patches: [{
      file: "src/async/operation/backoff.ts",
      text: "const exponentialMs = Math.min(kind.capMs, base * 2 ** Math.min(state.attempts, 30));",
      replacement: "const exponentialMs = 0;",
    }],
    caughtBy: {
      file: "tests/unit/async/backoff_test.ts",
      filter: "without jitter, the backoff doubles",
      failure: "+ 0, + 0 - 2, - 4",
    },
  },
  {
    name: "backoffer-shared-across-regions",
    effect: "A multi-region call backs off as if one region had failed many times",
    from: "pingcap/tidb#17568, pingcap/tidb#25778",
    patches: [{
      file: "src/async/operation/backoff.ts",
      text: "return new Backoffer({ ...this.#options, deadline, budgetMs, assertMayWait }, this);",
      replacement: "return deadline === undefined ? this : this;",
    }],
    caughtBy: {
      file: "tests/unit/async/backoff_test.ts",
      filter: "a fork resets the attempt counts",
      failure: "after 2 retries",
    },
  },
  {
    name: "timeout-reports-last-backoff",
    effect: "A timeout reports the last backoff reason instead of the longest",
    from: "tikv/client-go#415",
    patches: [{
      file: "src/async/operation/backoff.ts",
      text: "const longest = this.longest ?? { reason: name, ...failure };",
      replacement: "const longest = { reason: name, ...failure };",
    }],
    caughtBy: {
      file: "tests/unit/async/backoff_test.ts",
      filter: "the reason with the longest total backoff",
      failure: "+ 'region-unavailable' - 'server-busy'",
    },
  },
  {
    name: "large-page-fails-scan",
    effect: "A scan fails if one page exceeds the response size limit",
    from: "tikv/client-rust#382, tikv/client-go#1704",
    patches: [{
      file: "src/plan/scan.ts",
      text: "if (rejectedLimit <= 1) return false;",
      replacement: "if (rejectedLimit > 0) return false;",
    }],
    caughtBy: {
      file: "tests/unit/plan/scan_test.ts",
      filter: "an oversized page is retried",
      failure: "TikvError: the response is too large",
    },
  },
  {
    name: "tso-stream-not-reopened",
    effect: "Every transaction fails when the TSO stream breaks",
    from: "surrealdb/surrealdb#2746",
    patches: [{
      file: "src/pd/tso/tso.ts",
      text: 'if (!isRetryable && actionOf(error) === "fail" && !hasGenericCode(error)) {',
      replacement: "if (!isRetryable) {",
    }],
    caughtBy: {
      file: "tests/protocol/pd/tso_test.ts",
      filter: "a broken stream is reopened",
      failure: "pd-1:2379): the connection was lost",
    },
  },
  {
    name: "stale-region-evicts-newer",
    effect: "After a split, requests are routed to a region that no longer contains the key",
    from: "tikv/client-rust#351, tikv/client-go#1980",
    patches: [{
      file: "src/region/cache/region_index.ts",
      text: "if (next.version > region.version) return undefined;",
      replacement: "",
    }],
    caughtBy: {
      file: "tests/unit/region/region_index_test.ts",
      failure: "- undefined assert.equal(right.insert(",
    },
  },
  {
    name: "heartbeat-outlives-transaction",
    effect: "Heartbeats extend the locks of a finished transaction, which blocks other transactions",
    from: "pingcap/tidb#26997, pingcap/tidb#20654",
    patches: [{
      file: "src/txn/heartbeat.ts",
      text: "this.#isClosed = true;\n    this.stop();",
      replacement: "",
    }],
    caughtBy: {
      file: "tests/unit/txn/heartbeat_test.ts",
      filter: "heartbeats stop on commit",
      failure: "rollback 2 !== 1",
    },
  },
  {
    name: "compare-and-swap-retried",
    effect: "A compare-and-swap whose response was lost is applied twice",
    from: "clients that retry every request whose response was lost",
    patches: [{
      file: "src/region/call.ts",
      text: "if (isResponseLost && !command.isIdempotent) {",
      replacement: "if (false) {",
    }],
    caughtBy: {
      file: "tests/protocol/raw/undetermined_test.ts",
      filter: "whose response is lost is not retried",
      failure: "expected a rejection",
    },
  },
  {
    name: "undetermined-commit-reported-failed",
    effect: "A commit whose response was lost is reported as failed, although it may have succeeded",
    from: "clients without an undetermined error",
    patches: [{
      file: "src/txn/commit/committer.ts",
      text: "if (child.isUndetermined) throw state.markUndetermined(error, operation);",
      replacement: "",
    }],
    caughtBy: {
      file: "tests/protocol/txn/run_transaction_test.ts",
      filter: "whose response is lost is not retried",
      failure: "AssertionError: TimeoutError",
    },
  },
];
