// SPDX-License-Identifier: Apache-2.0
// Importing this records every test that leaves a timer, socket, server or child process holding the event loop
// open. Deno's sanitizers do not apply to `node:test`. Bun lists no resources, so it checks nothing there.

import assert from "node:assert/strict";
import process from "node:process";
import { afterEach, beforeEach } from "node:test";

const { setTimeout } = globalThis;
/** Deno also lists unreferenced servers, such as those that reserve ports, so only Node checks servers. */
const CHECKED_RESOURCES = "Deno" in globalThis
  ? /^(Timeout|TCPSocket|TLS|Process)/
  : /^(Timeout|TCP|TLS|Process)/;
const leaks: string[] = [];
let before: readonly string[] = [];

function active(): string[] {
  return process.getActiveResourcesInfo().filter((kind) => CHECKED_RESOURCES.test(kind));
}

function leaked(): string[] {
  const activeResources = active();
  for (const kind of before) {
    if (activeResources.includes(kind)) activeResources.splice(activeResources.indexOf(kind), 1);
  }
  return activeResources;
}

beforeEach(() => {
  before = active();
});

afterEach(async ({ name }) => {
  // Handles close asynchronously. A timer is listed until its callback has returned, hence the immediate.
  for (let tick = 0; tick < 50 && leaked().length > 0; tick++) {
    await new Promise((resolve) => setTimeout(() => setImmediate(resolve), 5));
  }
  const kinds = leaked();
  if (kinds.length > 0) leaks.push(`"${name}" leaked: ${kinds.join(", ")}`);
});

/** Fails if a test has leaked. It has to run as a test of its own: Deno ignores errors in `afterEach`. */
export function assertNoLeaks(): void {
  assert.ok(leaks.length === 0, leaks.join("\n"));
}
