// SPDX-License-Identifier: Apache-2.0

/** A bug that was found once, as a change that brings it back, and the test that notices it. */
export interface KnownBug {
  /** Short, in kebab-case: `deno task known-bugs --only NAME`. */
  readonly name: string;
  /** What goes wrong with it, for whoever uses the client. */
  readonly effect: string;
  /** Where it was: issues of other clients, or the commit of this project that mended it. */
  readonly from: string;
  /** What brings it back; where several rules keep it away, all of them have to go. */
  readonly changes: readonly Change[];
  readonly caughtBy: {
    readonly file: string;
    /** A part of the test's name; absent: all tests of the file. */
    readonly filter?: string;
    /** A part of the failed assertion's message, with whitespace collapsed. Any other failure does not count. */
    readonly failure: string;
    /** Of a model: the history in which it shows. */
    readonly seed?: number;
  };
}

/** A text that a file has once, and what takes its place. */
export interface Change {
  readonly file: string;
  readonly text: string;
  readonly by: string;
}

/** The source after a change. Throws when it has moved on, so that the change has to be written anew. */
export function changed(source: string, { file, text, by }: Change): string {
  const found = source.split(text).length - 1;
  if (found === 1) return source.replace(text, () => by);
  const seen = found === 0 ? "is not there" : `is there ${found} times`;
  throw new Error(`Cannot change ${file}: a text ${seen}, expected once: ${text}`);
}
