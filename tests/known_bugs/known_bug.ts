// SPDX-License-Identifier: Apache-2.0

/** A fixed bug: the patches that reintroduce it, and the regression test that catches it. */
export interface KnownBug {
  /** A kebab-case ID for `deno task known-bugs --only NAME`. */
  readonly name: string;
  /** The user-visible symptom. */
  readonly effect: string;
  /** The origin: issues of other clients, or the commit that fixed it here. */
  readonly from: string;
  /** One patch for each safeguard that prevents the bug. */
  readonly patches: readonly Patch[];
  readonly caughtBy: {
    readonly file: string;
    /** A substring of the test's title. By default, all tests of the file run. */
    readonly filter?: string;
    /** A substring of the failure message, with whitespace collapsed. Any other failure does not count. */
    readonly failure: string;
    /** The simulation seed that triggers the bug. */
    readonly seed?: number;
  };
}

/** Replaces a string that occurs exactly once in a file. */
export interface Patch {
  readonly file: string;
  readonly text: string;
  readonly replacement: string;
}

/** Returns the patched source. Throws if the patch no longer applies. */
export function applyPatch(source: string, { file, text, replacement }: Patch): string {
  const matches = source.split(text).length - 1;
  if (matches === 1) return source.replace(text, () => replacement);
  throw new Error(`Cannot patch ${file}: expected 1 match, found ${matches}: ${text}`);
}
