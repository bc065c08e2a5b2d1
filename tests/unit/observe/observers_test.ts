// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClientEvent, Observer } from "../../../src/observe/events.ts";
import type { LoggerLike } from "../../../src/observe/logger.ts";
import { createObserver } from "../../../src/observe/observers.ts";
import { GuardedTracer } from "../../../src/observe/tracer.ts";

const OBSERVER_ERROR = new Error("broken");
const STORE: ClientEvent = { type: "store", storeId: 4n, state: "moved", address: "s:1" };
const LEADER: ClientEvent = { type: "pd-leader", address: "pd:1" };

function fail(): never {
  throw OBSERVER_ERROR;
}

function loggerTo(lines: unknown[][]): LoggerLike {
  const add = (level: string) => (...args: unknown[]): unknown => lines.push([level, ...args]);
  return { debug: add("debug"), info: add("info"), warn: add("warn"), error: add("error") };
}

/** Returns the console.error() calls made during `action`. */
async function captureConsoleErrors(action: () => unknown): Promise<unknown[][]> {
  const printed: unknown[][] = [];
  const before = console.error;
  console.error = (...args: unknown[]): unknown => printed.push(args);
  try {
    await action();
    await Promise.resolve();
  } finally {
    console.error = before;
  }
  return printed;
}

const ignoredErrorWarning = (name: string, type: string): ClientEvent => ({
  type: "warning",
  message: `Ignored an error from "${name}" on an event of type "${type}"`,
  cause: OBSERVER_ERROR,
});

test("an observer's exception is logged as a warning, once per event type", async () => {
  const lines: unknown[][] = [];
  const observe = createObserver({ observe: fail, logger: loggerTo(lines) });
  const printed = await captureConsoleErrors(() => [STORE, STORE, LEADER].forEach(observe));
  assert.deepEqual(lines.filter(([level]) => level === "warn"), [
    [
      "warn",
      'tikv: Ignored an error from "observe" on an event of type "store"',
      ignoredErrorWarning("observe", "store"),
    ],
    [
      "warn",
      'tikv: Ignored an error from "observe" on an event of type "pd-leader"',
      ignoredErrorWarning("observe", "pd-leader"),
    ],
  ]);
  assert.equal(lines.length, 5);
  assert.deepEqual(printed, []);
});

test("an observer's rejection is reported like an exception and is not left unhandled", async () => {
  const events: ClientEvent[] = [];
  const observe: Observer = async (event) => {
    events.push(event);
    if (event.type === "store") await Promise.reject(OBSERVER_ERROR);
  };
  const printed = await captureConsoleErrors(async () => {
    createObserver({ observe })(STORE);
    for (let tick = 0; tick < 5; tick++) await Promise.resolve();
  });
  assert.deepEqual(events, [STORE, ignoredErrorWarning("observe", "store")]);
  assert.deepEqual(printed, []);
});

test("a logger's exception is reported to the observer", async () => {
  const events: ClientEvent[] = [];
  const logger: LoggerLike = { debug: fail, info: fail, warn: fail, error: fail };
  const observe = createObserver({ observe: (event) => void events.push(event), logger });
  assert.deepEqual(await captureConsoleErrors(() => observe(STORE)), []);
  assert.deepEqual(events, [ignoredErrorWarning("logger", "store"), STORE]);
});

test("a throwing observer without a logger is reported on the console", async () => {
  const printed = await captureConsoleErrors(() => [STORE, STORE].forEach(createObserver({ observe: fail })));
  assert.deepEqual(printed, [[
    'tikv: Ignored an error from "observe" on an event of type "store"',
    OBSERVER_ERROR,
  ]]);
});

test("a tracer's exceptions do not fail calls, and only the first is reported", async () => {
  const events: ClientEvent[] = [];
  const span = { setAttribute: fail, recordException: fail, setStatus: fail, end: fail };
  for (const startSpan of [fail, () => span]) {
    const tracer = new GuardedTracer({ startSpan }, { observe: (event) => events.push(event) });
    const run = (work: () => Promise<number>): Promise<number> => tracer.run("get", { isRoot: true, work });
    assert.equal(await run(() => Promise.resolve(1)), 1);
    await assert.rejects(run(() => Promise.reject(new RangeError("own"))), RangeError);
  }
  const message = 'Ignored an error from "tracer"; further errors are not reported';
  const warning: ClientEvent = { type: "warning", message, cause: OBSERVER_ERROR };
  assert.deepEqual(events, [warning, warning]);
});
