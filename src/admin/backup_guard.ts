// SPDX-License-Identifier: Apache-2.0
// A range deletion erases MVCC history, and no change feed reports it. Before deleting, the client therefore
// waits until every backup of the range has logged that history, and records the deletion in the backup
// registry.

import { Deadline } from "../async/time/deadline.ts";
import type { Operation } from "../async/operation/operation.ts";
import { ALL_KEYS, intersect, type KeyRange } from "../bytes/key_range.ts";
import { TikvError } from "../errors.ts";
import type { TxnSession } from "../txn/session.ts";
import { type CallOptions, physicalMsOf, type Timestamp, timestampOf } from "../types.ts";
import type { BackupRegistration, BackupRegistry, DeletionRecord } from "./backup_registry.ts";

/** The backup registry, and a change feed for finding commits that a backup has not logged. */
export interface BackupAccess {
  readonly registry: () => BackupRegistry;
  readonly changes: (
    range: KeyRange,
    options: { readonly since: Timestamp; readonly signal: AbortSignal },
  ) => AsyncIterable<{ readonly kind: "transaction" | "resolved"; readonly ts: Timestamp }>;
}

export interface RangeDeletionRequest {
  readonly session: TxnSession;
  readonly backups: BackupAccess;
  readonly range: KeyRange;
  readonly ignoreBackups: boolean;
  readonly operation: Operation;
}

/** Runs `remove`, unless it would erase commits that a backup still has to log. */
export async function withBackupGuard<T>(
  removal: RangeDeletionRequest,
  remove: () => Promise<T>,
): Promise<T> {
  const guard = new BackupGuard(removal);
  const { environment: { clock }, observe } = removal.session.settings;
  const warn = (cause: unknown): void =>
    observe({ type: "warning", message: "Failed to report a range deletion to the backups in PD", cause });
  await guard.prepare();
  const stopRenewals = new AbortController();
  const renewals = (async (): Promise<void> => {
    const deadline = Deadline.after(clock, Infinity, stopRenewals.signal);
    while (await deadline.sleep(LEASE_MS / 3, ACTION_TEXT).then(() => true, () => false)) {
      await guard.recordDeletion(LEASE_MS).catch(warn);
    }
  })();
  // If `remove` fails, the lease is left to expire, because a store may still be deleting.
  const result = await remove().finally(() => {
    stopRenewals.abort();
    return renewals;
  });
  await guard.recordDeletion(0).catch(warn);
  return result;
}

class BackupGuard {
  readonly #removal: RangeDeletionRequest;
  readonly #registry: BackupRegistry;
  /** Keyed by backup name. */
  readonly #deletions = new Map<string, Omit<DeletionRecord, "untilTs">>();
  #startTs = 0n as Timestamp;

  constructor(removal: RangeDeletionRequest) {
    this.#removal = removal;
    this.#registry = removal.backups.registry();
  }

  async prepare(): Promise<void> {
    const { range } = this.#removal;
    const backups = await this.#listBackups();
    const nowTs = this.#startTs = await this.#currentTs();
    if (backups.length === 0) return;
    const id = `${nowTs}`;
    await Promise.all(
      // A backup without a checkpoint has not started its log, so there is nothing to wait for.
      backups.filter(({ heldUntilTs, checkpointTs }) => heldUntilTs > nowTs && checkpointTs > 0n).map(
        async (backup) => {
          this.#deletions.set(backup.name, { id, range, fromTs: await this.#waitForLoggedTs(backup, nowTs) });
        },
      ),
    );
    await this.recordDeletion(LEASE_MS);
  }

  /**
   * Records the deletion for each backup. The backups are listed on every call, since a new one may have
   * started.
   */
  async recordDeletion(leaseMs: number): Promise<void> {
    for (const { name, checkpointTs } of await this.#listBackups()) {
      const fromTs = checkpointTs < this.#startTs ? checkpointTs : this.#startTs;
      // An abandoned backup never acknowledges deletions. Use one fixed ID for them, so that records do not
      // accumulate.
      const deletion = this.#deletions.get(name) ?? { id: "any", range: ALL_KEYS, fromTs };
      this.#deletions.set(name, deletion);
      const untilTs = await this.#currentTs() + timestampOf(leaseMs) as Timestamp;
      await this.#registry.putDeletion(name, { ...deletion, untilTs }, this.#callOptions());
    }
  }

  async #listBackups(): Promise<BackupRegistration[]> {
    const { session: { settings: { keyspace, observe } }, range, ignoreBackups, operation } = this.#removal;
    const onCorruptRecord = (key: string, cause: unknown): void =>
      observe({ type: "warning", message: `Ignoring the damaged backup record "${key}" in PD`, cause });
    const registrations = await this.#registry.list(this.#callOptions(), onCorruptRecord).catch((cause) => {
      operation.deadline.throwIfExpired(ACTION_TEXT);
      if (!TikvError.is(cause)) throw cause;
      // A PD without meta storage has no backups.
      if (cause.kind === "unsupported") return [];
      const message = `Cannot list the backups in PD: ${cause.message}`;
      if (!ignoreBackups) {
        throw new TikvError(cause.kind, `${message}; "ignoreBackups" skips this check`, { cause });
      }
      observe({ type: "warning", message, cause });
      return [];
    });
    return registrations.filter((backup) =>
      backup.keyspace === keyspace && intersect(backup.range, range) !== undefined
    );
  }

  /**
   * Returns the timestamp up to which the backup has logged every commit in the range, waiting for it to
   * catch up if needed.
   */
  async #waitForLoggedTs(backup: BackupRegistration, nowTs: Timestamp): Promise<Timestamp> {
    const { operation: { deadline }, ignoreBackups } = this.#removal;
    const unchangedTs = await this.#findUnchangedTs(backup, nowTs);
    // After GC has passed the checkpoint, the backup cannot catch up anyway.
    if (unchangedTs === undefined) return backup.checkpointTs;
    if (unchangedTs >= nowTs) return nowTs;
    let { checkpointTs } = backup;
    for (let idleMs = 0; idleMs < IDLE_TIMEOUT_MS; idleMs += POLL_MS) {
      const latestRegistration = await this.#registry.get(backup.name, this.#callOptions()) ?? backup;
      if (latestRegistration.checkpointTs >= nowTs) return nowTs;
      if (latestRegistration.checkpointTs > checkpointTs) {
        [checkpointTs, idleMs] = [latestRegistration.checkpointTs, 0];
      }
      if (ignoreBackups) break;
      await deadline.sleep(POLL_MS, ACTION_TEXT);
    }
    if (ignoreBackups) return unchangedTs > checkpointTs ? unchangedTs : checkpointTs;
    const time = new Date(physicalMsOf(checkpointTs)).toISOString();
    throw new TikvError(
      "misuse",
      `Backup "${backup.name}" has not logged the commits to the range since ${time}, which the deletion ` +
        'would erase: run tikv backup first, or pass "ignoreBackups"',
    );
  }

  /**
   * Returns the timestamp up to which the range is unchanged since the backup's checkpoint; undefined if GC
   * has passed the checkpoint.
   */
  async #findUnchangedTs(backup: BackupRegistration, nowTs: Timestamp): Promise<Timestamp | undefined> {
    const { backups, range, operation: { deadline } } = this.#removal;
    let unchangedTs = backup.checkpointTs;
    const controller = new AbortController();
    const stop = deadline.within(FEED_TIMEOUT_MS).onExpired(
      ACTION_TEXT,
      (reason) => controller.abort(reason),
    );
    try {
      const overlap = intersect(backup.range, range) ?? range;
      for await (
        const { kind, ts } of backups.changes(overlap, { since: unchangedTs, signal: controller.signal })
      ) {
        unchangedTs = kind === "resolved" ? ts : ts - 1n as Timestamp;
        if (kind !== "resolved" || unchangedTs >= nowTs) break;
      }
    } catch (error) {
      deadline.throwIfExpired(ACTION_TEXT);
      if (!TikvError.is(error)) throw error;
      if (error.kind === "snapshot-too-old") return undefined;
    } finally {
      stop();
    }
    return unchangedTs;
  }

  #currentTs(): Promise<Timestamp> {
    const { session: { oracle, settings }, operation } = this.#removal;
    return oracle.timestamp(operation.fork({ deadline: operation.deadline.within(settings.timeoutMs) }));
  }

  #callOptions(): CallOptions {
    const { session: { settings }, operation: { deadline } } = this.#removal;
    deadline.throwIfExpired(ACTION_TEXT);
    return { signal: deadline.signal, timeoutMs: Math.min(settings.timeoutMs, deadline.remainingMs()) };
  }
}

const ACTION_TEXT = "wait for the backups of the range";
const LEASE_MS = 30_000;
const FEED_TIMEOUT_MS = 30_000;
/** A running backup writes a checkpoint about once a second. */
const IDLE_TIMEOUT_MS = 5_000;
const POLL_MS = 250;
