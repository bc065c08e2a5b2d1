// SPDX-License-Identifier: Apache-2.0
// Reads the data files of a backup, and checks them against the manifest.

import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { InputError } from "../input.ts";
import { megabytes, Status } from "../progress.ts";
import type { BackupFile, Manifest } from "./manifest.ts";

/** A backup on disk. */
export interface Backup {
  readonly directory: string;
  readonly manifest: Manifest;
}

/** Reads a file. Throws an {@linkcode InputError} if it is missing, or at its end if it is damaged. */
export async function* readVerified(
  { directory, manifest }: Backup,
  file: BackupFile,
): AsyncGenerator<Uint8Array, void, undefined> {
  const path = join(directory, file.name);
  const { size } = await stat(path).catch((cause: Error & { code?: string }) => {
    throw new InputError(
      `"${path}" ${cause.code === "ENOENT" ? "is missing" : `is unreadable: ${cause.message}`}`,
    );
  });
  // The last log has a tail that no checkpoint covers yet.
  if (size < file.bytes || (size > file.bytes && file.name !== manifest.logs.at(-1)?.name)) {
    throw new InputError(`"${path}" is damaged: it has ${size} bytes, expected ${file.bytes}`);
  }
  const hash = createHash("sha256");
  if (file.bytes > 0) {
    try {
      for await (const chunk of createReadStream(path, { end: file.bytes - 1, highWaterMark: CHUNK_BYTES })) {
        hash.update(chunk);
        yield chunk;
      }
    } catch (cause) {
      throw new InputError(`"${path}" is unreadable: ${(cause as Error).message}`);
    }
  }
  if (hash.digest("hex") !== file.sha256) throw new InputError(`"${path}" is damaged: SHA-256 mismatch`);
}

/** Reads the files, and returns what is wrong with each faulty one. */
export async function faultsOf(
  backup: Backup,
  files: readonly BackupFile[],
  { signal }: { readonly signal?: AbortSignal } = {},
): Promise<Map<BackupFile, string>> {
  const faults = new Map<BackupFile, string>();
  const status = new Status();
  const total = megabytes(bytesOf(files));
  let bytes = 0;
  try {
    for (const file of files) {
      try {
        for await (const chunk of readVerified(backup, file)) {
          signal?.throwIfAborted();
          bytes += chunk.length;
          status.show(() => `verified: ${megabytes(bytes)} of ${total}`);
        }
      } catch (error) {
        if (!(error instanceof InputError)) throw error;
        faults.set(file, error.message);
      }
    }
  } finally {
    status.end();
  }
  return faults;
}

/** The size of files together. */
export function bytesOf(files: readonly BackupFile[]): number {
  return files.reduce((sum, { bytes }) => sum + bytes, 0);
}

const CHUNK_BYTES = 1 << 18;
