// SPDX-License-Identifier: Apache-2.0

import { accessSync, constants } from "node:fs";
import { type FileHandle, open, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname } from "node:path";
import process from "node:process";

/**
 * Returns the `spillDirectory` for change feeds: the system's temporary directory, or undefined if it is not
 * writable.
 */
export function spillDirectory(): string | undefined {
  try {
    accessSync(tmpdir(), constants.W_OK);
    return tmpdir();
  } catch {
    // The feed works without a spill directory, and logs a warning if it needs to spill.
    return undefined;
  }
}

/** Reads a small text file, which Windows tools may have saved with a byte order mark or as UTF-16. */
export async function readText(path: string): Promise<string> {
  const bytes = await readFile(path);
  const encoding = bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8";
  // The decoder strips the mark.
  return new TextDecoder(encoding).decode(bytes);
}

/** Like {@linkcode readText}; undefined if the file does not exist. */
export function readIfExists(path: string): Promise<string | undefined> {
  return readText(path).catch((cause) => cause.code === "ENOENT" ? undefined : Promise.reject(cause));
}

/** Writes all bytes at a file offset, continuing after short writes. */
export async function writeAt(handle: FileHandle, bytes: Uint8Array, offset: number): Promise<void> {
  for (let pos = 0; pos < bytes.length;) {
    pos += (await handle.write(bytes, pos, bytes.length - pos, offset + pos)).bytesWritten;
  }
}

/** Replaces a file atomically. With `syncsDirectory`, the replacement also survives a power loss. */
export async function replaceFile(
  path: string,
  content: string | Uint8Array,
  { tempPath = `${path}.new`, syncsDirectory = false }: { tempPath?: string; syncsDirectory?: boolean } = {},
): Promise<void> {
  try {
    await writeFile(tempPath, content, { flush: true });
    await (syncsDirectory ? renameDurably : rename)(tempPath, path);
  } catch (error) {
    await rm(tempPath, { force: true });
    throw error;
  }
}

/** Renames a file within its directory, so that the new name survives a power loss. */
export async function renameDurably(from: string, to: string): Promise<void> {
  await rename(from, to);
  // Windows cannot open a directory.
  if (process.platform === "win32") return;
  const handle = await open(dirname(to));
  await handle.sync().finally(() => handle.close());
}
