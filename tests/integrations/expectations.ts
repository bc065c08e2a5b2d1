// SPDX-License-Identifier: Apache-2.0
// The subset of Vitest's API that third-party suites use.

import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";

interface Expectation {
  toBe(wanted: unknown): void;
  toEqual(wanted: unknown): void;
  toBeTruthy(): void;
  toBeFalsy(): void;
  toBeUndefined(): void;
  toBeNull(): void;
}

function expect(seen: unknown): Expectation {
  return {
    toBe: (wanted) => assert.equal(seen, wanted),
    toEqual: (wanted) => assert.deepEqual(seen, wanted),
    toBeTruthy: () => assert.ok(seen),
    toBeFalsy: () => assert.ok(!seen),
    toBeUndefined: () => assert.equal(seen, undefined),
    toBeNull: () => assert.equal(seen, null),
  };
}

interface Context {
  readonly expect: typeof expect & { assertions(count: number): void };
}

async function run(body: (context: Context) => unknown): Promise<void> {
  let seen = 0;
  let wanted: number | undefined;
  const counting = (value: unknown): Expectation => {
    seen++;
    return expect(value);
  };
  await body({ expect: Object.assign(counting, { assertions: (count: number) => void (wanted = count) }) });
  if (wanted !== undefined) assert.equal(seen, wanted, "not as many expectations as the suite has said");
}

export const framework = {
  expect,
  beforeEach,
  afterEach,
  it: (name: string, body: (context: Context) => unknown): unknown => test(name, () => run(body)),
};
