// SPDX-License-Identifier: Apache-2.0
// Replaces `node:test` in the mutation worker: collects the tests, so that they can be run repeatedly.

export interface CollectedTest {
  readonly file: string;
  readonly name: string;
  readonly run: () => unknown;
}

export const collected: CollectedTest[] = [];

let file = "";
const titles: string[] = [];

/** Sets the file to which the following tests belong. */
export function setCurrentFile(next: string): void {
  file = next;
}

export function test(name: string, run: () => unknown): void {
  collected.push({ file, name: [...titles, name].join(" "), run });
}

export function describe(name: string, body: () => void): void {
  titles.push(name);
  body();
  titles.pop();
}

export { test as it };
// Some tests use the default import of `node:test`.
// deno-lint-ignore style/explicit-exports
export default test;
