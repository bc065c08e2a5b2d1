// SPDX-License-Identifier: Apache-2.0

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { pid, platform } from "node:process";
import { TEMPORARY_SUFFIX, WalFile } from "./wal_file.ts";
import net from "node:net";
import type { Server } from "node:net";
import { codeOf } from "../rpc/http2/connection_lost.ts";

export class DataDirectory {
  readonly wal: WalFile;
  /** Whether the directory had no log when it was opened. */
  readonly isNew: boolean;
  readonly #path: string;
  readonly #unlock: Unlock;
  #isClaimed = false;

  private constructor(path: string, { unlock, isNew }: { readonly unlock: Unlock; readonly isNew: boolean }) {
    this.#path = path;
    this.#unlock = unlock;
    this.isNew = isNew;
    this.wal = new WalFile(join(path, WAL_NAME));
  }

  /** Creates the directory if necessary and locks it. Modifies none of its files. */
  static async open(directory: string): Promise<DataDirectory> {
    const path = resolve(directory);
    if (existsSync(path) && !statSync(path).isDirectory()) throw new Error("it is not a directory");
    mkdirSync(path, { recursive: true });
    const unlock = await lockDirectory(path);
    if (unlock === undefined) throw new Error(`it is in use by another playground${describeOwner(path)}`);
    try {
      const names = readdirSync(path).sort();
      const isNew = !names.includes(WAL_NAME);
      const foreignFile = names.find((name) => !IGNORED_NAMES.has(name));
      if (isNew && foreignFile !== undefined) {
        throw new Error(
          `it contains ${JSON.stringify(foreignFile)} but no playground data; use a new or empty directory`,
        );
      }
      return new DataDirectory(path, { unlock, isNew });
    } catch (error) {
      await unlock();
      throw error;
    }
  }

  /**
   * Removes the temporary file of an interrupted compaction, and writes the PID file. A process that fails to
   * lock the directory includes that PID in its error.
   */
  claim(): void {
    this.#isClaimed = true;
    rmSync(join(this.#path, WAL_NAME + TEMPORARY_SUFFIX), { force: true });
    writeFileSync(join(this.#path, PID_NAME), `${pid}\n`);
  }

  /** Closes the log and releases the lock. */
  async close(): Promise<void> {
    try {
      this.wal.close();
      if (this.#isClaimed) rmSync(join(this.#path, PID_NAME), { force: true });
    } finally {
      await this.#unlock();
    }
  }
}

function describeOwner(path: string): string {
  try {
    const ownerPid = Number.parseInt(readFileSync(join(path, PID_NAME), "utf8"));
    if (ownerPid === pid) return " in this process";
    return ownerPid > 0 ? ` (PID ${ownerPid})` : "";
  } catch {
    // The owner has not written its PID file yet.
    return "";
  }
}

// `node:fs` has no `flock`, and a PID file cannot distinguish its owner from a zombie or a reused PID. The
// lock is therefore a listening local socket named after the directory, which the kernel closes when the
// process dies. The socket is outside the directory, because file watchers and copy tools fail on socket
// files.

export type Unlock = () => Promise<void>;

/**
 * Takes an exclusive lock on a directory. Returns undefined if any process, including this one, holds the
 * lock.
 */
function lockDirectory(path: string): Promise<Unlock | undefined> {
  // The inode is the same under every path that leads to the directory.
  const { dev, ino } = statSync(path, { bigint: true });
  const name = `tikv-playground-${dev}-${ino}`;
  if (platform === "linux") return listenOn(`\0${name}`);
  if (platform === "win32") return listenOn(`\\\\.\\pipe\\${name}`);
  // Use a fixed path: `tmpdir()` depends on environment variables, so it can differ between processes.
  return lockSocketFile(`/tmp/${name}.sock`);
}

/** Locks with a socket file, replacing a stale one from a killed process. */
export async function lockSocketFile(path: string): Promise<Unlock | undefined> {
  if (await hasListener(path)) return undefined;
  rmSync(path, { force: true });
  return await listenOn(path);
}

function listenOn(path: string): Promise<Unlock | undefined> {
  const server: Server = net.createServer((socket) => socket.destroy());
  return new Promise((resolve, reject) => {
    server.on("error", (error) => codeOf(error) === "EADDRINUSE" ? resolve(undefined) : reject(error));
    // Without `exclusive`, the workers of `node:cluster` would share the socket.
    server.listen({ path, exclusive: true }, () => {
      server.unref();
      resolve(() => new Promise((onClosed) => server.close(() => onClosed())));
    });
  });
}

function hasListener(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = net.connect({ path }, () => {
      socket.destroy();
      resolve(true);
    });
    socket.on("error", (error) => resolve(codeOf(error) !== "ENOENT" && codeOf(error) !== "ECONNREFUSED"));
  });
}

const WAL_NAME = "playground.wal";
const PID_NAME = "playground.pid";

/**
 * Files ignored when checking that a directory is empty. They are left by an interrupted first start, Git, a
 * file manager or a new volume.
 */
const IGNORED_NAMES: ReadonlySet<string> = new Set([
  WAL_NAME + TEMPORARY_SUFFIX,
  PID_NAME,
  ".gitignore",
  ".gitkeep",
  ".keep",
  ".DS_Store",
  "desktop.ini",
  "Thumbs.db",
  "lost+found",
]);
