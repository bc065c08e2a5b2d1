// SPDX-License-Identifier: Apache-2.0
// Ports stay reserved, so that a store can restart on its port and its clients never reach another server.

import assert from "node:assert/strict";
import { createServer } from "node:net";
import { test } from "node:test";
import { Playground } from "../../src/playground/mod.ts";
import { listenAndReserve, type PortReservation } from "../../src/server/held_ports.ts";
import { bind } from "../../src/server/server.ts";

const reservePort = (): Promise<PortReservation<number>> => listenAndReserve((port) => Promise.resolve(port));
const portOf = (address: string | undefined): number => Number(address?.split(":")[1]);

test("the ports of a stopped store and of its former address stay reserved", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const oldPort = portOf(cluster.stores()[0]?.address);
  await cluster.readdressStore(1n);
  const { address } = cluster.stores()[0] ?? {};
  await cluster.stopStore(1n);
  // Reserve more ports than one 100-port range holds.
  const reservations = await Promise.all(Array.from({ length: 250 }, reservePort));
  const ports = new Set(reservations.map(({ listener }) => listener));
  try {
    assert.equal(ports.size, reservations.length);
    assert.deepEqual([ports.has(oldPort), ports.has(portOf(address))], [false, false]);
    await cluster.startStore(1n);
    assert.equal(cluster.stores()[0]?.address, address);
  } finally {
    for (const { release } of reservations) release();
  }
});

test("a store restarts on another status port when its old one was taken", async () => {
  await using cluster = await Playground.start({ ports: {} });
  const oldStatusPort = portOf(cluster.stores()[0]?.statusAddress);
  await cluster.stopStore(1n);
  const otherServer = createServer();
  await bind(otherServer, "127.0.0.1", oldStatusPort);
  try {
    await cluster.startStore(1n);
    const response = await fetch(`http://${cluster.stores()[0]?.statusAddress}/status`);
    assert.deepEqual(await response.json(), {});
  } finally {
    otherServer.close();
  }
});

test("listenAndReserve() skips a port in use and propagates other errors", async () => {
  const { listener: first, release } = await reservePort();
  const otherServer = createServer();
  await bind(otherServer, "127.0.0.1", first + 1);
  try {
    const triedPorts: number[] = [];
    const reservation = await listenAndReserve(async (port) => {
      triedPorts.push(port);
      const server = createServer();
      await bind(server, "127.0.0.1", triedPorts.length === 1 ? first + 1 : port);
      await new Promise((resolve) => server.close(resolve));
      return port;
    });
    assert.deepEqual([triedPorts.length, reservation.listener], [2, triedPorts[1]]);
    reservation.release();
    await assert.rejects(listenAndReserve(() => Promise.reject(new Error("no such host"))), /no such host/);
  } finally {
    release();
    otherServer.close();
  }
});

test("releasing every port in a reserved port range frees the range for other processes", async () => {
  // Reserve enough ports to fill one whole 100-port range that no other test uses.
  const reservations = await Promise.all(Array.from({ length: 250 }, reservePort));
  const counts = new Map<number, number>();
  for (const { listener: port } of reservations) {
    const basePort = port - port % 100;
    counts.set(basePort, (counts.get(basePort) ?? 0) + 1);
  }
  const [basePort = 0] = [...counts].find(([, count]) => count === 99) ?? [];
  await assert.rejects(bind(createServer(), "127.0.0.1", basePort), /the port is in use/);
  for (const { release } of reservations) release();
  const otherServer = createServer();
  await bind(otherServer, "127.0.0.1", basePort);
  otherServer.close();
});
