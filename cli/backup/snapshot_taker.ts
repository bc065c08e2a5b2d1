// SPDX-License-Identifier: Apache-2.0
// Takes the snapshots of a running backup, one at a time, while the log continues.
//
//   idle -> scanning -> confirming -> idle
//
// - scanning: `pendingTs` is saved, and the parts are written. GC must not pass that timestamp.
// - confirming: waits until a log segment starts at the snapshot, and compares the two. The snapshot names the
//   same predecessor as that segment, which ties it to this history.
//
// A snapshot that may be inconsistent with the log is discarded in either state, and another is requested.

import { setTimeout as delay } from "node:timers/promises";
import { TikvError, type Timestamp } from "../../mod.ts";
import { formatTime } from "../args/duration.ts";
import { warn } from "../terminal/log.ts";
import { confirm } from "./confirmation.ts";
import { readEntries } from "./files.ts";
import { gapsAfter } from "./gaps.ts";
import { SnapshotWriter, type SnapshotWriterOptions } from "./snapshot_writer.ts";
import type { SourceMonitor } from "./source_monitor.ts";

export interface SnapshotTakerOptions extends SnapshotWriterOptions {
  readonly sourceMonitor: SourceMonitor;
  /** Called when the scan is complete. */
  readonly onScanned: () => Promise<void>;
  /** Called after each page of the comparison. */
  readonly onCompared: () => void;
}

export class SnapshotTaker {
  state: "idle" | "scanning" | "confirming" = "idle";
  /** A snapshot is due regardless of the interval. */
  isRequested = false;
  readonly #options: SnapshotTakerOptions;

  constructor(options: SnapshotTakerOptions) {
    this.#options = options;
  }

  /** Completes or discards the pending snapshot at `ts`. */
  async take(ts: Timestamp): Promise<void> {
    const { backup } = this.#options;
    this.state = "scanning";
    this.isRequested = !await this.#write(ts);
    if (this.isRequested) {
      await backup.save({ pendingTs: undefined });
      await backup.removeOrphans();
    }
    this.state = "idle";
  }

  /** Returns whether the snapshot is complete. */
  async #write(ts: Timestamp): Promise<boolean> {
    const { backup, sourceMonitor, signal, onScanned, onCompared } = this.#options;
    const isInGap = (): boolean => sourceMonitor.isDeleting || gapsAfter(backup.manifest, ts).length > 0;
    const writer = new SnapshotWriter(this.#options, ts);
    if (isInGap()) return false;
    try {
      await writer.writeParts();
    } catch (error) {
      if (!TikvError.is(error) || error.kind !== "snapshot-too-old") throw error;
      warn(`GC has passed the snapshot of ${formatTime(ts)}: starting it again`);
      return false;
    }
    this.state = "confirming";
    await onScanned();
    await sourceMonitor.sync(ts, signal);
    const previous = isInGap() ? undefined : await this.#waitForLog(ts);
    if (previous === undefined) return false;
    const pages = readEntries(backup, writer.parts, { signal });
    const { isConfirmed, mismatch } = await confirm(backup, { ts, pages }, {
      signal,
      onProgress: onCompared,
    });
    // The write that bypassed the log may have happened during the scan, so discard the snapshot too.
    if (mismatch !== undefined) {
      await sourceMonitor.recordUntilNow({ cause: "mismatch", ...mismatch }, signal);
    } else await writer.commit({ isConfirmed, previous });
    return mismatch === undefined;
  }

  /** Returns the predecessor of the log that starts at `ts`; undefined if the log has passed without one. */
  async #waitForLog(ts: Timestamp): Promise<string | undefined> {
    const { backup, signal } = this.#options;
    for (;; await delay(POLL_MS)) {
      signal.throwIfAborted();
      const { logs, checkpointTs } = backup.manifest;
      const log = logs.findLast(({ fromTs }) => fromTs === ts);
      if (log !== undefined || checkpointTs > ts) return log?.previous;
    }
  }
}

const POLL_MS = 25;
