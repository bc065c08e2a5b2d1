// SPDX-License-Identifier: Apache-2.0
// A backup directory that is open for writing. A file is durable before the manifest lists it.

import { mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { InputError } from "../formats/input.ts";
import { type Catalog, findBackup } from "./catalog.ts";
import type { DirectoryLock } from "./lock.ts";
import { type Backup, filesOf, type Manifest } from "./manifest.ts";
import { writeDurably, writeManifestFile } from "./manifest_file.ts";
import {
  FORMAT_1_MANIFEST_FILE,
  isFormat1,
  MANIFEST_FILE,
  type ParsedFileName,
  parseFileName,
  snapshotName,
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
  #pendingSave: Promise<unknown> = Promise.resolve();

  constructor(
    { directory, manifest, version }: Pick<Catalog, keyof Backup | "version">,
    lock: DirectoryLock,
  ) {
    this.directory = directory;
    this.manifest = manifest;
    this.lock = lock;
    this.#hasFormat1 = version === 1;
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
  async remove(shouldDelete: (file: ParsedFileName, names: ReadonlySet<string>) => boolean): Promise<void> {
    await this.lock.assertHeld();
    const names = new Set((await readdir(this.directory)).sort());
    const referencedNames = new Set(filesOf(this.manifest).map(({ name }) => name));
    for (const name of names) {
      const file = referencedNames.has(name) ? undefined : parseFileName(name);
      if (file === undefined || (file.type === "part" && file.ts === this.manifest.pendingTs)) continue;
      if (shouldDelete(file, names)) await this.#remove(name);
    }
    if (!this.#hasFormat1 && ![...names].some((name) => parseFileName(name) && isFormat1(name))) {
      await this.#remove(FORMAT_1_MANIFEST_FILE);
    }
  }

  /** Deletes the parts of abandoned snapshots. */
  removeOrphans(): Promise<void> {
    return this.remove(({ type, ts }, names) => type === "part" && !names.has(snapshotName(ts)));
  }

  /** Deletes the temporary files and orphaned parts of an earlier run. */
  async recover(): Promise<void> {
    await this.removeOrphans();
    for (const name of await readdir(this.directory)) {
      if (/^\..*\.(?:tikvseg|json)\.new$/.test(name)) await this.#remove(name);
    }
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
