// SPDX-License-Identifier: Apache-2.0
// Bugs fixed in this client.

import type { KnownBug, Patch } from "./known_bug.ts";

/** Skips the rollback of locks that an abandoned request acquires. */
const SKIP_LATE_LOCK_RELEASE: Patch = {
  file: "src/txn/pessimistic/pessimistic_rollback.ts",
  text: "let isStarted = false;",
  replacement: "return; let isStarted = false;",
};

export const OWN: readonly KnownBug[] = [
  {
    name: "abort-reason-hides-undetermined",
    effect: "An in-flight write that is aborted with a TikvError is reported as not applied",
    from: "e4e3ef0",
    patches: [{
      file: "src/region/call.ts",
      text: "(deadline.isAbortReason(error) || isMaybeExecuted(error))",
      replacement: "isMaybeExecuted(error)",
    }],
    caughtBy: {
      file: "tests/protocol/raw/undetermined_test.ts",
      filter: "aborting an in-flight RawPut",
      failure: "AssertionError: TikvError: An unrelated operation failed",
    },
  },
  {
    name: "lost-proposal-treated-as-rejected",
    effect: "A write whose Raft proposal has an unknown outcome is applied twice, or reported as not applied",
    from: "e4e3ef0",
    patches: [{
      file: "src/region/call.ts",
      text: "if (commitRisk !== undefined && command.isWrite) {",
      replacement: "if (false) {",
    }],
    caughtBy: {
      file: "tests/protocol/raw/undetermined_test.ts",
      filter: "an applied compare-and-swap is undetermined",
      failure: "expected an error of kind undetermined, got [object Object]",
    },
  },
  {
    name: "abandoned-lock-trusted",
    effect: "A transaction that abandons a lock request overwrites later commits of other transactions",
    from: "4c95b5e",
    patches: [{
      file: "src/txn/commit/prewrite.ts",
      text: "if (held === undefined || held.size === 0) return undefined;",
      replacement: "if (held !== null) return undefined;",
    }, SKIP_LATE_LOCK_RELEASE],
    caughtBy: {
      file: "tests/protocol/txn/locks/abandoned_locks_test.ts",
      filter: "is not overwritten",
      failure: "+ undefined - 'transaction'",
    },
  },
  {
    name: "abandoned-lock-trusted-in-simulation",
    effect: "The lost update of abandoned-lock-trusted, detected by a randomized simulation",
    from: "4c95b5e",
    patches: [{
      file: "src/txn/commit/prewrite.ts",
      text: "if (held === undefined || held.size === 0) return undefined;",
      replacement: "if (held !== null) return undefined;",
    }, SKIP_LATE_LOCK_RELEASE],
    caughtBy: {
      file: "tests/simulation/canceled_locks_test.ts",
      filter: "under faults",
      seed: 3,
      failure: "committed and 0 undetermined increments",
    },
  },
  {
    name: "shared-start-ts",
    effect:
      "Two transactions with the same read timestamp share a startTs, and one silently loses its writes",
    from: "4d54807",
    patches: [{
      file: "src/txn/begin.ts",
      text: "? session.oracle.timestamp(operation)",
      replacement:
        "? settings.startTs === undefined ? session.oracle.timestamp(operation) : Promise.resolve(settings.startTs)",
    }],
    caughtBy: {
      file: "tests/protocol/txn/snapshot_ts_test.ts",
      filter: "two transactions with the same read timestamp",
      failure: "secondTxn.startTs > firstTxn.startTs",
    },
  },
  {
    name: "future-start-ts",
    effect: "A timestamp ahead of PD's TSO crashes one store after another",
    from: "ed75c1c",
    patches: [{
      file: "src/txn/begin.ts",
      text: 'lockClock.assertPast(olderTs, operation, "begin at");',
      replacement: "undefined;",
    }],
    caughtBy: {
      file: "tests/protocol/txn/commit/future_timestamp_test.ts",
      filter: "a future timestamp is rejected",
      failure: "Missing expected rejection (RangeError)",
    },
  },
  {
    name: "gc-commit-reported-rolled-back",
    effect: "A transaction whose commit record was garbage-collected is reported as rolled back",
    from: "6399e6b",
    patches: [{
      file: "src/txn/locks/lock_resolver.ts",
      text: 'if (mayBeCollected) return { state: "unknown" };',
      replacement: "",
    }],
    caughtBy: {
      file: "tests/protocol/txn/gc_safe_point_test.ts",
      filter: "is unknown, not rolled back",
      failure: "+ 'rolled-back' - 'unknown'",
    },
  },
  {
    name: "commit-below-safe-point",
    effect: "A transaction below the GC safe point overwrites a later delete",
    from: "6399e6b",
    patches: [{
      file: "src/txn/snapshot/safe_point.ts",
      text: "return this.#check({ ts, maxAgeMs, message: commitErrorMessage }, operation, cachedAgeMs);",
      replacement: "return;",
    }],
    caughtBy: {
      file: "tests/protocol/txn/gc_safe_point_test.ts",
      filter: "a transaction below the safe point cannot overwrite",
      failure: "Missing expected rejection. await assert.rejects(run(txn.commit())",
    },
  },
  {
    name: "stale-safe-point-after-suspend",
    effect: "After a system suspend, reads return partially garbage-collected data",
    from: "1c36272",
    patches: [{
      file: "src/async/time/clock.ts",
      text: "this.#clock.wallNow() - this.#wallStartedAt - WALL_CLOCK_TOLERANCE_MS,",
      replacement: "0,",
    }],
    caughtBy: {
      file: "tests/unit/txn/snapshot/safe_point_test.ts",
      filter: "after a system suspend",
      failure: "Missing expected rejection (isTooOld)",
    },
  },
  {
    name: "stale-read-of-locked-key",
    effect: "A read of a locked key returns a stale value, which causes a lost update",
    from: "38872f0",
    patches: [{
      file: "src/txn/transaction/reads.ts",
      text: "return readTs === undefined || lock.forUpdateTs > readTs;",
      replacement: "return false;",
    }],
    caughtBy: {
      file: "tests/protocol/txn/locks/locked_reads_test.ts",
      filter: "a read-modify-write of a locked key",
      failure: "'2' !== '101'",
    },
  },
  {
    name: "destroy-range-skips-offline-stores",
    effect: "A destroyed range reappears from an offline store",
    from: "e2e872e",
    patches: [{
      file: "src/plan/store_targets.ts",
      text: "!isTiFlash(store));",
      replacement: '!isTiFlash(store) && store.state === "up");',
    }],
    caughtBy: {
      file: "tests/protocol/region/plan_test.ts",
      filter: "includes offline stores",
      failure: "[ 1, - 2, 4 ]",
    },
  },
  {
    name: "unbounded-destroy-range",
    effect: "UnsafeDestroyRange with an unbounded range crashes every store",
    from: "e2e872e",
    patches: [{
      file: "src/rpc/commands/descriptors.ts",
      text: 'startKey.length === 0 || endKey.length === 0 ? "its',
      replacement: 'startKey.length === 0 && endKey.length === 0 && false ? "its',
    }],
    caughtBy: { file: "tests/unit/rpc/guards_test.ts", failure: "AssertionError: UnsafeDestroyRange" },
  },
  {
    name: "lazy-insert-resolves-live-lock",
    effect: "A lazily checked insert rolls back the live lock of another transaction",
    from: "38cb400",
    patches: [{
      file: "src/txn/commit/prewrite.ts",
      text: "if (lockInserts !== undefined) {",
      replacement: "if (false) {",
    }],
    caughtBy: {
      file: "tests/unit/txn/transaction/lazy_insert_test.ts",
      filter: "waits for another transaction's lock",
      failure: "Uncaught TxnAbortedError",
    },
  },
  {
    name: "in-flight-slots-leak",
    effect:
      "Commands without a response use up the in-flight slots, so the store becomes permanently unreachable",
    from: "7ffd39b",
    patches: [{
      file: "src/rpc/batch/abandoned_commands.ts",
      text: "const expiresAt = Math.min(deadline.at, now + MAX_EXECUTION_MS) + GRACE_MS;",
      replacement: "const expiresAt = Infinity;",
    }],
    caughtBy: {
      file: "tests/protocol/region/stuck_region_test.ts",
      failure: "could not be sent within 500 ms",
    },
  },
  {
    name: "oversized-response-fails-batch",
    effect: "An oversized response makes the other writes of its batch undetermined",
    from: "a943799",
    patches: [{
      file: "src/rpc/batch/oversized_batch.ts",
      text: "this.#shouldCopyField = tag !== RESPONSES_TAG || length <= this.#maxResponseBytes;",
      replacement:
        'if (tag === RESPONSES_TAG && length > this.#maxResponseBytes) throw malformedError("it is too large");',
    }],
    caughtBy: {
      file: "tests/protocol/rpc/batch_failure_test.ts",
      filter: "not the rest of the batch",
      failure: "Cannot read the batch: it is too large",
    },
  },
  {
    name: "idle-keyspace-uses-stale-tso-group",
    effect:
      "A keyspace that moved to another TSO group while idle gets a timestamp from the old group, and reads stale data",
    from: "29079c2",
    patches: [{
      file: "src/pd/tso/source.ts",
      text: "ageMs < 2 * KEYSPACE_REFRESH_MS",
      replacement: "ageMs < Infinity",
    }],
    caughtBy: {
      file: "tests/protocol/pd/services_test.ts",
      filter: "gets no more timestamps from PD",
      failure: '2 !== 1 assert.equal(cluster.calls.get("Tso"',
    },
  },
  {
    name: "uncoded-error-fails-tso",
    effect: "All pending timestamp requests fail when PD briefly has no leader",
    from: "5296ffc",
    patches: [{
      file: "src/pd/tso/tso.ts",
      text: 'actionOf(error) === "fail" && !hasGenericCode(error)',
      replacement: 'actionOf(error) === "fail"',
    }],
    caughtBy: { file: "tests/protocol/pd/tso_test.ts", failure: "maximum number of retries exceeded" },
  },
  {
    name: "undetermined-lock-not-retried",
    effect: "UndeterminedResult on a pessimistic lock request aborts the transaction",
    from: "da4b731",
    patches: [{
      file: "src/txn/pessimistic/pessimistic_request.ts",
      text: 'if (TikvError.is(error) && error.kind === "undetermined") {',
      replacement: "if (false) {",
    }],
    caughtBy: {
      file: "tests/unit/txn/pessimistic/lock_failures_test.ts",
      filter: "is retried after UndeterminedResult",
      failure: "undeterminedWrite: undetermined result",
    },
  },
  {
    name: "heartbeat-retried-too-late",
    effect: "A transaction's locks expire after a single failed heartbeat",
    from: "00215eb",
    patches: [{
      file: "src/txn/heartbeat.ts",
      text: "nextMs = this.#ttlMs * RETRY_RATIO;",
      replacement: "",
    }],
    caughtBy: {
      file: "tests/unit/txn/heartbeat_test.ts",
      filter: "a failed heartbeat is retried",
      failure: "Missing expected rejection (LockWaitTimeoutError)",
    },
  },
  {
    name: "min-commit-ts-ignored",
    effect: "An async commit gets a commitTs below another transaction's earlier read",
    from: "an invariant of async commit",
    patches: [{
      file: "src/txn/commit/prewrite.ts",
      text: "else state.raiseMinCommitTs(response.minCommitTs);",
      replacement: "",
    }],
    caughtBy: {
      file: "tests/simulation/everything_test.ts",
      seed: 8,
      failure: "was reported as committed at",
    },
  },
  {
    name: "late-heartbeat-raises-min-commit-ts",
    effect: "A late heartbeat changes min_commit_ts during an async commit",
    from: "an invariant of async commit",
    patches: [{
      file: "src/txn/commit/limits.ts",
      text: 'if (writer === "heartbeat" && this.#isCommitting) return;',
      replacement: "",
    }],
    caughtBy: { file: "tests/unit/txn/min_commit_ts_test.ts", failure: "20n !== 10n" },
  },
  {
    name: "feed-resumes-below-safe-point",
    effect: "After a PD outage, a change feed silently skips garbage-collected changes",
    from: "16f5349",
    patches: [{
      file: "src/changes/feed.ts",
      text: "this.#needsGcCheck = true;\n        this.#subscribeIdleSpans();",
      replacement: "this.#subscribeIdleSpans();",
    }],
    caughtBy: {
      file: "tests/protocol/changes/changes_test.ts",
      filter: "fails instead of skipping changes",
      failure: 'of kind "snapshot-too-old", got AssertionError',
    },
  },
  {
    name: "region-not-resubscribed-after-overflow",
    effect: "After a buffer overflow, a change feed waits forever for an unsubscribed region",
    from: "78135fc",
    patches: [{
      file: "src/changes/feed.ts",
      text: "this.#subscribeIdleSpans();\n    this.#scheduleAdvance();",
      replacement: "this.#scheduleAdvance();",
    }],
    caughtBy: {
      file: "tests/protocol/changes/changes_test.ts",
      filter: "is resubscribed after a buffer overflow",
      failure: "'' !== '0,1,2,3,4'",
    },
  },
  {
    name: "keyspace-copied-onto-itself",
    effect: "tikv copy --replace deletes its own source",
    from: "e6ccc8f",
    patches: [{
      file: "cli/commands/copy.ts",
      text: "if (sourceLabel === targetLabel) {",
      replacement: 'if (sourceLabel === targetLabel && !sourceLabel.includes("keyspace")) {',
    }],
    caughtBy: {
      file: "tests/cli/commands/changes_test.ts",
      filter: "rejects its source as the target",
      failure: "0 !== 2 assert.equal(selfCopyResult.code",
    },
  },
  {
    name: "backup-misses-reverted-source",
    effect: "After the cluster is reverted to a disk copy, a restore returns a state that never existed",
    from: "f15b5da",
    patches: [{
      file: "cli/backup/source_monitor.ts",
      text: 'if (this.#stateOf(current) !== "source reverted") return [];',
      replacement: "if (true) return [];",
    }],
    caughtBy: {
      file: "tests/cli/backup/gaps_test.ts",
      filter: "reverting the source to a disk copy",
      failure: "lost=31",
    },
  },
  {
    name: "range-deletion-erases-unread-history",
    effect: "A range deletion erases commits that a stopped backup has not logged",
    from: "f15b5da",
    patches: [{
      file: "src/admin/backup_guard.ts",
      text: "if (unchangedTs >= nowTs) return nowTs;",
      replacement: "if (true) return nowTs;",
    }],
    caughtBy: {
      file: "tests/cli/backup/gaps_test.ts",
      filter: "has logged the range's commits on PD 9",
      failure: "Missing expected rejection",
    },
  },
  {
    name: "truncated-request-applied",
    effect: "A KV write whose request body is truncated is partially applied",
    from: "9317774",
    patches: [{
      file: "src/server/web_server.ts",
      text: 'request.on("close", () => resolve("truncated"));',
      replacement: 'request.on("close", () => resolve(joinBytes(chunks)));',
    }],
    caughtBy: {
      file: "tests/runtime/web_server_test.ts",
      filter: "a request whose body is cut off",
      failure: "'whole', + 'part'",
    },
  },
  {
    name: "feed-emits-superseded-flush",
    effect: "A change feed emits a value that a pipelined transaction overwrote before its commit",
    from: "e06135a",
    patches: [{
      file: "src/changes/row_matcher.ts",
      text: "isAmbiguous ? AMBIGUOUS : copyRow(row, true)",
      replacement: "copyRow(row, true)",
    }],
    caughtBy: {
      file: "tests/protocol/changes/changes_test.ts",
      filter: "a pipelined transaction writes twice",
      failure: "+ 'a:->first' - 'a:->second'",
    },
  },
  {
    name: "server-busy-extends-feed-timeout",
    effect:
      "After repeated ServerIsBusy errors, a change feed takes up to an hour to detect a stalled region",
    from: "f43adaa",
    patches: [{
      file: "src/changes/feed.ts",
      text: "2 ** Math.min(span.timeouts, MAX_TIMEOUT_DOUBLINGS)",
      replacement: "2 ** Math.min(span.failures, MAX_TIMEOUT_DOUBLINGS)",
    }],
    caughtBy: {
      file: "tests/protocol/changes/changes_test.ts",
      filter: "stalls after many ServerIsBusy errors",
      failure: "pending after 600000 ms",
    },
  },
  {
    name: "raw-feed-misses-first-writes",
    effect: "A RawKV change feed misses the writes of its first seconds",
    from: "01f75ec",
    patches: [{
      file: "src/changes/reader.ts",
      text: 'return keys.mode === "raw" ? ts - RAW_TIMESTAMP_AGE : ts;',
      replacement: "return keys === undefined ? ts - RAW_TIMESTAMP_AGE : ts;",
    }],
    caughtBy: {
      file: "tests/protocol/changes/changes_test.ts",
      filter: "a raw feed includes a write",
      failure: "+ [] - [ - 'a:->1' - ]",
    },
  },
  {
    name: "lock-ttl-exceeds-timeout",
    effect: "A call that starts right after another client's crash times out on that client's locks",
    from: "7cb35b7",
    patches: [{
      file: "src/txn/heartbeat.ts",
      text: "export const MANAGED_LOCK_TTL_MS = 18_000;",
      replacement: "export const MANAGED_LOCK_TTL_MS = 20_000;",
    }],
    caughtBy: { file: "tests/protocol/txn/locks/crashed_client_test.ts", failure: "Uncaught TimeoutError" },
  },
  {
    name: "rerun-reuses-modified-value",
    effect: "A rerun statement gets a locked value as its first run modified it, and commits a wrong result",
    from: "f15b5da",
    patches: [{
      file: "src/txn/pessimistic/fair_locking.ts",
      text: "value: locked.value && copyBytes(locked.value)",
      replacement: "value: locked.value",
    }],
    caughtBy: {
      file: "tests/contract/playground_test.ts",
      filter: "that no earlier run has modified",
      failure: "+ '4' - '2'",
    },
  },
  {
    name: "rerun-drops-reads",
    effect: "Reads made during a repeated statement run are not validated, which allows write skew",
    from: "f15b5da",
    patches: [{
      file: "src/txn/transaction/statement.ts",
      text: "previousLogs.push(run.log);",
      replacement: "run.log.clear();",
    }],
    caughtBy: {
      file: "tests/contract/playground_test.ts",
      filter: "a read concurrent with a rerun statement",
      failure: "write skew",
    },
  },
  {
    name: "gc-follows-blocked-target",
    effect: "On PD 8.5, gc() ignores keepMs and collects up to the target of an earlier blocked run",
    from: "f15b5da",
    patches: [{
      file: "src/pd/api/service_safe_points.ts",
      text: "return { ts: target, blocker: undefined };",
      replacement: "return { ts: minSafePoint.ts, blocker: undefined };",
    }],
    caughtBy: {
      file: "tests/protocol/admin/gc_old_pd_test.ts",
      filter: "does not follow a gc_worker safe point",
      failure: "collected recent history",
    },
  },
  {
    name: "barrier-name-as-path",
    effect: "On PD 8.5, a barrier with a path-like name does not block GC, or overwrites the GC safe point",
    from: "f15b5da",
    patches: [{
      file: "src/pd/api/service_safe_points.ts",
      text: "if (isClean && !name.startsWith(ESCAPE_PREFIX)) return name;",
      replacement: "return name;",
    }],
    caughtBy: {
      file: "tests/protocol/admin/gc_old_pd_test.ts",
      filter: "a hold whose name escapes",
      failure: "GC passed the hold",
    },
  },
  {
    name: "log-appends-out-of-order",
    effect: "A reader skips the new entries of a log that was restored to a cluster with earlier timestamps",
    from: "f85dcdf",
    patches: [{
      file: "src/log/writer.ts",
      text: "if (lastPosition > newEntryPosition) {",
      replacement: "if (false) {",
    }],
    caughtBy: {
      file: "tests/protocol/changes/log_test.ts",
      filter: "behind the entries of a restored log",
      failure: "Missing expected rejection",
    },
  },
  {
    name: "insert-overwrites-after-locking-ahead",
    effect:
      "In a retry on hot keys, an insert of a key that the callback locked overwrites the existing value",
    from: "240eb9a",
    patches: [{
      file: "src/txn/transaction/plan.ts",
      text: 'pessimisticActionOf(bufferedKey) === "constraint";',
      replacement: "hasFlag(flags, KEY_FLAG.needConstraintCheckInPrewrite);",
    }],
    caughtBy: {
      file: "tests/protocol/txn/locks/contention_test.ts",
      filter: "in a scanned range",
      failure: "Missing expected rejection",
    },
  },
  {
    name: "kv-versionstamp-decreases",
    effect: "A KV write that waited for locks gets a lower versionstamp than the version that it replaces",
    from: "d497c1f",
    patches: [{
      file: "src/kv/apply.ts",
      text: "const versionstamp = versionstamps[i] as Timestamp;",
      replacement: "const versionstamp = i === 0 ? txn.startTs : versionstamps[i] as Timestamp;",
    }],
    caughtBy: {
      file: "tests/unit/kv/versionstamp_order_test.ts",
      filter: "overlapping pairs of keys",
      failure: "strictly deep-equal",
    },
  },
];
