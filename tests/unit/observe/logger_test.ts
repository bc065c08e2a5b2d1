// SPDX-License-Identifier: Apache-2.0
// Logger libraries are detected by duck typing, and each is called with its own argument order.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TikvError } from "../../../src/errors.ts";
import type { ClientEvent } from "../../../src/observe/events.ts";
import { type LoggerLike, loggingObserver } from "../../../src/observe/logger.ts";

const CAUSE = new TikvError("server", "no", { context: { regionId: 5n } });
const RETRY: ClientEvent = {
  type: "retry",
  operation: "raw.get",
  reason: "regionMiss",
  attempt: 1,
  waitMs: 2,
  regionId: 4n,
  storeId: undefined,
};
const WARNING: ClientEvent = { type: "warning", message: "Cannot {do} it", cause: CAUSE };
const RPC: ClientEvent = { type: "rpc", method: "RawGet", address: "s:1", durationMs: 1, isError: false };

const RETRY_DETAILS = {
  type: "retry",
  operation: "raw.get",
  reason: "regionMiss",
  attempt: 1,
  waitMs: 2,
  regionId: "4",
};
const WARNING_DETAILS = { type: "warning", cause: CAUSE.toJSON() };

/** Returns the logger calls made for the three events. */
function linesOf(extraMembers: object): unknown[] {
  const lines: unknown[] = [];
  const add = (level: string) => (...args: unknown[]): unknown => lines.push([level, ...args]);
  const logger = {
    debug: add("debug"),
    info: add("info"),
    warn: add("warn"),
    error: add("error"),
    ...extraMembers,
  };
  for (const event of [RETRY, WARNING, RPC]) loggingObserver(logger as LoggerLike)(event);
  return lines;
}

const method = (): void => {};

test("[REG-061] [OBS-076] console-like loggers receive the event after the message", () => {
  assert.deepEqual(linesOf({}), [
    ["debug", "tikv: retrying raw.get in 2 ms: regionMiss", RETRY],
    ["warn", "tikv: Cannot {do} it", WARNING],
  ]);
});

test("pino and bunyan receive JSON-safe details before the message", () => {
  for (const extraMembers of [{ child: method, bindings: method }, { child: method, fields: {} }]) {
    assert.deepEqual(linesOf(extraMembers), [
      ["debug", RETRY_DETAILS, "tikv: retrying raw.get in 2 ms: regionMiss"],
      ["warn", WARNING_DETAILS, "tikv: Cannot {do} it"],
    ]);
  }
});

test("winston receives the details after the message, without a message field", () => {
  assert.deepEqual(linesOf({ child: method, transports: [] }), [
    ["debug", "tikv: retrying raw.get in 2 ms: regionMiss", RETRY_DETAILS],
    ["warn", "tikv: Cannot {do} it", WARNING_DETAILS],
  ]);
});

test("@std/log, which prints only the message, receives the details inside it", () => {
  for (const extraMembers of [{ handlers: [] }, { setup: method }]) {
    assert.deepEqual(linesOf(extraMembers), [
      ["debug", `tikv: retrying raw.get in 2 ms: regionMiss ${JSON.stringify(RETRY_DETAILS)}`, RETRY],
      ["warn", `tikv: Cannot {do} it ${JSON.stringify(WARNING_DETAILS)}`, WARNING],
    ]);
  }
});

test("LogTape receives a message template that renders all details", () => {
  assert.deepEqual(linesOf({ getChild: method }), [
    ["debug", "tikv: retrying raw.get in 2 ms: regionMiss {*}", RETRY_DETAILS],
    ["warn", "tikv: Cannot {{do}} it {*}", WARNING_DETAILS],
  ]);
});
