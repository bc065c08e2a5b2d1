// SPDX-License-Identifier: Apache-2.0
// `node:fs` has no `flock`, and a PID file cannot distinguish its owner from a zombie or a reused PID. The
// lock is therefore a listening local socket named after the directory, which the kernel closes when the
// process dies. It is outside the directory, because file watchers and copy tools fail on socket files.

import { rmSync, statSync } from "node:fs";
import net from "node:net";
import type { Server } from "node:net";
import { platform } from "node:process";
import { codeOf } from "../rpc/http2/connection_lost.ts";

export type Unlock = () => Promise<void>;

/** Locks a directory against this process and others. Returns undefined if it is already locked. */
export function lockDirectory(path: string): Promise<Unlock | undefined> {
  // The inode is the same under every path that leads to the directory.
  const { dev, ino } = statSync(path, { bigint: true });
  const name = `tikv-playground-${dev}-${ino}`;
  if (platform === "linux") return listenOn(`\0${name}`);
  if (platform === "win32") return listenOn(`\\\\.\\pipe\\${name}`);
  // Not `tmpdir()`, which depends on the environment of the process.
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
      resolve(() => new Promise((closed) => server.close(() => closed())));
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
