// SPDX-License-Identifier: Apache-2.0
// Keeps the backup's registration in PD up to date, and derives gaps from it.

import { type Client, type Timestamp, timestampOf } from "../../mod.ts";
import { type BackupRegistration, BackupRegistry, type Deletion } from "../../src/admin/backup_registry.ts";
import { warn } from "../terminal/log.ts";
import type { BackupDirectory } from "./directory.ts";
import { mergeNotes, showGap } from "./gaps.ts";
import { filesOf, type Gap } from "./manifest.ts";
import { isFormat1 } from "./names.ts";
import { retrying } from "./retrying.ts";

/** Detects range deletions, and a source cluster or backup directory reverted to an earlier state. */
export class SourceMonitor {
  readonly #client: Client;
  readonly #backup: BackupDirectory;
  readonly #registry: BackupRegistry;
  readonly #heldMs: number;
  /** PD has acknowledged at least this `seenTs`; 0 before the backup is registered. */
  #seenTs: Timestamp;
  /** The latest gap registered in PD, which retention may have dropped from the directory. */
  #knownGap: BackupRegistration["gap"];
  #syncing: Promise<unknown> = Promise.resolve();
  /** A range deletion was running at the last {@linkcode sync}. */
  isDeleting = false;

  constructor(
    client: Client,
    { backup, heldMs }: { readonly backup: BackupDirectory; readonly heldMs: number },
  ) {
    this.#client = client;
    this.#backup = backup;
    this.#registry = new BackupRegistry(client.pd.storage);
    this.#heldMs = heldMs;
    const isRegistered = filesOf(backup.manifest).some(({ name }) => !isFormat1(name));
    this.#seenTs = isRegistered ? backup.manifest.checkpointTs : 0n as Timestamp;
  }

  /**
   * Call after reading the source up to `readTs`, and before that data becomes restorable. A range deletion
   * registers in PD before it starts, so a deletion that is not registered yet cannot have affected that
   * data.
   */
  sync(readTs: Timestamp, signal: AbortSignal): Promise<void> {
    const synced = this.#syncing.then(() =>
      retrying(() => this.#sync(readTs, signal), { what: "the backup", signal })
    );
    // The caller receives the error through the returned promise.
    this.#syncing = synced.catch(() => {});
    return synced;
  }

  /**
   * Records a gap in the directory and in PD. Either record is sufficient, so the gap is not lost if the disk
   * is full.
   */
  async record(gap: Gap, signal: AbortSignal): Promise<void> {
    await this.#save([gap]).catch(async (error) => {
      await this.#put({ heldMs: this.#heldMs });
      throw error;
    });
    await this.sync(this.#seenTs, signal);
  }

  /** Publishes the last checkpoint. A failure is safe: range deletions then see an older checkpoint. */
  async close({ isReleased }: { readonly isReleased: boolean }): Promise<void> {
    await this.#syncing;
    const timeout = new AbortController();
    const timer = setTimeout(() => timeout.abort(), CLOSE_TIMEOUT_MS);
    await this.#sync(this.#seenTs, timeout.signal, isReleased ? 0 : this.#heldMs).catch(() => {});
    clearTimeout(timer);
  }

  async #sync(readTs: Timestamp, signal: AbortSignal, heldMs: number = this.#heldMs): Promise<void> {
    const { barrier: name } = this.#backup.manifest;
    const [found, deletions, nowTs] = await Promise.all([
      this.#registry.get(name, { signal }),
      this.#registry.deletions(name, { signal }),
      this.#client.pd.timestamp({ signal }),
    ]);
    this.#knownGap = found?.gap;
    await this.#save([...this.#reverted(found, nowTs), ...this.#missed(found, { deletions, nowTs })]);
    this.isDeleting = deletions.some(({ untilTs }) => untilTs > nowTs);
    const seenTs = [readTs, found?.seenTs ?? readTs, this.#seenTs].reduce((a, b) => a > b ? a : b);
    const replaced = await this.#put({ seenTs, heldMs, signal });
    // The cluster may also have been replaced between the two calls.
    if ((replaced?.seenTs ?? 0n) < (found?.seenTs ?? 0n)) {
      await this.#save(this.#reverted(replaced, await this.#client.pd.timestamp({ signal })));
    }
    this.#seenTs = seenTs;
    for (const deletion of deletions) {
      if (deletion.untilTs <= nowTs) await this.#registry.acknowledge(name, deletion, { signal });
    }
  }

  #reverted(found: BackupRegistration | undefined, nowTs: Timestamp): Gap[] {
    if ((found?.seenTs ?? 0n) >= this.#seenTs) return [];
    const { checkpointTs: fromTs } = this.#backup.manifest;
    return [{ cause: "source-reverted", fromTs, toTs: nowTs > fromTs ? nowTs : fromTs + 1n as Timestamp }];
  }

  /** Gaps from range deletions, and gaps that PD has but this (older) copy of the directory lacks. */
  #missed(
    found: BackupRegistration | undefined,
    { deletions, nowTs }: { readonly deletions: readonly Deletion[]; readonly nowTs: Timestamp },
  ): Gap[] {
    const { gaps, checkpointTs, snapshots } = this.#backup.manifest;
    const missed = deletions.flatMap(({ range, fromTs, untilTs }): Gap[] => {
      const gap = { cause: "range-deletion", fromTs, range } as const;
      if (untilTs <= nowTs) return [{ ...gap, toTs: untilTs }];
      // The gap is extended when the deletion ends. No snapshot completes until then.
      const isKnown = gaps.some((known) => known.cause === gap.cause && known.fromTs === fromTs);
      return isKnown && this.isDeleting ? [] : [{ ...gap, toTs: nowTs }];
    });
    const { gap } = found ?? {};
    if (
      gap !== undefined && gap.toTs > (snapshots.at(-1)?.ts ?? 0n) &&
      !gaps.some(({ toTs }) => toTs >= gap.toTs)
    ) {
      missed.push({ ...gap, cause: "unknown" });
    }
    if ((found?.checkpointTs ?? 0n) <= checkpointTs) return missed;
    // PD has a later checkpoint than this directory, so the log up to those gaps is missing here. Extend them
    // back to this directory's checkpoint.
    const later = [...gaps, ...missed].filter(({ fromTs }) => fromTs > checkpointTs);
    return [...missed, ...later.map((gap) => ({ ...gap, fromTs: checkpointTs }))];
  }

  async #save(found: readonly Gap[]): Promise<void> {
    const { manifest } = this.#backup;
    const { gaps } = mergeNotes([manifest, { gaps: found, omitted: [] }]);
    const added = gaps.filter((gap) => found.includes(gap));
    if (added.length === 0) return;
    for (const gap of added) {
      if (manifest.gaps.some(({ cause, fromTs }) => cause === gap.cause && fromTs === gap.fromTs)) continue;
      warn(showGap(gap, manifest));
    }
    await this.#backup.save({ gaps });
  }

  #put(
    { seenTs = this.#seenTs, heldMs, signal }: { seenTs?: Timestamp; heldMs: number; signal?: AbortSignal },
  ): Promise<BackupRegistration | undefined> {
    const { barrier: name, keyspace, range, checkpointTs, gaps } = this.#backup.manifest;
    const last = gaps.at(-1);
    const gap = last === undefined || last.toTs < (this.#knownGap?.toTs ?? 0n)
      ? this.#knownGap
      : { fromTs: last.fromTs, toTs: last.toTs };
    const heldUntilTs = seenTs + timestampOf(Math.ceil(heldMs)) as Timestamp;
    return this.#registry.put({ name, keyspace, range, checkpointTs, seenTs, heldUntilTs, gap }, { signal });
  }
}

const CLOSE_TIMEOUT_MS = 3_000;
