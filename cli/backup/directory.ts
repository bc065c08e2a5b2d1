// SPDX-License-Identifier: Apache-2.0
// A backup directory that is open for writing. A file is durable before the manifest lists it.

import { createHash } from "node:crypto";
import { mkdir, readdir, readFile, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { InputError } from "../formats/input.ts";
import { warn } from "../terminal/log.ts";
import { plural } from "../terminal/output.ts";
import { renameDurably } from "../transfer/files.ts";
import { findBackup } from "./catalog.ts";
import type { History } from "./histories.ts";
import { listFiles, tryReadManifest, withFinalNames } from "./listing.ts";
import type { DirectoryLock } from "./lock.ts";
import { type Backup, filesOf, type Manifest } from "./manifest.ts";
import { writeDurably, writeManifestFile } from "./manifest_file.ts";
import {
  fileIdOf,
  finalFormat1Name,
  isFormat1,
  isSavedManifest,
  isTail,
  LEGACY_MANIFEST_FILE,
  MANIFEST_FILE,
  type ParsedFileName,
  parseFileName,
  savedManifestName,
  SET_ASIDE_DIRECTORY,
  VERSION_FILE,
} from "./names.ts";
import { encodeJson, FORMAT_VERSION } from "./payloads.ts";
import { SegmentWriter } from "./segment.ts";

/** Creates the directory if needed. Throws if it is neither empty nor a backup. */
export async function prepareDirectory(directory: string): Promise<void> {
  if (await findBackup(directory) !== undefined) return;
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const foreignFile = (await readdir(directory)).find((name) =>
    !name.startsWith(".") && name !== "lost+found" && !name.startsWith(LEGACY_MANIFEST_FILE)
  );
  if (foreignFile === undefined) return;
  throw new InputError(
    `"${directory}" contains "${foreignFile}" but no backup: use an empty directory`,
  );
}

/** Puts snapshots first: after a crash, one without its parts or logs would look damaged. */
export function inDeletionOrder(names: readonly string[]): string[] {
  const isSnapshot = (name: string): boolean =>
    name.startsWith("snapshot") && parseFileName(name)?.type !== "part";
  return names.toSorted((a, b) => Number(isSnapshot(b)) - Number(isSnapshot(a)));
}

/** Holds the manifest of a backup and serializes its writes. */
export class BackupDirectory implements Backup {
  readonly directory: string;
  readonly lock: DirectoryLock;
  /** May be newer than the manifest on disk until the next {@linkcode save}. */
  manifest: Manifest;
  /** The manifest on disk is in format 1. */
  #hasFormat1: boolean;
  #hasSaved = false;
  /** The directory has files, but no manifest in the current format. */
  readonly #isUpgrade: boolean;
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
    this.#isUpgrade = version !== FORMAT_VERSION && filesOf(manifest).length > 0;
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
      if (!this.#hasSaved && this.#isUpgrade) await this.#writeVersionFile();
      if (!this.#hasSaved) await this.#finalizeFormat1();
      await writeManifestFile(this);
      if (this.#hasFormat1) await this.remove(({ type }) => type === "format 1");
      this.#hasFormat1 = false;
      if (!this.#hasSaved) await this.#retireLegacyManifest();
      this.#hasSaved = true;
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
    const names = await listFiles(this.directory);
    for (const name of inDeletionOrder(this.#unreferenced(names, shouldDelete))) await this.#remove(name);
    if (!this.#hasFormat1 && !names.some((name) => parseFileName(name) && isFormat1(name))) {
      for (const name of names.filter(isSavedManifest)) await this.#remove(name);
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
    for (const name of await listFiles(this.directory)) {
      if (/^(?:live\/)?\..*\.(?:tikvseg|json)\.new$/.test(name)) await this.#remove(name);
    }
  }

  /**
   * Saves the manifest, and moves the files that are not part of this history into a subdirectory. Otherwise
   * retention would delete them, or leave their remainder as a fork.
   */
  async setAsideForeignFiles(): Promise<void> {
    const target = join(this.directory, SET_ASIDE_DIRECTORY);
    const [allNames, foreignNames] = [await listFiles(this.directory), new Set(this.#foreignNames)];
    const names = this.#unreferenced(allNames, ({ type }) => type !== "format 1" || !this.#hasFormat1);
    if (!names.some((name) => foreignNames.has(name) || isFormat1(name))) return await this.save();
    await mkdir(target, { recursive: true });
    // The manifest of another history is the only description of its files of format 1.
    for (
      const name of allNames.filter((name) =>
        [MANIFEST_FILE, LEGACY_MANIFEST_FILE].includes(name) || isSavedManifest(name)
      )
    ) {
      await writeDurably(join(target, name), await readFile(join(this.directory, name)));
    }
    await this.save();
    for (const name of names) {
      await mkdir(dirname(join(target, name)), { recursive: true });
      await rename(join(this.directory, name), join(target, name));
    }
    for (const name of (await readdir(this.directory)).filter(isSavedManifest)) {
      const [saved] = await tryReadManifest(join(this.directory, name));
      if (saved?.barrier !== this.manifest.barrier) await this.#remove(name);
    }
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

  async #writeVersionFile(): Promise<void> {
    const path = join(this.directory, VERSION_FILE);
    const writer = await SegmentWriter.create(path, encodeJson({ tikvBackup: FORMAT_VERSION }));
    await writer.publish(path).finally(() => writer.close());
  }

  /** Names the files of format 1 after their content. A copy may have shorter files of the old names. */
  async #finalizeFormat1(): Promise<void> {
    const finalNames = new Set<string>();
    for (const file of filesOf(this.manifest)) {
      const name = finalFormat1Name(file);
      if (name === file.name) continue;
      await renameDurably(join(this.directory, file.name), join(this.directory, name)).catch((error) => {
        // A lost file is reported where it is read.
        if (error.code !== "ENOENT") throw error;
      });
      finalNames.add(name);
    }
    if (finalNames.size > 0) this.set(withFinalNames(this.manifest, finalNames));
  }

  /** Deletes the manifest of an earlier format, but keeps that of format 1, whose files have no header. */
  async #retireLegacyManifest(): Promise<void> {
    const path = join(this.directory, LEGACY_MANIFEST_FILE);
    const [legacy] = await tryReadManifest(path);
    if (legacy?.tikvBackup !== 1) return await this.#remove(LEGACY_MANIFEST_FILE);
    const id = fileIdOf(createHash("sha256").update(await readFile(path)).digest("hex"));
    await renameDurably(path, join(this.directory, savedManifestName(id)));
  }

  #remove(name: string): Promise<void> {
    return rm(join(this.directory, name), { force: true });
  }
}
