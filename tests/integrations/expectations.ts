// SPDX-License-Identifier: Apache-2.0
// The subset of Vitest's API that third-party suites use.

import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";

interface Expectation {
  toBe(expected: unknown): void;
  toEqual(expected: unknown): void;
  toBeTruthy(): void;
  toBeFalsy(): void;
  toBeUndefined(): void;
  toBeNull(): void;
}

function expect(actual: unknown): Expectation {
  return {
    toBe: (expected) => assert.equal(actual, expected),
    toEqual: (expected) => assert.deepEqual(actual, expected),
    toBeTruthy: () => assert.ok(actual),
    toBeFalsy: () => assert.ok(!actual),
    toBeUndefined: () => assert.equal(actual, undefined),
    toBeNull: () => assert.equal(actual, null),
  };
}

interface Context {
  readonly expect: typeof expect & { assertions(count: number): void };
}

async function run(body: (context: Context) => unknown): Promise<void> {
  let actual = 0;
  let expected: number | undefined;
  const countingExpect = (value: unknown): Expectation => {
    actual++;
    return expect(value);
  };
  await body({
    expect: Object.assign(countingExpect, { assertions: (count: number) => void (expected = count) }),
  });
  if (expected !== undefined) assert.equal(actual, expected, "wrong number of assertions");
}

export const framework = {
  expect,
  beforeEach,
  afterEach,
  it: (name: string, body: (context: Context) => unknown): unknown => test(name, () => run(body)),
};
