// SPDX-License-Identifier: Apache-2.0
// `tikv txn export`: writes a snapshot to a file. An interrupted export can resume, because a GC barrier
// protects its snapshot and `FILE.info` records its progress.

import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, open, rm, stat } from "node:fs/promises";
import { resolve } from "node:path";
import { type Client, type GcBarrierHandle, keyAfter, SnapshotTooOldError } from "../../mod.ts";
import { hex } from "../../src/bytes/hex.ts";
import { type KeyRange, toRange } from "../../src/bytes/key_range.ts";
import { UsageError } from "../args/arguments.ts";
import { formatTime } from "../args/duration.ts";
import { type CommandLine, parseRange } from "../args/options.ts";
import { warnOfOmissions } from "../backup/omissions.ts";
import type { ClientCommand } from "../client/connect.ts";
import { hasRawData } from "../client/data_mode.ts";
import { parseTsOption } from "../client/data_store.ts";
import {
  createPageEncoder,
  encodeFileHeader,
  getExportFormat,
  getExportPath,
} from "../formats/export_format.ts";
import {
  addToChecksum,
  type ClusterScope,
  type ExportManifest,
  formatScope,
  getClusterScope,
  manifestPathOf,
  readExportManifest,
  writeExportManifest,
} from "../formats/export_manifest.ts";
import { InputError } from "../formats/input.ts";
import { InterruptedError, withShutdown } from "../terminal/interrupt.ts";
import { formatJson, plural, type Print } from "../terminal/output.ts";
import { formatMegabytes, StatusLine } from "../terminal/progress.ts";
import { writeAt } from "../transfer/files.ts";

/** The TTL of the GC barrier that an interrupted export leaves for `--resume`. */
const BARRIER_TTL_MS = 3_600_000;
const GC_PASSED_MESSAGE = "GC has passed its timestamp: pass --replace to start over";

export async function exportCommand(args: CommandLine): Promise<ClientCommand> {
  const path = getExportPath(args);
  const isResumed = args.values.resume === true;
  const manifest = await readExportManifest(path);
  if (isResumed) {
    if (parseRange(args) !== undefined || parseTsOption(args) !== undefined || args.values.replace === true) {
      throw new UsageError("--resume reuses the original settings: omit the range, --ts and --replace");
    }
    if (manifest === undefined) {
      throw new InputError(
        `Cannot resume "${path}": there is no "${manifestPathOf(path)}", which holds the checkpoint`,
      );
    }
    return (client, print) => resume(client, { args, path, manifest }, print);
  }
  const format = getExportFormat(args, path);
  const size = await readFileSize(path);
  if (args.values.replace !== true && (size !== undefined || manifest !== undefined)) {
    throw new InputError(
      manifest?.resumeKey === undefined
        ? `"${path}" already exists: pass --replace to overwrite it`
        : `"${path}" is an interrupted export: pass --resume to continue, or --replace to start over`,
    );
  }
  return async (client, print) => {
    const ts = parseTsOption(args) ?? await client.pd.timestamp();
    const range = toRange(parseRange(args) ?? {});
    const scope = await getClusterScope(client, args);
    const start: ExportManifest = {
      ...scope,
      format,
      range,
      ts,
      barrier: barrierName(path, range, scope),
      sha256: undefined,
      entries: 0,
      checksum: 0n,
      fileBytes: 0,
      resumeKey: range.start,
    };
    await warnOfOmissions(client, range, { action: "exported" });
    return await run(client, { args, path, manifest: start }, { print, previousManifest: manifest });
  };
}

async function resume(client: Client, job: ExportJob, print: Print): Promise<0> {
  const { path, manifest } = job;
  const { clusterId, keyspace } = await getClusterScope(client, job.args);
  if (clusterId !== manifest.clusterId || keyspace !== manifest.keyspace) {
    throw new InputError(
      `Cannot resume "${path}": it was exported from ${formatScope(manifest)}, and this is ${
        formatScope({ clusterId, keyspace })
      }`,
    );
  }
  const size = await readFileSize(path) ?? 0;
  if (size < manifest.fileBytes) {
    throw new InputError(
      `Cannot resume "${path}": it has ${
        plural(size, "byte")
      }, expected ${manifest.fileBytes}: pass --replace to start over`,
    );
  }
  if (manifest.resumeKey !== undefined) return await run(client, job, { print, previousManifest: manifest });
  await verifyExportedPrefix(job);
  await printSummary(job, print);
  return 0;
}

async function run(
  client: Client,
  job: ExportJob,
  { print, previousManifest }: {
    readonly print: Print;
    readonly previousManifest: ExportManifest | undefined;
  },
): Promise<0> {
  const { path, manifest: { ts, barrier, fileBytes } } = job;
  const hash = await verifyExportedPrefix(job);
  const gcBarrier = await client.acquireGcBarrier({ ts, name: barrier, ttlMs: BARRIER_TTL_MS }).catch(
    (cause) => {
      if (!(cause instanceof SnapshotTooOldError) || fileBytes === 0) throw cause;
      throw new InputError(`Cannot resume "${path}": ${GC_PASSED_MESSAGE}`);
    },
  );
  let file: ExportFile;
  try {
    if (previousManifest?.resumeKey !== undefined) {
      // Older releases left a second barrier for an interrupted export.
      for (const name of [previousManifest.barrier, `${previousManifest.barrier}-waits`]) {
        if (name !== barrier) await client.pd.safePoints.deleteBarrier(name);
      }
    }
    file = await ExportFile.open(job, hash);
  } catch (error) {
    if (fileBytes > 0) await gcBarrier.detach();
    throw error;
  }
  try {
    await withShutdown(async (shutdownSignal) => {
      const signal = AbortSignal.any([shutdownSignal, gcBarrier.signal]);
      await writeExport(client, file, signal);
    });
  } catch (error) {
    const resumeHint = await suspend(gcBarrier, file, path);
    if (error instanceof InterruptedError) {
      throw new InterruptedError(`stopped: ${resumeHint}`, error.exitCode);
    }
    console.error(`tikv: the export failed: ${resumeHint}`);
    throw error;
  } finally {
    await file.close();
  }
  // The export is complete even if releasing the barrier fails.
  await gcBarrier[Symbol.asyncDispose]();
  await printSummary({ ...job, manifest: file.manifest }, print);
  // Only a hint: the export is complete even if this check fails.
  if (file.manifest.entries === 0 && await hasRawData(job.args, file.manifest.range).catch(() => false)) {
    console.error("(the range has raw data, which is not exported: use dump)");
  }
  return 0;
}

/** Saves a checkpoint if possible and leaves the GC barrier in place. Returns a resume hint. */
async function suspend(gcBarrier: GcBarrierHandle, file: ExportFile, path: string): Promise<string> {
  // If saving fails, as on a full disk, the next run resumes from the previous checkpoint.
  const isSaved = file.manifest.entries > 0 && await file.save().then(() => true, () => false);
  if (!isSaved && !file.hasCheckpoint) {
    await rm(path, { force: true });
    return "nothing is exported";
  }
  const { entries } = file.checkpoint;
  const resumeHint = `${plural(entries, "entry is", "entries are")} in "${path}"`;
  try {
    await gcBarrier.detach();
    return `${resumeHint}; rerun with --resume within the next hour`;
  } catch (cause) {
    if (cause instanceof SnapshotTooOldError) return `${resumeHint}, but ${GC_PASSED_MESSAGE}`;
    return `${resumeHint}; rerun with --resume soon: the GC barrier could not be renewed`;
  }
}

/** Scans the rest of the snapshot into the file. Can be called again to resume after a failure. */
export async function writeExport(client: Client, file: ExportFile, signal: AbortSignal): Promise<void> {
  const { ts, range, resumeKey } = file.manifest;
  const snapshot = await client.snapshot({ ts, cacheBytes: 0 });
  const status = new StatusLine();
  try {
    const remainingRange = { start: resumeKey ?? range.start, end: range.end };
    for await (const page of snapshot.scan(remainingRange, { signal }).pages()) {
      await file.add(page);
      status.show(() =>
        `exported: ${plural(file.manifest.entries, "entry")}, ${formatMegabytes(file.manifest.fileBytes)}`
      );
      signal.throwIfAborted();
    }
    await file.finish();
  } finally {
    status.end();
  }
}

async function printSummary({ args, path, manifest }: ExportJob, print: Print): Promise<void> {
  const { entries, checksum, ts, fileBytes } = manifest;
  await print(
    args.isJson
      ? formatJson({ entries, checksum, timestamp: ts, fileBytes })
      : `${plural(entries, "entry")} of ${formatTime(ts)} exported to "${path}", checksum ${checksum}`,
  );
}

/** The name is deterministic, so that a rerun takes over the barrier of a killed export. */
function barrierName(path: string, { start, end }: KeyRange, { keyspace = "" }: ClusterScope): string {
  const hash = createHash("sha256").update(`${keyspace} ${hex(start)} ${hex(end)} ${resolve(path)}`);
  return `tikv-export-${hash.digest("hex").slice(0, 16)}`;
}

async function readFileSize(path: string): Promise<number | undefined> {
  try {
    const stats = await stat(path);
    if (!stats.isFile()) throw new UsageError(`cannot export to "${path}": not a regular file`);
    return stats.size;
  } catch (cause) {
    if ((cause as { code?: string }).code === "ENOENT") return undefined;
    throw cause;
  }
}

/** The checkpoint interval, which bounds the work lost in a crash. */
const CHECKPOINT_BYTES = 64_000_000;
const CHECKPOINT_INTERVAL_MS = 10_000;

export interface ExportJob {
  readonly args: CommandLine;
  readonly path: string;
  readonly manifest: ExportManifest;
}

/** Hashes the exported part of the file. Throws if the hash differs from the checkpoint's. */
async function verifyExportedPrefix({ path, manifest: { fileBytes, sha256 } }: ExportJob): Promise<Hash> {
  const hash = createHash("sha256");
  if (fileBytes === 0) return hash;
  for await (const chunk of createReadStream(path, { end: fileBytes - 1 })) hash.update(chunk);
  if (sha256 === undefined || sha256 === hash.copy().digest("hex")) return hash;
  throw new InputError(
    `"${path}" was modified after the export (SHA-256 mismatch): pass --replace to start over`,
  );
}

/** Appends entries to an export file and checkpoints them in its manifest. */
export class ExportFile {
  readonly #path: string;
  readonly #handle: FileHandle;
  readonly #encode: ReturnType<typeof createPageEncoder>;
  readonly #hash: Hash;
  #savedAt = performance.now();
  checkpoint: ExportManifest;
  manifest: ExportManifest;
  hasCheckpoint: boolean;

  private constructor(job: ExportJob, handle: FileHandle, hash: Hash) {
    this.#path = job.path;
    this.#hash = hash;
    this.#handle = handle;
    this.manifest = job.manifest;
    this.#encode = createPageEncoder(job.manifest.format, job.args);
    this.checkpoint = job.manifest;
    this.hasCheckpoint = job.manifest.fileBytes > 0;
  }

  static async open(job: ExportJob, hash: Hash): Promise<ExportFile> {
    const { path, manifest } = job;
    const isNew = manifest.fileBytes === 0;
    // Remove the manifest of an earlier export.
    if (isNew) await rm(manifestPathOf(path), { force: true });
    const file = new ExportFile(job, await open(path, isNew ? "w" : "r+"), hash);
    // Discard bytes written after the last checkpoint.
    if (!isNew) await file.#handle.truncate(manifest.fileBytes);
    return file;
  }

  async add(entries: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[]): Promise<void> {
    const lastEntry = entries.at(-1);
    if (lastEntry === undefined) return;
    await this.#writeHeader();
    const { fileBytes, checksum, entries: count } = this.manifest;
    const bytes = this.#encode(entries);
    await this.#write(bytes);
    this.manifest = {
      ...this.manifest,
      fileBytes: fileBytes + bytes.length,
      checksum: addToChecksum(checksum, entries),
      entries: count + entries.length,
      resumeKey: keyAfter(lastEntry.key),
    };
    const needsCheckpoint = this.manifest.fileBytes - this.checkpoint.fileBytes >= CHECKPOINT_BYTES ||
      performance.now() - this.#savedAt >= CHECKPOINT_INTERVAL_MS;
    if (needsCheckpoint) await this.save();
  }

  async finish(): Promise<void> {
    await this.#writeHeader();
    this.manifest = { ...this.manifest, resumeKey: undefined };
    await this.save();
  }

  /** Saves a checkpoint, discarding any partially written page. */
  async save(): Promise<void> {
    await this.#handle.truncate(this.manifest.fileBytes);
    await this.#handle.datasync();
    this.manifest = { ...this.manifest, sha256: this.#hash.copy().digest("hex") };
    await writeExportManifest(this.#path, this.manifest);
    this.checkpoint = this.manifest;
    this.#savedAt = performance.now();
    this.hasCheckpoint = true;
  }

  async close(): Promise<void> {
    await this.#handle.close();
  }

  async #writeHeader(): Promise<void> {
    if (this.manifest.entries > 0 || this.manifest.fileBytes > 0) return;
    const header = encodeFileHeader(this.manifest.format);
    await this.#write(header);
    this.manifest = { ...this.manifest, fileBytes: header.length };
  }

  async #write(bytes: Uint8Array): Promise<void> {
    await writeAt(this.#handle, bytes, this.manifest.fileBytes);
    this.#hash.update(bytes);
  }
}
