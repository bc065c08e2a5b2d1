// SPDX-License-Identifier: Apache-2.0
// Bugs that this client had.

import type { Change, KnownBug } from "./known_bug.ts";

/** Locks that nobody waited for are left where they are. */
const LOCKS_NOT_HEARD_OUT: Change = {
  file: "src/txn/pessimistic/late_locks.ts",
  text: "response.catch(() => {});",
  by: "return void response.catch(() => {});",
};

export const OWN: readonly KnownBug[] = [
  {
    name: "abort-reason-decides",
    effect: "A write that is aborted with an error of this library is told as not done",
    from: "e4e3ef0",
    changes: [{
      file: "src/region/call.ts",
      text: "(deadline.isAbortReason(error) || isMaybeExecuted(error))",
      by: "isMaybeExecuted(error)",
    }],
    caughtBy: {
      file: "tests/protocol/raw/undetermined_test.ts",
      filter: "aborting an in-flight RawPut",
      failure: "AssertionError: TikvError: Something else has failed",
    },
  },
  {
    name: "lost-proposal-taken-for-refused",
    effect: "A write that its region lost sight of is done twice, or told as not done",
    from: "e4e3ef0",
    changes: [{
      file: "src/region/call.ts",
      text: "if (mayBeCommitted !== undefined && command.isWrite) {",
      by: "if (false) {",
    }],
    caughtBy: {
      file: "tests/protocol/raw/undetermined_test.ts",
      filter: "an applied compare-and-swap is undetermined",
      failure: "expected an error of kind undetermined, got [object Object]",
    },
  },
  {
    name: "stray-lock-trusted",
    effect: "Who gives a lock call up overwrites what others have committed since",
    from: "4c95b5e",
    changes: [{
      file: "src/txn/commit/prewrite.ts",
      text: "if (held === undefined || held.size === 0) return undefined;",
      by: "if (held !== null) return undefined;",
    }, LOCKS_NOT_HEARD_OUT],
    caughtBy: {
      file: "tests/protocol/txn/locks/abandoned_locks_test.ts",
      filter: "is not overwritten",
      failure: "+ undefined - 'transaction'",
    },
  },
  {
    name: "stray-lock-trusted-by-chance",
    effect: "The same, found by a model that knows nothing of it",
    from: "4c95b5e",
    changes: [{
      file: "src/txn/commit/prewrite.ts",
      text: "if (held === undefined || held.size === 0) return undefined;",
      by: "if (held !== null) return undefined;",
    }, LOCKS_NOT_HEARD_OUT],
    caughtBy: {
      file: "tests/simulation/canceled_locks_test.ts",
      filter: "in trouble",
      seed: 2,
      failure: "increments and 0 of unknown fate",
    },
  },
  {
    name: "one-start-for-two",
    effect: "Of two transactions that read one moment, the writes of one are lost without a word",
    from: "4d54807",
    changes: [{
      file: "src/txn/transactions.ts",
      text: "() => session.oracle.timestamp(operation),",
      by:
        "() => settings.startTs === undefined ? session.oracle.timestamp(operation) : Promise.resolve(settings.startTs),",
    }],
    caughtBy: {
      file: "tests/protocol/txn/snapshot_ts_test.ts",
      filter: "two transactions with the same read timestamp",
      failure: "two.startTs > one.startTs",
    },
  },
  {
    name: "start-in-the-future",
    effect: "A timestamp ahead of PD ends the process of one store after the other",
    from: "ed75c1c",
    changes: [{
      file: "src/txn/transactions.ts",
      text: 'await this.#parts.clock.assertPast(readTs, operation, "begin at");',
      by: "",
    }],
    caughtBy: {
      file: "tests/protocol/txn/commit/future_timestamp_test.ts",
      filter: "a future timestamp is rejected",
      failure: "Missing expected rejection (RangeError)",
    },
  },
  {
    name: "collected-taken-for-rolled-back",
    effect: "A transaction that was committed long ago is told as rolled back",
    from: "6399e6b",
    changes: [{
      file: "src/txn/locks/lock_resolver.ts",
      text: 'if (isUncertain) return { state: "unknown" };',
      by: "",
    }],
    caughtBy: {
      file: "tests/protocol/txn/gc_safe_point_test.ts",
      filter: "is unknown, not rolled back",
      failure: "+ 'rolled-back' - 'unknown'",
    },
  },
  {
    name: "commit-over-collected-deletion",
    effect: "A transaction from before the safe point writes over what others have deleted since",
    from: "6399e6b",
    changes: [{
      file: "src/txn/snapshot/safe_point.ts",
      text: "return this.#check({ ts, maxAgeMs, errorOf: commitError }, operation);",
      by: "return;",
    }],
    caughtBy: {
      file: "tests/protocol/txn/gc_safe_point_test.ts",
      filter: "a transaction below the safe point cannot overwrite",
      failure: "Missing expected rejection. await assert.rejects(run(txn.commit())",
    },
  },
  {
    name: "safe-point-of-before-sleep",
    effect: "A machine that has slept reads what is half collected",
    from: "1c36272",
    changes: [{
      file: "src/async/time/clock.ts",
      text:
        "return Math.max(this.#clock.now() - this.#at, this.#clock.wallNow() - this.#wallAt - WALL_STEP_MS);",
      by: "return this.#clock.now() - this.#at;",
    }],
    caughtBy: {
      file: "tests/unit/txn/snapshot/safe_point_test.ts",
      filter: "after a system suspend",
      failure: "Missing expected rejection (isTooOld)",
    },
  },
  {
    name: "old-value-under-lock",
    effect: "A key that was locked and then read shows an old value, and the update of another is lost",
    from: "38872f0",
    changes: [{
      file: "src/txn/transaction/reads.ts",
      text: "return readTs === undefined || lock.forUpdateTs > readTs;",
      by: "return false;",
    }],
    caughtBy: {
      file: "tests/protocol/txn/locks/locked_reads_test.ts",
      filter: "a read-modify-write of a locked key",
      failure: "'2' !== '101'",
    },
  },
  {
    name: "removed-stores-not-asked",
    effect: "A range that was destroyed comes back from a store that is being removed",
    from: "e2e872e",
    changes: [{
      file: "src/plan/store_targets.ts",
      text: "!isTiFlash(store));",
      by: '!isTiFlash(store) && store.state === "up");',
    }],
    caughtBy: {
      file: "tests/protocol/region/plan_test.ts",
      filter: "includes offline stores",
      failure: "[ 1, - 2, 4 ]",
    },
  },
  {
    name: "range-without-end",
    effect: "Destroying a range without an end ends the process of every store",
    from: "e2e872e",
    changes: [{
      file: "src/rpc/commands/descriptors.ts",
      text: 'startKey.length === 0 || endKey.length === 0 ? "its',
      by: 'startKey.length === 0 && endKey.length === 0 && false ? "its',
    }],
    caughtBy: { file: "tests/unit/rpc/guards_test.ts", failure: "AssertionError: UnsafeDestroyRange" },
  },
  {
    name: "lazy-insert-breaks-lock",
    effect: "An insert that is checked late takes a lock away that somebody holds",
    from: "38cb400",
    changes: [{
      file: "src/txn/commit/prewrite.ts",
      text: "if (lockInserts !== undefined) {",
      by: "if (false) {",
    }],
    caughtBy: {
      file: "tests/unit/txn/transaction/lazy_insert_test.ts",
      filter: "waits for another transaction's lock",
      failure: "Uncaught TxnAbortedError",
    },
  },
  {
    name: "silent-commands-fill-store",
    effect: "Commands that a store never answers make all of it unreachable for good",
    from: "7ffd39b",
    changes: [{
      file: "src/rpc/batch/stream.ts",
      text: "const until = Math.min(deadlineAt, now + MAX_EXECUTION_MS) + GRACE_MS;",
      by: "const until = Infinity;",
    }],
    caughtBy: {
      file: "tests/protocol/region/stuck_region_test.ts",
      failure: "could not be sent within 500 ms",
    },
  },
  {
    name: "large-answer-fails-neighbours",
    effect: "An answer that is too large makes the writes of other callers undetermined",
    from: "a943799",
    changes: [{
      file: "src/rpc/batch/large_batch.ts",
      text: "this.#isKept = tag !== RESPONSES || length <= this.#maxResponseBytes;",
      by: 'if (tag === RESPONSES && length > this.#maxResponseBytes) throw unreadable("it is too large");',
    }],
    caughtBy: {
      file: "tests/protocol/rpc/batch_failure_test.ts",
      filter: "not the rest of the batch",
      failure: "Cannot read the batch: it is too large",
    },
  },
  {
    name: "rested-keyspace-asks-pd",
    effect:
      "A keyspace that has got a group of its own meanwhile takes a timestamp of another one, and reads the past",
    from: "29079c2",
    changes: [{
      file: "src/pd/tso/source.ts",
      text: "ageMs < 2 * KEYSPACE_REFRESH_MS",
      by: "ageMs < Infinity",
    }],
    caughtBy: {
      file: "tests/protocol/pd/services_test.ts",
      filter: "gets no more timestamps from PD",
      failure: '2 !== 1 assert.equal(cluster.calls.get("Tso"',
    },
  },
  {
    name: "vague-error-ends-timestamps",
    effect: "Everybody who waits for a timestamp fails because PD has no leader for a moment",
    from: "5296ffc",
    changes: [{
      file: "src/pd/tso/tso.ts",
      text: 'actionOf(error) === "fail" && !isUncoded(error)',
      by: 'actionOf(error) === "fail"',
    }],
    caughtBy: { file: "tests/protocol/pd/tso_test.ts", failure: "maximum number of retries exceeded" },
  },
  {
    name: "unsure-lock-fails",
    effect: "A lock request that a store is unsure of ends the transaction",
    from: "da4b731",
    changes: [{
      file: "src/txn/pessimistic/pessimistic_request.ts",
      text: "const sender = idempotentSender(session.routing.sender);",
      by: "const sender = session.routing.sender;",
    }],
    caughtBy: {
      file: "tests/unit/txn/pessimistic/lock_failures_test.ts",
      filter: "is retried after UndeterminedResult",
      failure: "undeterminedWrite: undetermined result",
    },
  },
  {
    name: "late-second-sign-of-life",
    effect: "After one sign of life that failed, a transaction loses its locks",
    from: "00215eb",
    changes: [{
      file: "src/txn/heartbeat.ts",
      text: "nextMs = this.#ttlMs * RETRY_RATIO;",
      by: "",
    }],
    caughtBy: {
      file: "tests/unit/txn/heartbeat_test.ts",
      filter: "a failed heartbeat is retried",
      failure: "Missing expected rejection (LockWaitTimeoutError)",
    },
  },
  {
    name: "commit-before-reads",
    effect: "A commit that stores decide comes before what another transaction has read already",
    from: "the rules of async commit",
    changes: [{
      file: "src/txn/commit/prewrite.ts",
      text: "else run.raiseMinCommitTs(reply.minCommitTs);",
      by: "",
    }],
    caughtBy: {
      file: "tests/simulation/everything_test.ts",
      seed: 10,
      failure: "was told to be committed at",
    },
  },
  {
    name: "late-sign-of-life-moves-commit",
    effect: "A sign of life that comes late moves the moment of a commit that is being decided",
    from: "the rules of async commit",
    changes: [{
      file: "src/txn/commit/limits.ts",
      text: 'if (by === "heartbeat" && this.#isCommitting) return;',
      by: "",
    }],
    caughtBy: { file: "tests/unit/txn/min_commit_ts_test.ts", failure: "20n !== 10n" },
  },
  {
    name: "changes-of-collected-history",
    effect: "After a time without PD, a reader of changes gets what garbage collection has left of them",
    from: "16f5349",
    changes: [{
      file: "src/changes/feed.ts",
      text: "this.#needsGcCheck = true;\n        this.#subscribeAll();",
      by: "this.#subscribeAll();",
    }],
    caughtBy: {
      file: "tests/protocol/changes/changes_test.ts",
      filter: "fails instead of skipping changes",
      failure: 'of kind "snapshot-too-old", got AssertionError',
    },
  },
  {
    name: "region-forgotten-while-memory-is-short",
    effect: "A reader of changes waits for ever for a region that nobody asks for",
    from: "78135fc",
    changes: [{
      file: "src/changes/feed.ts",
      text: "this.#subscribeAll();\n    this.#scheduleAdvance();",
      by: "this.#scheduleAdvance();",
    }],
    caughtBy: {
      file: "tests/protocol/changes/changes_test.ts",
      filter: "is resubscribed after a buffer overflow",
      failure: "'' !== '0,1,2,3,4'",
    },
  },
  {
    name: "keyspace-copied-onto-itself",
    effect: "tikv copy --replace removes what it was to copy",
    from: "e6ccc8f",
    changes: [{
      file: "cli/commands/copy.ts",
      text: "if (from === into) {",
      by: 'if (from === into && !from.includes("keyspace")) {',
    }],
    caughtBy: {
      file: "tests/cli/commands/changes_test.ts",
      filter: "keyspaces apart",
      failure: "0 !== 2 assert.equal(itself.code",
    },
  },
  {
    name: "backup-misses-reverted-source",
    effect: "After the cluster is put back from a disk copy, a restore returns a state that never existed",
    from: "f15b5da",
    changes: [{
      file: "cli/backup/source_monitor.ts",
      text: "if ((found?.seenTs ?? 0n) >= this.#seenTs) return [];",
      by: "if (true) return [];",
    }],
    caughtBy: {
      file: "tests/cli/backup/gaps_test.ts",
      filter: "put back from a disk copy",
      failure: "lost=31",
    },
  },
  {
    name: "range-deletion-erases-unread-history",
    effect: "A range deletion erases commits that a stopped backup has not logged",
    from: "f15b5da",
    changes: [{
      file: "src/admin/backup_guard.ts",
      text: "if (unchangedTs >= nowTs) return nowTs;",
      by: "if (true) return nowTs;",
    }],
    caughtBy: {
      file: "tests/cli/backup/gaps_test.ts",
      filter: "lacks its commits on PD 9",
      failure: "Missing expected rejection",
    },
  },
  {
    name: "cut-request-is-served",
    effect: "Of a KV write whose connection breaks in the middle, the part that has arrived happens",
    from: "9317774",
    changes: [{
      file: "src/server/web_server.ts",
      text: 'request.on("close", () => resolve("cut"));',
      by: 'request.on("close", () => resolve(joinBytes(chunks)));',
    }],
    caughtBy: {
      file: "tests/runtime/web_server_test.ts",
      filter: "a request whose body is cut off",
      failure: "'whole', + 'part'",
    },
  },
  {
    name: "old-value-of-a-late-scan",
    effect: "A reader of changes gets a value that a pipelined transaction has replaced before its commit",
    from: "e06135a",
    changes: [{
      file: "src/changes/row_matcher.ts",
      text: "isAmbiguous ? AMBIGUOUS : copyRow(row, true)",
      by: "copyRow(row, true)",
    }],
    caughtBy: {
      file: "tests/protocol/changes/changes_test.ts",
      filter: "a pipelined transaction writes twice",
      failure: "+ 'a:->first' - 'a:->second'",
    },
  },
  {
    name: "refusals-make-patient",
    effect:
      "A change feed that a busy store has refused some times hears nothing of a region for up to an hour",
    from: "f43adaa",
    changes: [{
      file: "src/changes/feed.ts",
      text: "2 ** Math.min(span.timeouts, MAX_TIMEOUT_DOUBLINGS)",
      by: "2 ** Math.min(span.failures, MAX_TIMEOUT_DOUBLINGS)",
    }],
    caughtBy: {
      file: "tests/protocol/changes/changes_test.ts",
      filter: "stalls after many ServerIsBusy errors",
      failure: "pending after 600000 ms",
    },
  },
  {
    name: "raw-writes-of-old-timestamps",
    effect: "A reader of raw changes never hears of what is written in the first seconds",
    from: "01f75ec",
    changes: [{
      file: "src/changes/reader.ts",
      text: 'return keys.mode === "raw" ? ts - RAW_TIMESTAMP_AGE : ts;',
      by: "return keys === undefined ? ts - RAW_TIMESTAMP_AGE : ts;",
    }],
    caughtBy: {
      file: "tests/protocol/changes/changes_test.ts",
      filter: "a raw feed includes a write",
      failure: "+ [] - [ - 'a:->1' - ]",
    },
  },
  {
    name: "locks-outlive-the-wait",
    effect: "Who comes right after a client has died fails on its locks",
    from: "7cb35b7",
    changes: [{
      file: "src/txn/heartbeat.ts",
      text: "export const MANAGED_LOCK_TTL_MS = 18_000;",
      by: "export const MANAGED_LOCK_TTL_MS = 20_000;",
    }],
    caughtBy: { file: "tests/protocol/txn/locks/crashed_client_test.ts", failure: "Uncaught TimeoutError" },
  },
  {
    name: "rerun-reuses-modified-value",
    effect: "A rerun statement gets a locked value as its first run modified it, and commits a wrong result",
    from: "f15b5da",
    changes: [{
      file: "src/txn/pessimistic/fair_locking.ts",
      text: "value: locked.value && copyBytes(locked.value)",
      by: "value: locked.value",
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
    changes: [{
      file: "src/txn/transaction/statement.ts",
      text: "earlier.push(run.log);",
      by: "run.log.clear();",
    }],
    caughtBy: {
      file: "tests/contract/playground_test.ts",
      filter: "a read concurrent with a rerun statement",
      failure: "write skew",
    },
  },
  {
    name: "gc-follows-blocked-target",
    effect: "On PD 8.5, gc() collects up to the target of an earlier blocked run, whatever keepMs is",
    from: "f15b5da",
    changes: [{
      file: "src/pd/api/service_safe_points.ts",
      text: "return { ts: target, blocker: undefined };",
      by: "return { ts: minimum.ts, blocker: undefined };",
    }],
    caughtBy: {
      file: "tests/protocol/admin/gc_old_pd_test.ts",
      filter: "does not follow a gc_worker safe point",
      failure: "collected recent history",
    },
  },
  {
    name: "barrier-name-as-path",
    effect: "On PD 8.5, a barrier with a path-like name holds nothing, or overwrites the GC safe point",
    from: "f15b5da",
    changes: [{
      file: "src/pd/api/service_safe_points.ts",
      text: "if (isClean && !name.startsWith(ESCAPED)) return name;",
      by: "return name;",
    }],
    caughtBy: {
      file: "tests/protocol/admin/gc_old_pd_test.ts",
      filter: "a hold whose name escapes",
      failure: "GC passed the hold",
    },
  },
  {
    name: "log-appends-behind-its-end",
    effect: "A reader skips the new entries of a log that was restored to a cluster with earlier timestamps",
    from: "f85dcdf",
    changes: [{ file: "src/log/writer.ts", text: "if (last > newest) {", by: "if (false) {" }],
    caughtBy: {
      file: "tests/protocol/changes/log_test.ts",
      filter: "behind the entries of a restored log",
      failure: "Missing expected rejection",
    },
  },
];
