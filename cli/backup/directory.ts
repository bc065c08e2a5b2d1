// SPDX-License-Identifier: Apache-2.0
// A backup directory that is open for writing. A file is durable before the manifest lists it.

import { mkdir, readdir, readFile, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { InputError } from "../formats/input.ts";
import { warn } from "../terminal/log.ts";
import { plural } from "../terminal/output.ts";
import { findBackup } from "./catalog.ts";
import type { History } from "./histories.ts";
import type { DirectoryLock } from "./lock.ts";
import { type Backup, filesOf, type Manifest } from "./manifest.ts";
import { writeDurably, writeManifestFile } from "./manifest_file.ts";
import {
  FORMAT_1_MANIFEST_FILE,
  isFormat1,
  isTail,
  MANIFEST_FILE,
  type ParsedFileName,
  parseFileName,
  SET_ASIDE_DIRECTORY,
} from "./names.ts";

/** Creates the directory if needed. Throws if it is neither empty nor a backup. */
export async function prepareDirectory(directory: string): Promise<void> {
  if (await findBackup(directory) !== undefined) return;
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const foreignFile = (await readdir(directory)).find((name) =>
    !name.startsWith(".") && name !== "lost+found" && !name.startsWith(MANIFEST_FILE)
  );
  if (foreignFile === undefined) return;
  throw new InputError(
    `"${directory}" contains "${foreignFile}" but no ${MANIFEST_FILE}: use an empty directory`,
  );
}

/** Holds the manifest of a backup and serializes its writes. */
export class BackupDirectory implements Backup {
  readonly directory: string;
  readonly lock: DirectoryLock;
  /** May be newer than the manifest on disk until the next {@linkcode save}. */
  manifest: Manifest;
  #hasFormat1: boolean;
  readonly #foreignNames: readonly string[];
  #pendingSave: Promise<unknown> = Promise.resolve();

  constructor(
    { directory, manifest, version, foreignNames = [] }: Backup & Partial<History>,
    lock: DirectoryLock,
  ) {
    this.directory = directory;
    this.manifest = manifest;
    this.lock = lock;
    this.#hasFormat1 = version === 1;
    this.#foreignNames = foreignNames;
  }

  /** Changes the state in memory only. */
  set(change: Partial<Manifest>): void {
    this.manifest = { ...this.manifest, ...change };
  }

  /** Applies a change in memory immediately, and resolves once it is durable. */
  save(change: Partial<Manifest> = {}): Promise<void> {
    this.set(change);
    const savePromise = this.#pendingSave.then(async () => {
      await this.lock.assertHeld();
      if (this.#hasFormat1) await this.#upgrade();
      await writeManifestFile(this);
      this.#hasFormat1 = false;
    });
    // The caller receives the error through the returned promise.
    this.#pendingSave = savePromise.catch(() => {});
    return savePromise;
  }

  /**
   * Deletes the selected data files, unless the manifest lists them or they belong to the pending snapshot.
   */
  async remove(shouldDelete: (file: ParsedFileName) => boolean): Promise<void> {
    await this.lock.assertHeld();
    const names = (await readdir(this.directory)).sort();
    for (const name of this.#unreferenced(names, shouldDelete)) await this.#remove(name);
    if (!this.#hasFormat1 && !names.some((name) => parseFileName(name) && isFormat1(name))) {
      await this.#remove(FORMAT_1_MANIFEST_FILE);
    }
  }

  /** Deletes the parts of abandoned snapshots. */
  async removeOrphans(): Promise<void> {
    const files = (await readdir(this.directory)).map(parseFileName);
    const completeTimes = new Set(files.map((file) => file?.type === "snapshot" && file.ts));
    await this.remove(({ type, ts }) => type === "part" && !completeTimes.has(ts));
  }

  /** Deletes the temporary files, replaced tails and orphaned parts of earlier runs. */
  async recover(): Promise<void> {
    if (this.#foreignNames.some((name) => !isTail(name))) await this.setAsideForeignFiles();
    await this.remove(({ type }) => type === "tail");
    await this.removeOrphans();
    for (const name of await readdir(this.directory)) {
      if (/^\..*\.(?:tikvseg|json)\.new$/.test(name)) await this.#remove(name);
    }
  }

  /**
   * Saves the manifest, and moves the files that are not part of this history into a subdirectory. Otherwise
   * retention would delete them, or leave their remainder as a fork.
   */
  async setAsideForeignFiles(): Promise<void> {
    const target = join(this.directory, SET_ASIDE_DIRECTORY);
    const [allNames, foreignNames] = [await readdir(this.directory), new Set(this.#foreignNames)];
    const names = this.#unreferenced(allNames, ({ type }) => type !== "format 1" || !this.#hasFormat1);
    if (!names.some((name) => foreignNames.has(name) || isFormat1(name))) return await this.save();
    await mkdir(target, { recursive: true });
    // The manifest of another history is the only description of its files of format 1.
    for (const name of allNames.filter((name) => name === MANIFEST_FILE || name === FORMAT_1_MANIFEST_FILE)) {
      await writeDurably(join(target, name), await readFile(join(this.directory, name)));
    }
    await this.save();
    for (const name of names) await rename(join(this.directory, name), join(target, name));
    await this.remove(() => false);
    warn(`moved ${plural(names.length, "file")} that this history does not use to "${target}"`);
  }

  #unreferenced(names: readonly string[], isSelected: (file: ParsedFileName) => boolean): string[] {
    const referencedNames = new Set(filesOf(this.manifest).map(({ name }) => name));
    return names.filter((name) => {
      const file = referencedNames.has(name) ? undefined : parseFileName(name);
      return file !== undefined && !(file.type === "part" && file.ts === this.manifest.pendingTs) &&
        isSelected(file);
    });
  }

  /**
   * Keeps a copy of the format 1 manifest. Format 1 files have no header and are not rewritten, so only that
   * manifest has their metadata.
   */
  async #upgrade(): Promise<void> {
    await this.remove(({ type }) => type === "format 1");
    await writeDurably(
      join(this.directory, FORMAT_1_MANIFEST_FILE),
      await readFile(join(this.directory, MANIFEST_FILE)),
    );
  }

  #remove(name: string): Promise<void> {
    return rm(join(this.directory, name), { force: true });
  }
}
