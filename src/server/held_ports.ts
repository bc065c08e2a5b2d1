// SPDX-License-Identifier: Apache-2.0
// Reserves a node's port while the node is down. An ephemeral port can be reassigned as soon as its listener
// closes: the store could not restart there, and its clients would reach another server.

import net from "node:net";
import type { Server } from "node:net";
import { systemRandom } from "../async/time/clock.ts";
import { codeOf } from "../rpc/http2/connection_lost.ts";
import { bind } from "./server.ts";

export interface PortReservation<Value> {
  readonly listener: Value;
  readonly release: () => void;
}

/**
 * Listens on a reserved port. Other playgrounds do not use the port until `release()` is called, even after
 * the listener closes.
 *
 * @param listen must reject a port in use in the same way as {@linkcode bind}
 */
export async function listenAndReserve<Value>(
  listen: (port: number) => Promise<Value>,
): Promise<PortReservation<Value>> {
  for (let attempt = 0;; attempt++) {
    const port = await allocatePort();
    try {
      return { listener: await listen(port), release: () => release(port) };
    } catch (error) {
      release(port);
      const { cause } = error as Error;
      if (attempt === GROUP_SIZE || codeOf(cause) !== "EADDRINUSE") throw error;
    }
  }
}

/** Below the ephemeral port range and above TiKV's default ports. */
const FIRST_PORT = 21_000;
const GROUP_SIZE = 100;
const GROUP_COUNT = 110;

/** A block of ports that this process reserves by listening on its first port. */
interface PortGroup {
  readonly guardServer: Server;
  readonly freePorts: number[];
}

const groups: Map<number, PortGroup> = new Map();
let nextGroup: number | undefined;
let lastAllocation: Promise<unknown> = Promise.resolve();

/** Returns 0 (an ephemeral port) if every group is reserved. */
function allocatePort(): Promise<number> {
  const port = lastAllocation.then(async () => {
    const group = [...groups.values()].find(({ freePorts }) => freePorts.length > 0) ?? await claimGroup();
    return group?.freePorts.shift() ?? 0;
  });
  lastAllocation = port.catch(() => {});
  return port;
}

function release(port: number): void {
  const basePort = port - port % GROUP_SIZE;
  const group = groups.get(basePort);
  if (group === undefined || group.freePorts.includes(port)) return;
  // Append the port so that it is reused last, because clients may still be dialing it.
  group.freePorts.push(port);
  if (group.freePorts.length < GROUP_SIZE - 1) return;
  groups.delete(basePort);
  group.guardServer.close();
}

async function claimGroup(): Promise<PortGroup | undefined> {
  // Start at a random group, so that processes do not keep reusing each other's just-released ports.
  nextGroup ??= Math.floor(systemRandom.next() * GROUP_COUNT);
  for (let attempt = 0; attempt < GROUP_COUNT; attempt++) {
    // Always advance: clients may still be dialing ports of the previous group.
    const basePort: number = FIRST_PORT + nextGroup * GROUP_SIZE;
    nextGroup = (nextGroup + 1) % GROUP_COUNT;
    const guardServer = net.createServer((socket) => socket.destroy());
    const isClaimed = await bind(guardServer, "127.0.0.1", basePort).then(() => true, () => false);
    if (!isClaimed) continue;
    // The reservation must not keep the process alive.
    guardServer.unref();
    const freePorts = Array.from({ length: GROUP_SIZE - 1 }, (_, index) => basePort + 1 + index);
    groups.set(basePort, { guardServer, freePorts });
    return groups.get(basePort);
  }
  return undefined;
}
