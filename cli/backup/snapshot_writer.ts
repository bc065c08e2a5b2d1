// SPDX-License-Identifier: Apache-2.0
// Writes a snapshot as numbered part files, followed by an index file that lists them. An interrupted
// snapshot resumes after its last complete part.

import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { Client, Entry, Timestamp } from "../../mod.ts";
import { keyAfter } from "../../src/bytes/key_range.ts";
import { InterruptedError } from "../terminal/interrupt.ts";
import { formatMegabytes, StatusLine } from "../terminal/progress.ts";
import { splitIntoChunks } from "../transfer/txn_write.ts";
import type { BackupDirectory } from "./directory.ts";
import { type BackupFile, type SnapshotFile, totalBytesOf } from "./manifest.ts";
import { fileIdOf, parseFileName, partName, snapshotName } from "./names.ts";
import { BLOCK_BYTES, encodeEntries, encodeHeader, encodeJson } from "./payloads.ts";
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
  async commit({ isConfirmed, previous }: Pick<SnapshotFile, "isConfirmed" | "previous">): Promise<void> {
    const { backup } = this.#options;
    const content = { ts: this.#ts, parts: this.parts, isConfirmed, previous, createdMs: Date.now() };
    await backup.lock.assertHeld();
    const header = encodeHeader(backup.manifest, { type: "snapshot", ...content });
    const writer = await SegmentWriter.create(join(backup.directory, snapshotName(this.#ts)), header);
    const { bytes, sha256 } = writer;
    const name = snapshotName(this.#ts, fileIdOf(sha256));
    await writer.publish(join(backup.directory, name)).finally(() => writer.close());
    const snapshot = { name, bytes, sha256, entries: this.#entries, ...content };
    await backup.save({ snapshots: [...backup.manifest.snapshots, snapshot], pendingTs: undefined });
  }

  get #entries(): number {
    return this.parts.reduce((sum, { entries }) => sum + entries, 0);
  }

  /** Adopts the intact parts that continue each other. Their names sort by index. */
  async #resume(): Promise<void> {
    const { backup: { directory, manifest }, signal } = this.#options;
    for (const name of (await readdir(directory)).sort()) {
      const { type, ts } = parseFileName(name) ?? {};
      if (type !== "part" || ts !== this.#ts || this.#start === undefined) continue;
      signal.throwIfAborted();
      const { file, header, end } = await scanSegment(directory, name);
      const isNext = header?.type === "part" && header.barrier === manifest.barrier &&
        header.index === this.parts.length && (header.previous ?? "") === this.#previous;
      if (!isNext || end === undefined || file.sha256 === "") continue;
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
    const { directory, manifest, lock } = this.#options.backup;
    await lock.assertHeld();
    const header = encodeHeader(manifest, {
      type: "part",
      ts: this.#ts,
      index: this.parts.length,
      previous: this.#previous,
    });
    return {
      writer: await SegmentWriter.create(join(directory, partName(this.#ts, this.parts.length)), header),
      openedAt: performance.now(),
      entries: 0,
    };
  }

  async #finishPart(): Promise<void> {
    const { writer, entries } = this.#part ??= await this.#openPart();
    await writer.append("end", encodeJson({ start: this.#start }));
    await this.#options.backup.lock.assertHeld();
    const name = partName(this.#ts, this.parts.length, fileIdOf(writer.sha256));
    await writer.publish(join(this.#options.backup.directory, name));
    this.#part = undefined;
    await writer.close();
    this.parts.push({
      name,
      bytes: writer.bytes,
      sha256: writer.sha256,
      entries,
    });
    await this.#options.onProgress();
  }

  /** The ID of the last complete part. */
  get #previous(): string {
    return parseFileName(this.parts.at(-1)?.name ?? "")?.id ?? "";
  }
}

const MAX_PART_BYTES = 64_000_000;
