// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "../../async/time/clock.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { encodeAll } from "../../async/time/time_slice.ts";
import type { KeyMap } from "../../bytes/key_map.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { checkCallOptions } from "../../config/checks.ts";
import { pageCallsOf } from "../../plan/scan.ts";
import { runOperation } from "../../plan/session.ts";
import { type ByteSource, type ReadNames, readNamesOf, type ScanPass } from "../../plan/typed_reader.ts";
import type { CallOptions } from "../../types.ts";
import { ISOLATION_LEVELS, SNAPSHOT_SCAN } from "./snapshot_options.ts";
import type { ReadHints } from "./moment.ts";
import type { SnapshotReads } from "./snapshot_reads.ts";
import type { Versioned } from "./snapshot_cache.ts";
import type { SnapshotScan } from "./snapshot_scan.ts";

/** Runs the reads of a snapshot as public calls, with the defaults of one view. */
export class SnapshotViewSource implements ByteSource {
  readonly names: ReadNames = NAMES;
  readonly scanOptions = SNAPSHOT_SCAN;
  readonly reads: SnapshotReads;
  readonly defaults: CallOptions;

  constructor(reads: SnapshotReads, defaults: CallOptions) {
    this.reads = reads;
    this.defaults = defaults;
  }

  get clock(): Clock {
    return this.reads.parts.session.settings.environment.clock;
  }

  get(
    key: Uint8Array,
    name: string,
    options: CallOptions | undefined,
    hints?: ReadHints,
  ): Promise<Versioned | undefined> {
    return this.#run(name, options, (operation) => this.reads.getVersioned(key, operation, hints));
  }

  batchGet<T>(
    keys: Iterable<T>,
    encode: (key: T) => Uint8Array,
    options: CallOptions | undefined,
    hints?: ReadHints,
  ): Promise<KeyMap<Versioned | undefined>> {
    const name = hints?.needsCommitTs === true ? "snapshot.batchGetVersioned" : NAMES.batchGet;
    const encoded = encodeAll(keys, encode, this.clock);
    return this.#run(name, options, (operation) => this.reads.batchGetVersioned(encoded, operation, hints));
  }

  scan(scan: SnapshotScan): ScanPass {
    const { reads, defaults } = this;
    reads.assertFixedTs("scan");
    const start = { name: scan.name, options: scan, defaults };
    return (limit, timing) =>
      reads.scanPages({ ...scan, limit }, pageCallsOf(reads.parts.session, start, timing));
  }

  async count(range: KeyRange, options: CallOptions | undefined): Promise<number | undefined> {
    checkCallOptions(options);
    // The coprocessor reports a newer version as plain text, not as a write conflict.
    if (this.reads.settings.context?.isolationLevel === ISOLATION_LEVELS["read-committed-check-ts"]) {
      return undefined;
    }
    return await this.#run(NAMES.count, options, (operation) => this.reads.count(range, operation));
  }

  #run<T>(
    name: string,
    options: CallOptions | undefined,
    work: (operation: Operation) => Promise<T>,
  ): Promise<T> {
    checkCallOptions(options);
    return runOperation(this.reads.parts.session, { name, options, defaults: this.defaults }, work);
  }
}

const NAMES = readNamesOf("snapshot");
