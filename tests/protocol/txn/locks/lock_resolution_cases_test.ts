// SPDX-License-Identifier: Apache-2.0
// Table-driven lock resolution: each row scripts the CheckTxnStatus responses and lists the expected requests
// and result.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { Action, KeyErrorSchema, type LockInfo, LockInfoSchema, Op } from "../../../../gen/kvrpcpb_pb.ts";
import { TikvError } from "../../../../src/errors.ts";
import type { BodyOf } from "../../../../src/rpc/commands/table.ts";
import { MAX_TS, timestampOf } from "../../../../src/types.ts";
import type { ResolveOptions, ResolveResult } from "../../../../src/txn/locks/lock_resolver.ts";
import { bytes, text } from "../../../helpers/fake_store.ts";
import {
  COMMITTED,
  EMPTY_RESPONSE,
  LOCK_TS,
  READ_TS,
  type ScriptedFixture,
  scriptedFixture,
  START_MS,
} from "../scripted_fixture.ts";

/** A startTs whose 3 s locks have expired. */
const OLD_TS = timestampOf(START_MS - 10_000n, 1n);
/** The current TSO time. */
const NOW_TS = timestampOf(START_MS, 1_000n);

type LockInit = MessageInitShape<typeof LockInfoSchema>;

function lockOf(init: LockInit = {}): LockInfo {
  return create(LockInfoSchema, {
    key: bytes("s"),
    primaryLock: bytes("p"),
    lockVersion: LOCK_TS,
    lockTtl: 3_000n,
    txnSize: 2n,
    ...init,
  });
}

const PESSIMISTIC = { lockType: Op.PessimisticLock, lockForUpdateTs: LOCK_TS + 5n };
const OLD_LOCK = { lockVersion: OLD_TS };
const TXN_NOT_FOUND = { ...EMPTY_RESPONSE, error: create(KeyErrorSchema, { txnNotFound: {} }) };
const PRIMARY_MISMATCH = { ...EMPTY_RESPONSE, error: create(KeyErrorSchema, { primaryMismatch: {} }) };
const NO_LOCK = { ...EMPTY_RESPONSE, lockTtl: 0n, commitVersion: 0n };
const ROLLED_BACK = { ...NO_LOCK, action: Action.TTLExpireRollback };
const NOT_EXIST_ROLLBACK = { ...NO_LOCK, action: Action.LockNotExistRollback };
const PESSIMISTIC_ROLLBACK = { ...NO_LOCK, action: Action.TTLExpirePessimisticRollback };
const LOCK_NOT_EXIST_DO_NOTHING = { ...NO_LOCK, action: Action.LockNotExistDoNothing };

function aliveStatus(ttlMs: bigint, init?: LockInit, action: Action = Action.NoAction): unknown {
  const lockInfo = lockOf({ key: bytes("p"), lockTtl: ttlMs, ...init });
  return { ...EMPTY_RESPONSE, lockTtl: ttlMs, commitVersion: 0n, action, lockInfo };
}

function asyncPrimary(lockVersion: bigint): unknown {
  const secondaries = [bytes("s"), bytes("t")];
  return aliveStatus(3_000n, {
    lockVersion,
    useAsyncCommit: true,
    secondaries,
    minCommitTs: lockVersion + 7n,
  });
}

function asyncCommitLock(key: string, lockVersion: bigint, init: LockInit = {}): LockInfo {
  return lockOf({
    key: bytes(key),
    lockVersion,
    useAsyncCommit: true,
    minCommitTs: lockVersion + 9n,
    ...init,
  });
}

interface Row {
  readonly description: string;
  /** Parity tags in addition to the common ones. */
  readonly ids?: string;
  readonly lock: LockInfo;
  /** CheckTxnStatus responses, in order; the last one repeats. */
  readonly responses: readonly unknown[];
  /** The CheckSecondaryLocks response. */
  readonly secondaries?: unknown;
  readonly options?: Partial<ResolveOptions>;
  /** Expected requests, in order. */
  readonly requests: readonly string[];
  /** The expected result or error kind. */
  readonly result: Partial<ResolveResult> | string;
}

const ROWS: readonly Row[] = [
  {
    description: "primary missing, lock expired: retries with rollback_if_not_exist",
    ids: "[TXN-162] ",
    lock: lockOf(OLD_LOCK),
    responses: [TXN_NOT_FOUND, NOT_EXIST_ROLLBACK],
    requests: ["status p now", "status p now, roll back", "resolve s as rolled back"],
    result: { ignored: [OLD_TS] },
  },
  {
    description: "primary missing, pessimistic lock expired: sends PessimisticRollback for that key only",
    ids: "[TXN-162] [TXN-167] ",
    lock: lockOf({ ...OLD_LOCK, ...PESSIMISTIC }),
    responses: [TXN_NOT_FOUND, LOCK_NOT_EXIST_DO_NOTHING],
    requests: ["status p now, pessimistic", "status p now, roll back, pessimistic", "release s at +5"],
    result: {},
  },
  {
    description: "primary missing, pessimistic lock alive: waits for the lock's TTL",
    ids: "[TXN-162] [TXN-167]",
    lock: lockOf(PESSIMISTIC),
    responses: [TXN_NOT_FOUND],
    requests: ["status p now, pessimistic"],
    result: { waitMs: 3_001 },
  },
  {
    description: "primary missing, prewrite lock alive: retries with backoff until the primary appears",
    ids: "[TXN-162] ",
    lock: lockOf(),
    responses: [TXN_NOT_FOUND, TXN_NOT_FOUND, COMMITTED],
    requests: ["status p now", "status p now", "status p now", "resolve s as committed"],
    result: { readThrough: [LOCK_TS] },
  },
  {
    description: "PrimaryMismatch, pessimistic lock: sends PessimisticRollback for that key only",
    ids: "[TXN-167] ",
    lock: lockOf(PESSIMISTIC),
    responses: [PRIMARY_MISMATCH],
    requests: ["status p now, pessimistic", "release s at +5"],
    result: {},
  },
  {
    description: "PrimaryMismatch, prewrite lock: protocol error",
    ids: "",
    lock: lockOf(),
    responses: [PRIMARY_MISMATCH],
    requests: ["status p now"],
    result: "protocol",
  },
  {
    description: "primary alive: waits for the primary's TTL, not the secondary's",
    ids: "",
    lock: lockOf({ lockTtl: 1n }),
    responses: [aliveStatus(5_000n)],
    requests: ["status p now"],
    result: { waitMs: 5_001 },
  },
  {
    description: "min_commit_ts pushed: a reader ignores the lock",
    ids: "[TXN-149]",
    lock: lockOf(),
    responses: [aliveStatus(5_000n, {}, Action.MinCommitTSPushed)],
    requests: ["status p now"],
    result: { ignored: [LOCK_TS] },
  },
  {
    description: "min_commit_ts pushed: a writer still waits",
    lock: lockOf(),
    responses: [aliveStatus(5_000n, {}, Action.MinCommitTSPushed)],
    options: { mode: "write" },
    requests: ["status p now"],
    result: { waitMs: 5_001 },
  },
  {
    description: "async commit, not expired: waits for the TTL",
    ids: "[TXN-165]",
    lock: lockOf(),
    responses: [asyncPrimary(LOCK_TS)],
    requests: ["status p now"],
    result: { waitMs: 3_001 },
  },
  {
    description: "async commit expired, all keys locked: commits at the largest min_commit_ts",
    ids: "[TXN-165]",
    lock: lockOf(OLD_LOCK),
    responses: [asyncPrimary(OLD_TS)],
    secondaries: {
      ...EMPTY_RESPONSE,
      locks: [asyncCommitLock("s", OLD_TS), asyncCommitLock("t", OLD_TS)],
      commitTs: 0n,
    },
    requests: ["status p now", "check s t", "resolve p s t as committed at +9"],
    result: { readThrough: [OLD_TS] },
  },
  {
    description: "async commit expired, a lock missing: rolls back",
    ids: "[TXN-165]",
    lock: lockOf(OLD_LOCK),
    responses: [asyncPrimary(OLD_TS)],
    secondaries: { ...EMPTY_RESPONSE, locks: [asyncCommitLock("s", OLD_TS)], commitTs: 0n },
    requests: ["status p now", "check s t", "resolve p s t as rolled back"],
    result: { ignored: [OLD_TS] },
  },
  {
    description: "async commit expired, a key committed: commits at that key's commitTs",
    ids: "[TXN-165]",
    lock: lockOf(OLD_LOCK),
    responses: [asyncPrimary(OLD_TS)],
    secondaries: { ...EMPTY_RESPONSE, locks: [asyncCommitLock("s", OLD_TS)], commitTs: OLD_TS + 12n },
    requests: ["status p now", "check s t", "resolve p s t as committed at +12"],
    result: { readThrough: [OLD_TS] },
  },
  {
    description: "async commit expired, a secondary fell back to 2PC: retries with force_sync_commit",
    ids: "[TXN-165] ",
    lock: lockOf(OLD_LOCK),
    responses: [asyncPrimary(OLD_TS), ROLLED_BACK],
    secondaries: {
      ...EMPTY_RESPONSE,
      locks: [
        asyncCommitLock("s", OLD_TS, { useAsyncCommit: false, minCommitTs: 0n }),
        asyncCommitLock("t", OLD_TS),
      ],
      commitTs: 0n,
    },
    requests: ["status p now", "check s t", "status p now, force sync", "resolve s as rolled back"],
    result: { ignored: [OLD_TS] },
  },
  {
    description: "async commit expired, commitTs below a min_commit_ts: protocol error",
    ids: "[TXN-165]",
    lock: lockOf(OLD_LOCK),
    responses: [asyncPrimary(OLD_TS)],
    secondaries: { ...EMPTY_RESPONSE, locks: [asyncCommitLock("s", OLD_TS)], commitTs: OLD_TS + 8n },
    requests: ["status p now", "check s t"],
    result: "protocol",
  },
  {
    description: "committed before the read: reads through the lock",
    ids: "[TXN-149]",
    lock: lockOf(),
    responses: [COMMITTED],
    requests: ["status p now", "resolve s as committed"],
    result: { readThrough: [LOCK_TS] },
  },
  {
    description: "committed after the read: ignores the lock",
    ids: "[TXN-149]",
    lock: lockOf(),
    responses: [{ ...COMMITTED, commitVersion: READ_TS + 1n }],
    requests: ["status p now", "resolve s as committed at 501"],
    result: { ignored: [LOCK_TS] },
  },
  {
    description: "committed, large transaction: resolves the whole region",
    ids: "",
    lock: lockOf({ txnSize: 512n }),
    responses: [COMMITTED],
    requests: ["status p now", "resolve region as committed"],
    result: { readThrough: [LOCK_TS] },
  },
  {
    description: "committed, large transaction, point read: resolves only that key",
    ids: "",
    lock: lockOf({ txnSize: MAX_TS }),
    responses: [COMMITTED],
    options: { isLite: true },
    requests: ["status p now", "resolve s as committed"],
    result: { readThrough: [LOCK_TS] },
  },
  {
    description: "committed, lock on the primary: sends no ResolveLock",
    lock: lockOf({ key: bytes("p") }),
    responses: [COMMITTED],
    requests: ["status p now"],
    result: { readThrough: [LOCK_TS] },
  },
  {
    description: "committed, large transaction, lock on the primary: resolves the whole region",
    ids: "",
    lock: lockOf({ key: bytes("p"), txnSize: 600n }),
    responses: [COMMITTED],
    requests: ["status p now", "resolve region as committed"],
    result: { readThrough: [LOCK_TS] },
  },
  {
    description: "rolled back: resolves and ignores the lock",
    lock: lockOf(),
    responses: [ROLLED_BACK],
    requests: ["status p now", "resolve s as rolled back"],
    result: { ignored: [LOCK_TS] },
  },
  {
    description: "TTLExpirePessimisticRollback, prewrite lock: protocol error",
    ids: "",
    lock: lockOf(),
    responses: [PESSIMISTIC_ROLLBACK],
    requests: ["status p now"],
    result: "protocol",
  },
  {
    description:
      "TTLExpirePessimisticRollback, pessimistic lock: sends PessimisticRollback for that key only",
    ids: "[TXN-167] ",
    lock: lockOf(PESSIMISTIC),
    responses: [PESSIMISTIC_ROLLBACK],
    requests: ["status p now, pessimistic", "release s at +5"],
    result: {},
  },
  {
    description: "committed, pessimistic lock: sends PessimisticRollback instead of committing the lock",
    ids: "[TXN-167]",
    lock: lockOf(PESSIMISTIC),
    responses: [COMMITTED],
    options: { mode: "write" },
    requests: ["status p now, pessimistic", "release s at +5"],
    result: {},
  },
  {
    description:
      "rolled back, pessimistic lock without for_update_ts: sends PessimisticRollback with the maximum timestamp",
    ids: "[TXN-167] ",
    lock: lockOf({ ...PESSIMISTIC, lockForUpdateTs: 0n }),
    responses: [ROLLED_BACK],
    requests: ["status p now, pessimistic", "release s at max"],
    result: { ignored: [LOCK_TS] },
  },
  {
    description:
      "rolled back, pessimistic lock, releasesRegion: sends PessimisticRollback for the whole region",
    ids: "[TXN-167]",
    lock: lockOf(PESSIMISTIC),
    responses: [ROLLED_BACK],
    options: { mode: "write", releasesRegion: true },
    requests: ["status p now, pessimistic", "release region at +5"],
    result: {},
  },
  {
    description: "expired pessimistic lock on the primary: sends no PessimisticRollback",
    ids: "[TXN-167] ",
    lock: lockOf({ ...PESSIMISTIC, key: bytes("p") }),
    responses: [PESSIMISTIC_ROLLBACK],
    requests: ["status p now, pessimistic"],
    result: {},
  },
  {
    description: "shared pessimistic lock: sends PessimisticRollback as for an exclusive lock",
    ids: "[TXN-167]",
    lock: lockOf({ ...PESSIMISTIC, lockType: Op.SharedPessimisticLock }),
    responses: [PESSIMISTIC_ROLLBACK],
    requests: ["status p now, pessimistic", "release s at +5"],
    result: {},
  },
  {
    description: "TTL of 0: sends CheckTxnStatus with the maximum current_ts, as GC does",
    ids: "[TXN-162] ",
    lock: lockOf({ lockTtl: 0n }),
    responses: [TXN_NOT_FOUND, NOT_EXIST_ROLLBACK],
    options: { mode: "write" },
    requests: ["status p max", "status p max, roll back", "resolve s as rolled back"],
    result: {},
  },
];

/** Formats the requests sent. */
function requestsOf({ regions }: ScriptedFixture, startTs: bigint): string[] {
  return regions.sent.map(({ method, body }) => {
    switch (method) {
      case "KvCheckTxnStatus":
        return statusRequestText(body as BodyOf<"KvCheckTxnStatus">, startTs);
      case "KvResolveLock": {
        const { keys, commitVersion = 0n } = body as BodyOf<"KvResolveLock">;
        return `resolve ${keysText(keys)} as ${outcomeText(commitVersion, startTs)}`;
      }
      case "KVPessimisticRollback": {
        const { keys, forUpdateTs = 0n } = body as BodyOf<"KVPessimisticRollback">;
        const forUpdateTsText = forUpdateTs === MAX_TS ? "max" : `+${forUpdateTs - LOCK_TS}`;
        return `release ${keysText(keys)} at ${forUpdateTsText}`;
      }
      case "KvCheckSecondaryLocks":
        return `check ${keysText((body as BodyOf<"KvCheckSecondaryLocks">).keys)}`;
      default:
        return method;
    }
  });
}

function statusRequestText(body: BodyOf<"KvCheckTxnStatus">, startTs: bigint): string {
  // Without verify_is_primary, the store could mistake a secondary for the primary.
  assert.equal(body.verifyIsPrimary, true);
  assert.deepEqual([body.lockTs, body.callerStartTs], [startTs, READ_TS]);
  const { currentTs = 0n } = body;
  // `current_ts` is the TSO time or the maximum, never the local time.
  assert.ok(currentTs >= NOW_TS && (currentTs === MAX_TS || currentTs < timestampOf(START_MS + 1_000n, 0n)));
  const flags = [
    body.rollbackIfNotExist === true ? ", roll back" : "",
    body.forceSyncCommit === true ? ", force sync" : "",
    body.resolvingPessimisticLock === true ? ", pessimistic" : "",
  ];
  const primary = text(body.primaryKey ?? bytes(""));
  return `status ${primary} ${currentTs === MAX_TS ? "max" : "now"}${flags.join("")}`;
}

function keysText(keys: readonly Uint8Array[] | undefined): string {
  return keys === undefined || keys.length === 0 ? "region" : keys.map(text).join(" ");
}

function outcomeText(commitTs: bigint, startTs: bigint): string {
  if (commitTs === 0n) return "rolled back";
  if (commitTs === READ_TS + 1n) return "committed at 501";
  return commitTs === startTs + 1n ? "committed" : `committed at +${commitTs - startTs}`;
}

for (const row of ROWS) {
  const name = ["[C3] [TXN-160] [TXN-163]", row.ids, row.description].filter((part) => part !== undefined);
  test(name.join(" "), async () => {
    const responses = [...row.responses];
    const fixture = scriptedFixture(({ method }) => {
      switch (method) {
        case "KvCheckTxnStatus":
          return responses.length > 1 ? responses.shift() : responses[0];
        case "KvCheckSecondaryLocks":
          return row.secondaries;
        case "KVPessimisticRollback":
          return { ...EMPTY_RESPONSE, errors: [] };
        default:
          return EMPTY_RESPONSE;
      }
    });
    const options: ResolveOptions = { callerTs: READ_TS, mode: "read", ...row.options };
    const resolvePromise = fixture.locks.resolve([row.lock], options, fixture.operation());
    if (typeof row.result === "string") {
      await assert.rejects(
        fixture.clock.run(resolvePromise),
        (error) => TikvError.is(error) && error.kind === row.result,
      );
    } else {
      const result = await fixture.clock.run(resolvePromise);
      assert.deepEqual(result, { waitMs: 0, ignored: [], readThrough: [], ...row.result });
    }
    await fixture.clock.advance(0);
    const startTs = row.lock.lockVersion;
    assert.deepEqual(requestsOf(fixture, startTs), row.requests);
  });
}
