// SPDX-License-Identifier: Apache-2.0
// Deno and Bun leave the reason for a skip out of their reports, so it travels in the test's name.

import { test, type TestOptions } from "node:test";

type Body = () => void | Promise<void>;

interface TestFunction {
  (name: string, body?: Body): unknown;
  (name: string, options: TestOptions, body: Body): unknown;
}

/** Returns `test()`, or, given a reason, a function that registers the test as skipped. */
export function testUnless(reason: string | false): TestFunction {
  if (reason === false) return test;
  return (name: string) => test(`${name}; skipped: ${reason}`, { skip: reason }, () => {});
}
