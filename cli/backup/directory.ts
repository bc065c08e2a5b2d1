// SPDX-License-Identifier: Apache-2.0
// A backup directory that is open for writing. A file is synced before the manifest names it, and deleted after the
// manifest has stopped naming it, so a crash leaves only excess data.

import { mkdir, readdir, rm, stat, truncate } from "node:fs/promises";
import { join } from "node:path";
import type { Timestamp } from "../../mod.ts";
import { InputError } from "../input.ts";
import type { Backup } from "./files.ts";
import type { DirectoryLock } from "./lock.ts";
import { DATA_FILE, findManifest, MANIFEST, type Manifest, writeManifest } from "./manifest.ts";

/** Creates the directory unless it exists. Throws if it has other content than a backup. */
export async function prepareDirectory(directory: string): Promise<void> {
  if (await findManifest(directory) !== undefined) return;
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const other = (await readdir(directory)).find((name) =>
    !name.startsWith(".") && name !== "lost+found" && !name.startsWith(MANIFEST)
  );
  if (other === undefined) return;
  throw new InputError(`"${directory}" contains "${other}" but no ${MANIFEST}: use an empty directory`);
}

/** The name of the snapshot at a timestamp. */
export function snapshotName(ts: Timestamp): string {
  return `snapshot-${ts}.tikv`;
}

/** Serializes the updates of the manifest. */
export class BackupDirectory implements Backup {
  readonly directory: string;
  readonly lock: DirectoryLock;
  /** As it is on disk. */
  manifest: Manifest;
  #updating: Promise<void> = Promise.resolve();

  constructor({ directory, manifest }: Backup, lock: DirectoryLock) {
    this.directory = directory;
    this.manifest = manifest;
    this.lock = lock;
  }

  /** Saves a change, then deletes the files that it has dropped. After a failure all later updates fail too. */
  update(change: (manifest: Manifest) => Partial<Manifest>): Promise<void> {
    return this.#updating = this.#updating.then(async () => {
      const before = this.manifest;
      const after = { ...before, ...change(before) };
      await this.lock.assertHeld();
      await writeManifest(this.directory, after);
      this.manifest = after;
      const kept = namesIn(after);
      for (const name of namesIn(before)) if (!kept.has(name)) await this.#remove(name);
    });
  }

  /** Removes what an earlier run wrote after its last checkpoint. */
  async recover(): Promise<void> {
    const kept = namesIn(this.manifest);
    for (const name of await readdir(this.directory)) {
      if (DATA_FILE.test(name.replace(/\.info(?:\.new)?$/, "")) && !kept.has(name)) await this.#remove(name);
    }
    const last = this.manifest.logs.at(-1);
    if (last === undefined) return;
    const path = join(this.directory, last.name);
    // A missing file is reported by the verification.
    if (await stat(path).then(({ size }) => size > last.bytes, () => false)) await truncate(path, last.bytes);
  }

  #remove(name: string): Promise<void> {
    return rm(join(this.directory, name), { force: true });
  }
}

function namesIn({ snapshots, logs, pendingTs }: Manifest): Set<string> {
  const pending = pendingTs === undefined ? [] : [snapshotName(pendingTs), `${snapshotName(pendingTs)}.info`];
  return new Set([...[...snapshots, ...logs].map(({ name }) => name), ...pending]);
}
