// SPDX-License-Identifier: Apache-2.0
// Ports that stay with a node while it is down. One that the system picks is anybody's as soon as nobody
// listens there: a store could not come back, and who looks for it would meet a stranger.

import net from "node:net";
import type { Server } from "node:net";
import { systemRandom } from "../async/time/clock.ts";
import { codeOf } from "../rpc/http2/connection_lost.ts";
import { bind } from "./server.ts";

/** A listener, and the way to let others have its port. */
export interface HeldPort<Value> {
  readonly listener: Value;
  readonly giveBack: () => void;
}

/**
 * Listens on a port that no other playground takes until it is given back, listening or not.
 *
 * @param listen refuses a port that is in use as {@linkcode bind} does
 */
export async function listenAndHold<Value>(
  listen: (port: number) => Promise<Value>,
): Promise<HeldPort<Value>> {
  for (let attempt = 0;; attempt++) {
    const port = await take();
    try {
      return { listener: await listen(port), giveBack: () => giveBack(port) };
    } catch (error) {
      giveBack(port);
      const { cause } = error as Error;
      if (attempt === GROUP_SIZE || codeOf(cause) !== "EADDRINUSE") throw error;
    }
  }
}

/** Below the ports that systems hand out by themselves, above those of a TiKV with its defaults. */
const FIRST_PORT = 21_000;
const GROUP_SIZE = 100;
const GROUP_COUNT = 110;

/** Ports of this process: it listens at the first of them, and so owns the others. */
interface Group {
  readonly owner: Server;
  readonly free: number[];
}

const groups: Map<number, Group> = new Map();
let nextGroup: number | undefined;
let lastTake: Promise<unknown> = Promise.resolve();

/** 0 when every group has an owner. */
function take(): Promise<number> {
  const port = lastTake.then(async () => {
    const group = [...groups.values()].find(({ free }) => free.length > 0) ?? await claimGroup();
    return group?.free.shift() ?? 0;
  });
  lastTake = port.catch(() => {});
  return port;
}

function giveBack(port: number): void {
  const first = port - port % GROUP_SIZE;
  const group = groups.get(first);
  if (group === undefined || group.free.includes(port)) return;
  // To the end: what was just in use is the last that anybody should meet.
  group.free.push(port);
  if (group.free.length < GROUP_SIZE - 1) return;
  groups.delete(first);
  group.owner.close();
}

async function claimGroup(): Promise<Group | undefined> {
  // Processes that started at the same group would keep taking the ports that the others just released.
  nextGroup ??= Math.floor(systemRandom.next() * GROUP_COUNT);
  for (let attempt = 0; attempt < GROUP_COUNT; attempt++) {
    // Never the last one again: somebody may still look there for who has left.
    const first: number = FIRST_PORT + nextGroup * GROUP_SIZE;
    nextGroup = (nextGroup + 1) % GROUP_COUNT;
    const owner = net.createServer((socket) => socket.destroy());
    const isOurs = await bind(owner, "127.0.0.1", first).then(() => true, () => false);
    if (!isOurs) continue;
    // It ends with the process, and keeps none alive.
    owner.unref();
    const free = Array.from({ length: GROUP_SIZE - 1 }, (_, index) => first + 1 + index);
    groups.set(first, { owner, free });
    return groups.get(first);
  }
  return undefined;
}
