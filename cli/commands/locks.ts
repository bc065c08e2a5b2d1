// SPDX-License-Identifier: Apache-2.0
// `tikv locks`: lists locks, shows the status of their transactions, and resolves them.

import { type LockInfo, Op } from "../../gen/kvrpcpb_pb.ts";
import { type Client, keyAfter, physicalMsOf, type RangeInput, type Timestamp } from "../../mod.ts";
import { UsageError } from "../args/arguments.ts";
import { formatDuration, formatTime } from "../args/duration.ts";
import { type CommandLine, getNumberOption, parseRange } from "../args/options.ts";
import type { ClientCommand } from "../client/connect.ts";
import { formatBytes, formatInline, parseBytes } from "../formats/encoding.ts";
import { formatJson, formatTable, plural, type Print } from "../terminal/output.ts";

const LOCK_LIMIT = 100;
/** The number of locks per `resolve()` call. */
const RESOLVE_BATCH_SIZE = 1_024;

export function locks(args: CommandLine): ClientCommand {
  if (args.command === "locks explain" && parseRange(args) !== undefined) {
    throw new UsageError("locks explain takes KEYs, not a range");
  }
  const subcommand = args.command === "locks explain"
    ? explainAll
    : args.command === "locks list"
    ? list
    : resolve;
  return (client, print) => subcommand(client, args, print);
}

async function explainAll(client: Client, args: CommandLine, print: Print): Promise<0 | 1> {
  let exitCode: 0 | 1 = 0;
  for (const key of args.operands) if (!await explain(client, { args, print }, key)) exitCode = 1;
  return exitCode;
}

/** Scans locks, yielding each holder of a shared lock separately. */
async function* scanLocks(
  client: Client,
  range: RangeInput,
  maxTs?: Timestamp,
): AsyncGenerator<LockInfo, void, undefined> {
  for await (const lock of client.locks.scan(range, { maxTs })) {
    if (lock.sharedLockInfos.length === 0) yield lock;
    else {for (const holder of lock.sharedLockInfos) {
        yield holder.key.length > 0 ? holder : { ...holder, key: lock.key };
      }}
  }
}

async function list(client: Client, args: CommandLine, print: Print): Promise<0> {
  const limit = getNumberOption(args, "limit") ?? LOCK_LIMIT;
  const currentTs = await client.pd.timestamp();
  const rows: string[][] = [];
  for await (const lock of scanLocks(client, parseRange(args) ?? {})) {
    if (rows.length >= limit) {
      console.error(`(stopped at ${plural(limit, "lock")}: see --limit)`);
      break;
    }
    const kind = LOCK_KINDS.get(lock.lockType)?.name ?? `type ${lock.lockType}`;
    const ageMs = lockAgeMs(lock, currentTs);
    if (args.isJson) {
      await print(formatJson({
        key: formatBytes(lock.key, args.keyEncoding),
        kind,
        startTs: lock.lockVersion,
        ageMs,
        primary: formatBytes(lock.primaryLock, args.keyEncoding),
      }));
    }
    rows.push([
      formatBytes(lock.key, args.keyEncoding),
      kind,
      String(lock.lockVersion),
      formatDuration(ageMs),
      formatBytes(lock.primaryLock, args.keyEncoding),
    ]);
  }
  if (args.isJson) return 0;
  if (rows.length === 0) console.error("(no locks)");
  else await print(formatTable(["key", "kind", "transaction", "age", "primary key"], rows));
  return 0;
}

function lockAgeMs({ lockVersion }: LockInfo, currentTs: Timestamp): number {
  return Math.max(0, physicalMsOf(currentTs) - physicalMsOf(lockVersion as Timestamp));
}

/**
 * Prints the locks on a key and their transaction status, without resolving them. Returns whether the key is
 * locked.
 */
async function explain(
  client: Client,
  { args, print }: { readonly args: CommandLine; readonly print: Print },
  text: string,
): Promise<boolean> {
  const key = parseBytes(text, args.keyEncoding);
  let isLocked = false;
  for await (const lock of scanLocks(client, { start: key, end: keyAfter(key) })) {
    isLocked = true;
    const kind = LOCK_KINDS.get(lock.lockType);
    const { state, description } = await fetchTxnStatus(client, lock);
    const startTs = lock.lockVersion;
    const name = kind?.name ?? `type ${lock.lockType}`;
    const ageMs = lockAgeMs(lock, await client.pd.timestamp());
    if (args.isJson) {
      const primary = formatBytes(lock.primaryLock, args.keyEncoding);
      await print(
        formatJson({ key: formatBytes(key, args.keyEncoding), kind: name, startTs, ageMs, primary, state }),
      );
      continue;
    }
    await print([
      `key          ${formatBytes(key, args.keyEncoding)}`,
      `lock         ${name}${kind === undefined ? "" : `: ${kind.description}`}`,
      `transaction  ${startTs}, began ${formatTime(startTs)}, ${formatDuration(ageMs)} ago`,
      `primary key  ${formatBytes(lock.primaryLock, args.keyEncoding)}`,
      `state        ${description}`,
    ].join("\n"));
  }
  if (isLocked) return true;
  if (args.isJson) await print(formatJson({ key: formatBytes(key, args.keyEncoding), state: "no lock" }));
  else console.error(`${formatInline(key, args.keyEncoding)}: no lock`);
  return false;
}

interface TxnStatus {
  readonly state: "lives" | "left behind" | "committed" | "rolled back";
  readonly description: string;
}

/**
 * Derives the transaction status from the primary's lock and MVCC records. CheckTxnStatus is not used,
 * because it rolls back an expired transaction.
 */
async function fetchTxnStatus(client: Client, lock: LockInfo): Promise<TxnStatus> {
  const primary = lock.primaryLock;
  const locks: LockInfo[] = [];
  for await (const holder of scanLocks(client, { start: primary, end: keyAfter(primary) })) {
    if (holder.lockVersion === lock.lockVersion) locks.push(holder);
  }
  const [primaryLock] = locks;
  if (primaryLock === undefined) {
    const { versions } = await client.keyHistory(primary);
    const record = versions.find(({ startTs }) => startTs === lock.lockVersion);
    if (record?.commitTs !== undefined) {
      const description = `committed at ${record.commitTs}: the next reader or writer resolves the lock`;
      return { state: "committed", description };
    }
    if (record !== undefined) {
      return {
        state: "rolled back",
        description: "rolled back: the next reader or writer resolves the lock",
      };
    }
  }
  const { lockVersion, lockTtl } = primaryLock ?? lock;
  const remainingTtlMs = physicalMsOf(lockVersion as Timestamp) + Number(lockTtl) -
    physicalMsOf(await client.pd.timestamp());
  return remainingTtlMs > 0
    ? {
      state: "lives",
      description: `lives: the lock TTL expires in ${
        formatDuration(remainingTtlMs)
      } unless a heartbeat extends it`,
    }
    : {
      state: "left behind",
      description: "left behind: its TTL has expired; the next reader or writer resolves it",
    };
}

/** Resolves the locks of finished and expired transactions, skipping those of live transactions. */
async function resolve(client: Client, args: CommandLine, print: Print): Promise<0 | 1> {
  const range = parseRange(args) ?? {};
  // Ignore transactions that start after this command.
  const maxTs = await client.pd.timestamp();
  let lockCount = 0;
  let batch: LockInfo[] = [];
  const flush = async (): Promise<void> => {
    await client.locks.resolve(batch);
    batch = [];
  };
  for await (const lock of client.locks.scan(range, { maxTs })) {
    lockCount += Math.max(1, lock.sharedLockInfos.length);
    if (batch.push(lock) >= RESOLVE_BATCH_SIZE) await flush();
  }
  if (batch.length > 0) await flush();
  let remainingCount = 0;
  if (lockCount > 0) { for await (const _ of scanLocks(client, range, maxTs)) remainingCount++; }
  const resolved = Math.max(0, lockCount - remainingCount);
  const remaining = plural(remainingCount, "left: its transaction is", "left: their transactions are");
  const suffix = remainingCount === 0 ? "" : `, ${remaining} still running`;
  if (args.isJson) await print(formatJson({ resolved, left: remainingCount }));
  else await print(`${plural(resolved, "lock")} resolved${suffix}`);
  return remainingCount === 0 ? 0 : 1;
}

const LOCK_KINDS: ReadonlyMap<Op, { readonly name: string; readonly description: string }> = new Map([
  [Op.Put, { name: "put", description: "a value is about to be written" }],
  [Op.Del, { name: "delete", description: "the key is about to be removed" }],
  [Op.Lock, { name: "lock", description: "blocks other writers until the commit" }],
  [Op.PessimisticLock, { name: "pessimistic", description: "blocks other writers; no value is written yet" }],
  [Op.SharedLock, { name: "shared", description: "blocks all writers; other shared locks are allowed" }],
]);
