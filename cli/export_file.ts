// SPDX-License-Identifier: Apache-2.0

import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, open, rm } from "node:fs/promises";
import { keyAfter } from "../mod.ts";
import { addToChecksum } from "./checksum.ts";
import { entryWriter, headerOf } from "./export_form.ts";
import { type ExportManifest, manifestPathOf, writeExportManifest } from "./export_info.ts";
import { InputError } from "./input.ts";
import type { CommandLine } from "./options.ts";

/** The checkpoint interval: the most work that a crash loses. */
const SAVE_BYTES = 64_000_000;
const SAVE_MS = 10_000;

/** An export and its last checkpoint. */
export interface ExportJob {
  readonly line: CommandLine;
  readonly path: string;
  readonly info: ExportManifest;
}

/** Hashes what was exported so far; throws if it no longer matches the checkpoint. */
export async function verifiedHash({ path, info: { fileBytes, sha256 } }: ExportJob): Promise<Hash> {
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
  readonly #encode: ReturnType<typeof entryWriter>;
  readonly #hash: Hash;
  #savedAt = performance.now();
  /** The last checkpoint. */
  checkpoint: ExportManifest;
  info: ExportManifest;
  /** Whether a checkpoint exists on disk. */
  hasCheckpoint: boolean;

  private constructor(job: ExportJob, handle: FileHandle, hash: Hash) {
    this.#path = job.path;
    this.#hash = hash;
    this.#handle = handle;
    this.info = job.info;
    this.#encode = entryWriter(job.info.format, job.line);
    this.checkpoint = job.info;
    this.hasCheckpoint = job.info.fileBytes > 0;
  }

  static async open(job: ExportJob, hash: Hash): Promise<ExportFile> {
    const { path, info } = job;
    const isNew = info.fileBytes === 0;
    // Remove the manifest of an earlier export.
    if (isNew) await rm(manifestPathOf(path), { force: true });
    const file = new ExportFile(job, await open(path, isNew ? "w" : "r+"), hash);
    // Discard bytes written after the last checkpoint.
    if (!isNew) await file.#handle.truncate(info.fileBytes);
    return file;
  }

  async add(entries: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[]): Promise<void> {
    const last = entries.at(-1);
    if (last === undefined) return;
    await this.#begin();
    const { fileBytes, checksum, entries: count } = this.info;
    const bytes = this.#encode(entries);
    await this.#write(bytes);
    this.info = {
      ...this.info,
      fileBytes: fileBytes + bytes.length,
      checksum: addToChecksum(checksum, entries),
      entries: count + entries.length,
      next: keyAfter(last.key),
    };
    const isDue = this.info.fileBytes - this.checkpoint.fileBytes >= SAVE_BYTES ||
      performance.now() - this.#savedAt >= SAVE_MS;
    if (isDue) await this.save();
  }

  /** Marks the export as complete. */
  async finish(): Promise<void> {
    await this.#begin();
    this.info = { ...this.info, next: undefined };
    await this.save();
  }

  /** Saves a checkpoint, discarding any partially written page. */
  async save(): Promise<void> {
    await this.#handle.truncate(this.info.fileBytes);
    await this.#handle.datasync();
    this.info = { ...this.info, sha256: this.#hash.copy().digest("hex") };
    await writeExportManifest(this.#path, this.info);
    this.checkpoint = this.info;
    this.#savedAt = performance.now();
    this.hasCheckpoint = true;
  }

  async close(): Promise<void> {
    await this.#handle.close();
  }

  async #begin(): Promise<void> {
    if (this.info.entries > 0 || this.info.fileBytes > 0) return;
    const head = headerOf(this.info.format);
    await this.#write(head);
    this.info = { ...this.info, fileBytes: head.length };
  }

  async #write(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      const { bytesWritten } = await this.#handle.write(
        bytes,
        at,
        bytes.length - at,
        this.info.fileBytes + at,
      );
      at += bytesWritten;
    }
    this.#hash.update(bytes);
  }
}
