// SPDX-License-Identifier: Apache-2.0

import { join } from "node:path";
import type { Timestamp } from "../../mod.ts";
import type { BackupFile, CoverageRecords } from "./manifest.ts";
import { fileIdOf, tailIdOf } from "./names.ts";
import { decodeCheckpoint, decodeJson, entryCountOf, readHeader, type SegmentHeader } from "./payloads.ts";
import { BackupFileError, SegmentReader } from "./segment.ts";

/** The metadata read from the intact prefix of a segment. */
export interface SegmentScan {
  readonly file: BackupFile;
  readonly header: SegmentHeader | undefined;
  readonly coverageRecords: readonly CoverageRecords[];
  /** The last checkpoint of a log, with the size, hash and entry count up to it. */
  readonly checkpoint: (Omit<BackupFile, "name"> & { readonly ts: Timestamp }) | undefined;
  /**
   * The end frame of a snapshot part. `start` is the next part's start key, and is absent in the last part.
   */
  readonly end: { readonly start?: Uint8Array | undefined } | undefined;
  readonly fileError: BackupFileError | undefined;
}

interface ScanOptions {
  /** Stop where the content has this ID, and fail if it never does. By default, the ID in a tail's name. */
  readonly untilId?: string | undefined;
  readonly isHeaderOnly?: boolean;
}

/** Reads a segment without a manifest. A torn final frame ends the scan and does not count as corruption. */
export async function scanSegment(
  directory: string,
  name: string,
  { untilId = tailIdOf(name), isHeaderOnly = false }: ScanOptions = {},
): Promise<SegmentScan> {
  const coverageRecords: CoverageRecords[] = [];
  let reader: SegmentReader | undefined;
  let header: SegmentScan["header"],
    checkpoint: SegmentScan["checkpoint"],
    end: SegmentScan["end"],
    fileError: SegmentScan["fileError"];
  let entries = 0;
  try {
    reader = await SegmentReader.open(join(directory, name));
    coverageRecords.push(header = await readHeader(reader));
    while (!isHeaderOnly && fileIdOf(checkpoint?.sha256 ?? reader.sha256) !== untilId) {
      const frame = await reader.next();
      if (frame === undefined && untilId === undefined) break;
      if (frame === undefined) {
        throw reader.corruptionError("it is truncated, or is not the file that was written");
      }
      const { kind, payload } = frame;
      if (kind === "entries") entries += entryCountOf(payload);
      else if (kind === "notes") coverageRecords.push(decodeJson(payload));
      else if (kind === "end") end = decodeJson(payload);
      else if (kind === "checkpoint") {
        checkpoint = { ts: decodeCheckpoint(payload), bytes: reader.offset, sha256: reader.sha256, entries };
      }
    }
  } catch (error) {
    if (!(error instanceof BackupFileError)) throw error;
    fileError = error;
  } finally {
    await reader?.close();
  }
  const sha256 = fileError === undefined && reader?.offset === reader?.size ? reader?.sha256 ?? "" : "";
  const file = { name, bytes: reader?.size ?? 0, sha256, entries };
  return { file, header, coverageRecords, checkpoint, end, fileError };
}
