// SPDX-License-Identifier: Apache-2.0
// An exclusive write lock on a backup directory. Each process creates a lock file, then checks for other lock
// files. The holder touches its file every second as a heartbeat, because a process ID is meaningless across
// hosts, containers and reboots.

import { randomBytes } from "node:crypto";
import { readdir, rm, stat, utimes, writeFile } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { InputError } from "../formats/input.ts";

export class DirectoryLock {
  readonly #path: string;
  // A lost lock is reported by the next write.
  readonly #heartbeat = setInterval(() => void this.assertHeld().catch(() => {}), HEARTBEAT_MS);

  private constructor(path: string) {
    this.#path = path;
  }

  /** Throws an {@linkcode InputError} if another process is alive and holds the lock. */
  static async acquire(directory: string, signal: AbortSignal): Promise<DirectoryLock> {
    const lockName = `.lock-${process.pid}-${randomBytes(4).toString("hex")}-${
      encodeURIComponent(hostname())
    }`;
    await writeFile(join(directory, lockName), "");
    const lock = new DirectoryLock(join(directory, lockName));
    try {
      for (const name of await readdir(directory)) {
        const [, pid, host] = /^\.lock-(\d+)-[\da-f]+-(.*)$/.exec(name) ?? [];
        if (pid === undefined || name === lockName) continue;
        const hasExited = host === encodeURIComponent(hostname()) && !processExists(Number(pid));
        if (!hasExited && await hasHeartbeat(join(directory, name), signal)) {
          throw new InputError(`"${directory}" is in use by another tikv backup: process ${pid} on ${host}`);
        }
        await rm(join(directory, name), { force: true });
      }
      return lock;
    } catch (error) {
      await lock.release();
      throw error;
    }
  }

  /** Throws if another process has taken over while this one was suspended. Call it before each write. */
  async assertHeld(): Promise<void> {
    const now = new Date();
    await utimes(this.#path, now, now).catch((cause: Error & { code?: string }) => {
      if (cause.code !== "ENOENT") throw cause;
      throw new Error(
        `The lock "${this.#path}" is gone: another backup took over, or the directory was removed`,
      );
    });
  }

  async release(): Promise<void> {
    clearInterval(this.#heartbeat);
    await rm(this.#path, { force: true });
  }
}

function processExists(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (cause) {
    return (cause as { code?: string }).code !== "ESRCH";
  }
}

/**
 * Polls for an mtime change. Comparing the mtime with the local clock would be unsafe because of clock skew
 * between hosts.
 */
async function hasHeartbeat(path: string, signal: AbortSignal): Promise<boolean> {
  const readMtime = (): Promise<number | undefined> =>
    stat(path).then(({ mtimeMs }) => mtimeMs, () => undefined);
  const initialMtime = await readMtime();
  for (let waitedMs = 0; waitedMs < STALE_MS; waitedMs += POLL_MS) {
    await delay(POLL_MS);
    signal.throwIfAborted();
    const currentMtime = await readMtime();
    if (currentMtime === undefined) return false;
    if (currentMtime !== initialMtime) return true;
  }
  return false;
}

const HEARTBEAT_MS = 1_000;
const POLL_MS = 100;
const STALE_MS = 15_000;
