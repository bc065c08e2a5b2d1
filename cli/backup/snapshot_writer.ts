// SPDX-License-Identifier: Apache-2.0
// Writes a snapshot as numbered part files, followed by an index file that lists them. An interrupted
// snapshot resumes after its last complete part.

import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Client, Entry, Timestamp } from "../../mod.ts";
import { contains, keyAfter } from "../../src/bytes/key_range.ts";
import { InterruptedError } from "../terminal/interrupt.ts";
import { warn } from "../terminal/log.ts";
import { formatMegabytes, StatusLine } from "../terminal/progress.ts";
import { compareEntries, formatDifferences, type SortedPages } from "../transfer/compare.ts";
import { splitIntoChunks } from "../transfer/txn_write.ts";
import type { BackupDirectory } from "./directory.ts";
import { findIntactChain, readEntries } from "./files.ts";
import { gapsAfter } from "./gaps.ts";
import { type Backup, type BackupFile, type Gap, type SnapshotFile, totalBytesOf } from "./manifest.ts";
import { partName, snapshotName } from "./names.ts";
import { BLOCK_BYTES, encodeEntries, encodeHeader, encodeJson } from "./payloads.ts";
import { RestoredState } from "./restored_state.ts";
import { withRetry } from "./retrying.ts";
import { SegmentWriter } from "./segment.ts";
import { scanSegment } from "./segment_scan.ts";
import { plural } from "../terminal/output.ts";

export interface SnapshotWriterOptions {
  readonly client: Client;
  readonly backup: BackupDirectory;
  readonly signal: AbortSignal;
  readonly maxPartDurationMs: number;
  /** Called after each part. */
  readonly onProgress: () => Promise<void>;
}

interface OpenPart {
  readonly writer: SegmentWriter;
  readonly openedAt: number;
  entries: number;
}

export class SnapshotWriter {
  readonly parts: BackupFile[] = [];
  readonly #options: SnapshotWriterOptions;
  readonly #ts: Timestamp;
  /** The first key not yet written; undefined once the last part is complete. */
  #start: Uint8Array | undefined;
  #part: OpenPart | undefined;

  constructor(options: SnapshotWriterOptions, ts: Timestamp) {
    this.#options = options;
    this.#ts = ts;
    this.#start = options.backup.manifest.range.start;
  }

  /** Writes the parts that are missing. Throws `snapshot-too-old` if GC has passed the snapshot. */
  async writeParts(): Promise<void> {
    const { signal } = this.#options;
    await this.#resume();
    try {
      await withRetry(() => this.#scan(), { operationName: "the snapshot", signal });
    } catch (error) {
      // If this fails too, the next run resumes after the previous part.
      if (signal.reason instanceof InterruptedError && this.#part) await this.#finishPart().catch(() => {});
      throw error;
    } finally {
      await this.#part?.writer.close();
    }
  }

  /** Makes the snapshot restorable. */
  async commit({ isChecked }: Pick<SnapshotFile, "isChecked">): Promise<void> {
    const { backup } = this.#options;
    const [ts, name, { parts }] = [this.#ts, snapshotName(this.#ts), this];
    const path = join(backup.directory, name);
    await backup.lock.assertHeld();
    const header = encodeHeader(backup.manifest, { type: "snapshot", ts, isChecked, parts });
    const writer = await SegmentWriter.create(path, header);
    await writer.publish(path).finally(() => writer.close());
    const snapshot = {
      name,
      bytes: writer.bytes,
      sha256: writer.sha256,
      entries: this.#entries,
      ts,
      parts,
      isChecked,
    };
    await backup.save({ snapshots: [...backup.manifest.snapshots, snapshot], pendingTs: undefined });
  }

  get #entries(): number {
    return this.parts.reduce((sum, { entries }) => sum + entries, 0);
  }

  async #resume(): Promise<void> {
    while (this.#start !== undefined) {
      this.#options.signal.throwIfAborted();
      const { file, header, end } = await scanSegment(this.#path);
      if (
        end === undefined || file.sha256 === "" || header?.barrier !== this.#options.backup.manifest.barrier
      ) return;
      this.parts.push(file);
      this.#start = end.start;
    }
  }

  /** Scans the remaining range into parts. Calling it again after a failure resumes the scan. */
  async #scan(): Promise<void> {
    if (this.#start === undefined) return;
    const { client, backup, signal } = this.#options;
    const snapshot = await client.snapshot({ ts: this.#ts, cacheBytes: 0 });
    const status = new StatusLine();
    try {
      const remainingRange = { start: this.#start, end: backup.manifest.range.end };
      for await (const page of snapshot.scan(remainingRange, { signal }).pages()) {
        for (const block of splitIntoChunks(page, BLOCK_BYTES)) await this.#append(block);
        status.show(() => {
          const { entries = 0, writer } = this.#part ?? {};
          return `snapshot: ${plural(this.#entries + entries, "entry")}, ${
            formatMegabytes(totalBytesOf(this.parts) + (writer?.bytes ?? 0))
          }`;
        });
        signal.throwIfAborted();
      }
    } finally {
      status.end();
    }
    // Check the safe point in PD: the barrier may have expired, and reads detect GC only after a delay.
    await (await client.acquireGcBarrier({ ts: this.#ts, ttlMs: 10_000 }))[Symbol.asyncDispose]();
    this.#start = undefined;
    await this.#finishPart();
  }

  async #append(entries: readonly Entry[]): Promise<void> {
    const lastEntry = entries.at(-1);
    if (lastEntry === undefined) return;
    const part = this.#part ??= await this.#openPart();
    await part.writer.append("entries", encodeEntries(entries));
    part.entries += entries.length;
    this.#start = keyAfter(lastEntry.key);
    const hasPartTimedOut = performance.now() - part.openedAt >= this.#options.maxPartDurationMs;
    if (hasPartTimedOut || part.writer.bytes >= MAX_PART_BYTES) await this.#finishPart();
  }

  async #openPart(): Promise<OpenPart> {
    const { manifest, lock } = this.#options.backup;
    await lock.assertHeld();
    const header = encodeHeader(manifest, { type: "part", ts: this.#ts, index: this.parts.length });
    return {
      writer: await SegmentWriter.create(this.#path, header),
      openedAt: performance.now(),
      entries: 0,
    };
  }

  async #finishPart(): Promise<void> {
    const { writer, entries } = this.#part ??= await this.#openPart();
    await writer.append("end", encodeJson({ start: this.#start }));
    await this.#options.backup.lock.assertHeld();
    await writer.publish(this.#path);
    this.#part = undefined;
    await writer.close();
    this.parts.push({
      name: partName(this.#ts, this.parts.length),
      bytes: writer.bytes,
      sha256: writer.sha256,
      entries,
    });
    await this.#options.onProgress();
  }

  get #path(): string {
    return join(this.#options.backup.directory, partName(this.#ts, this.parts.length));
  }
}

export interface SnapshotCheck {
  /** The snapshot matched the replayed log over the whole range. */
  readonly isChecked: boolean;
  /** The mismatch, and the timestamp of the base snapshot. */
  readonly mismatch?: Pick<Gap, "fromTs" | "detail"> | undefined;
}

/**
 * Compares a new snapshot with the previous one plus the replayed log, to detect writes that bypassed the
 * change feed. Waits for the log to reach the snapshot, then reads both from disk in bounded memory.
 */
export async function checkSnapshot(
  backup: Backup,
  { ts, parts }: { readonly ts: Timestamp; readonly parts: readonly BackupFile[] },
  { signal, onProgress }: { readonly signal: AbortSignal; readonly onProgress: () => void },
): Promise<SnapshotCheck> {
  const gapsSince = (fromTs: Timestamp): Gap[] =>
    gapsAfter(backup.manifest, fromTs).filter((gap) => gap.fromTs < ts);
  // If a gap affects only a key range, the keys outside it can still be compared.
  const isComparable = (fromTs: Timestamp): boolean =>
    gapsSince(fromTs).every(({ range }) => range !== undefined);
  const previousSnapshot = backup.manifest.snapshots.at(-1);
  if (previousSnapshot === undefined || !isComparable(previousSnapshot.ts)) return { isChecked: false };
  while (backup.manifest.checkpointTs < ts) {
    await delay(POLL_MS);
    signal.throwIfAborted();
  }
  const files = { directory: backup.directory, manifest: { ...backup.manifest, gaps: [] } };
  const { chain, corruptions: errors } = await findIntactChain(files, ts, { signal });
  for (const { message } of errors.values()) warn(message);
  if (chain === undefined || !isComparable(chain.fromTs)) return { isChecked: false };

  const excludedRanges = gapsSince(chain.fromTs).flatMap(({ range }) => range ?? []);
  async function* filterComparable(pages: SortedPages): SortedPages {
    for await (const page of pages) {
      onProgress();
      yield page.filter(({ key }) => !excludedRanges.some((range) => contains(range, key)));
    }
  }
  const state = new RestoredState(files, { chain, range: backup.manifest.range, signal });
  try {
    await state.load();
    const differences = await compareEntries(
      filterComparable(state.pages()),
      filterComparable(readEntries(backup, parts, { signal })),
    );
    if (differences.size === 0) return { isChecked: excludedRanges.length === 0 };
    const detail = `in the snapshot: ${formatDifferences(differences)}`.slice(0, MAX_DETAIL_LENGTH);
    return { isChecked: false, mismatch: { fromTs: chain.fromTs, detail } };
  } finally {
    state.close();
  }
}

const POLL_MS = 25;
const MAX_DETAIL_LENGTH = 300;

const MAX_PART_BYTES = 64_000_000;
