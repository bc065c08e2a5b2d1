// SPDX-License-Identifier: Apache-2.0
// Replays fixed request sequences and compares each response, to verify the emulator against real stores.

import assert from "node:assert/strict";
import { type KeyError, type LockInfo, type MvccInfo, Op } from "../../gen/kvrpcpb_pb.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { type Backend, type Capability, contract } from "./backend.ts";
import { methodOf } from "./direct_calls.ts";
import { type DirectFixture, directFixture } from "./direct_fixture.ts";
import { HISTORIES, type History, type Run } from "./mvcc_histories.ts";

/** Summarizes responses, omitting details that differ between stores: sizes, messages and primary keys. */
class Summarizer {
  readonly #prefix: string;
  readonly #base: bigint;

  constructor(prefix: string, base: bigint) {
    this.#prefix = prefix;
    this.#base = base;
  }

  summarize(rpcResponse: unknown): string {
    const {
      regionError,
      info,
      error,
      errors,
      pairs,
      locks,
      value,
      lockTtl,
      notFounds,
      values,
      results: _,
      action,
      lockInfo,
      commitVersion,
      commitTs,
      onePcCommitTs,
      minCommitTs,
    } = rpcResponse as AnyResponse;
    if (regionError !== undefined) return `a region error: ${regionError.message}`;
    if (typeof error === "string" && error !== "") return error;
    const [first] = error === undefined ? errors ?? [] : [error];
    if (typeof first === "object") return this.#error(first);
    if (pairs !== undefined) {
      return `[${
        pairs.map((pair) =>
          pair.error === undefined
            ? `${this.#key(pair.key)}=${utf8Decode(pair.value)}`
            : this.#error(pair.error)
        ).join(", ")
      }]`;
    }
    if (info !== undefined) return this.#mvcc(rpcResponse as AnyResponse);
    if (locks !== undefined) {
      const actual = `[${locks.map((lock) => this.#lock(lock)).join(", ")}]`;
      return commitTs === undefined ? actual : `${actual} committed ${this.#ms(commitTs)}`;
    }
    if (action !== undefined) {
      if (commitVersion !== undefined && commitVersion > 0n) return `committed ${this.#ms(commitVersion)}`;
      if (lockTtl === undefined || lockTtl === 0n) return `rolled back (${action})`;
      const pushed = action === 3 ? ", pushed" : "";
      return `alive ${lockTtl}${pushed}${lockInfo === undefined ? "" : `: locked ${this.#lock(lockInfo)}`}`;
    }
    if (lockTtl !== undefined) return `alive ${lockTtl}`;
    if (notFounds !== undefined && notFounds.length > 0) {
      return `[${
        notFounds.map((isMissing, i) => isMissing ? "nothing" : text(values?.[i]) || "exists").join(", ")
      }]`;
    }
    if (value !== undefined && values === undefined) {
      return value.length === 0 ? "nothing" : utf8Decode(value);
    }
    if (onePcCommitTs !== undefined && onePcCommitTs > 0n) return "1pc";
    return minCommitTs !== undefined && minCommitTs > 0n ? "async" : "done";
  }

  #error(error: KeyError): string {
    const { locked, conflict, alreadyExist, commitTsExpired, assertionFailed, primaryMismatch } = error;
    if (locked !== undefined) return `locked ${this.#lock(locked)}`;
    // A store may report a prewrite after a rollback as a SelfRolledBack write conflict.
    if (conflict !== undefined && conflict.reason !== SELF_ROLLED_BACK) {
      const other = `${this.#ms(conflict.conflictTs)}..${this.#ms(conflict.conflictCommitTs)}`;
      return `conflict ${this.#key(conflict.key)} ${
        this.#ms(conflict.startTs)
      } with ${other} (${conflict.reason})`;
    }
    if (alreadyExist !== undefined) return `exists ${this.#key(alreadyExist.key)}`;
    if (commitTsExpired !== undefined) {
      const { attemptedCommitTs, minCommitTs } = commitTsExpired;
      return `too early ${this.#ms(attemptedCommitTs)}, min ${this.#ms(minCommitTs)}`;
    }
    if (assertionFailed !== undefined) {
      const { key, assertion, existingStartTs, existingCommitTs } = assertionFailed;
      const existingVersion = `${this.#ms(existingStartTs)}..${this.#ms(existingCommitTs)}`;
      return `asserted ${this.#key(key)} (${assertion}), existing ${existingVersion}`;
    }
    if (primaryMismatch?.lockInfo !== undefined) {
      return `not the primary: locked ${this.#lock(primaryMismatch.lockInfo)}`;
    }
    const isTxnNotFound = error.txnNotFound !== undefined;
    if (isTxnNotFound && this.#isCheckTxnStatus) return "not found";
    return "finished";
  }

  /** TxnNotFound counts as "finished", except in response to CheckTxnStatus. */
  #isCheckTxnStatus = false;

  forMethod(method: string): this {
    this.#isCheckTxnStatus = method === "KvCheckTxnStatus";
    return this;
  }

  #lock(
    { key, lockVersion, lockType, lockForUpdateTs, minCommitTs, useAsyncCommit, secondaries }: LockInfo,
  ): string {
    const kind = LOCK_TYPES[lockType] ?? String(lockType);
    const forUpdate = lockForUpdateTs === 0n ? "" : ` for=${this.#ms(lockForUpdateTs)}`;
    // Omit minCommitTs where stores differ: they compute it for async commit, and may not record it for a
    // pessimistic lock.
    const isDefaultMinCommitTs = minCommitTs <= lockVersion + 1n;
    const minCommitTsText = useAsyncCommit || isDefaultMinCommitTs || kind === "pessimistic"
      ? ""
      : ` min=${this.#ms(minCommitTs)}`;
    const secondariesText = secondaries.length === 0
      ? ""
      : ` of ${secondaries.map((secondary) => this.#key(secondary)).join()}`;
    const asyncText = useAsyncCommit ? ` async${secondariesText}` : "";
    return `${this.#key(key)} ${this.#ms(lockVersion)} ${kind}${forUpdate}${minCommitTsText}${asyncText}`;
  }

  #mvcc({ key, info }: AnyResponse): string {
    const { lock, writes = [] } = info ?? {};
    const lockText = lock === undefined ? "no lock" : `${LOCK_TYPES[lock.type]} ${this.#ms(lock.startTs)}`;
    const actual = writes.map(({ type, startTs, commitTs }) =>
      `${LOCK_TYPES[type]} ${this.#ms(startTs)}..${this.#ms(commitTs)}`
    );
    const name = key === undefined || key.length === 0 ? "" : `${this.#key(key)}: `;
    return `${name}${lockText}, ${actual.length === 0 ? "no writes" : `writes ${actual.join(", ")}`}`;
  }

  #key(key: Uint8Array): string {
    const name = new TextDecoder().decode(key);
    return name.slice(name.indexOf(this.#prefix) + this.#prefix.length);
  }

  #ms(ts: bigint): string {
    return ts === 0n ? "0" : String(Number((ts - this.#base) >> 18n));
  }
}

interface AnyResponse {
  readonly key?: Uint8Array;
  readonly info?: MvccInfo;
  readonly regionError?: { readonly message: string };
  readonly error?: KeyError | string;
  readonly errors?: readonly KeyError[];
  readonly pairs?: readonly {
    readonly key: Uint8Array;
    readonly value: Uint8Array;
    readonly error?: KeyError;
  }[];
  readonly locks?: readonly LockInfo[];
  readonly value?: Uint8Array;
  readonly values?: readonly Uint8Array[];
  readonly notFounds?: readonly boolean[];
  readonly results?: unknown;
  readonly lockTtl?: bigint;
  readonly action?: number;
  readonly lockInfo?: LockInfo;
  readonly commitVersion?: bigint;
  readonly commitTs?: bigint;
  readonly onePcCommitTs?: bigint;
  readonly minCommitTs?: bigint;
}

const MAX_TS = 2n ** 64n - 1n;

/** An upper bound on the timestamp span of a history. */
const MAX_HISTORY_MS = 10_000n;

const SELF_ROLLED_BACK = 3;
const LOCK_TYPES: Readonly<Record<number, string>> = {
  [Op.Put]: "put",
  [Op.Del]: "delete",
  [Op.Lock]: "lock",
  [Op.PessimisticLock]: "pessimistic",
};

function text(bytes: Uint8Array | undefined): string {
  return bytes === undefined ? "" : utf8Decode(bytes);
}

async function runHistory(direct: DirectFixture, { steps }: History, { prefix, base }: {
  readonly prefix: string;
  readonly base: bigint;
}): Promise<void> {
  const { calls, left, context, key } = direct;
  const address = left.addressOf(left.leader.storeId);
  const run: Run = { key, tsAt: (ms) => ms === Infinity ? MAX_TS : base + (BigInt(ms) << 18n) };
  const summarizer = new Summarizer(prefix, base);
  const actual: string[] = [];
  const expected: string[] = [];
  for (const [index, [method, bodyOf, response]] of steps.entries()) {
    const { context: overrides, ...body } = bodyOf(run) as { context?: object };
    const request = { ...body, context: { ...context, ...overrides } };
    const rpcResponse = await calls.unary(address, methodOf(method), request as never);
    actual.push(`${index} ${method}: ${summarizer.forMethod(method).summarize(rpcResponse)}`);
    expected.push(`${index} ${method}: ${response}`);
    // Stop at the first mismatch, because later steps depend on this one.
    if (actual.at(-1) !== expected.at(-1)) break;
  }
  assert.deepEqual(actual, expected);
}

export function mvccSuite(backend: Backend): void {
  for (const history of HISTORIES) {
    const needs: Capability[] = ["split", ...history.needs ?? []];
    contract(backend, `mvcc: ${history.title}`, { needs }, async (fixture) => {
      await using direct = await directFixture(fixture, "txn");
      // Use past timestamps: a store panics on a timestamp that is ahead of PD's TSO.
      const base = await fixture.client.pd.timestamp() - (MAX_HISTORY_MS << 18n);
      await runHistory(direct, history, { prefix: fixture.prefix, base });
    });
  }
}
