// SPDX-License-Identifier: Apache-2.0
// How far a copy is: a file that the next run goes on from.

import { readFile, rename, rm, writeFile } from "node:fs/promises";
import { hex, parseHex } from "../src/bytes/hex.ts";
import type { Timestamp } from "../mod.ts";
import { InputError } from "./input.ts";

/** What the copy is of, and how far it is. */
export interface CopyState {
  /** From where, to where, and which keys: another copy must not go on with it. */
  readonly what: string;
  /** The moment that was copied first. */
  readonly ts: Timestamp;
  /** From which key on that is still to be done; undefined when it is over. */
  readonly next: Uint8Array | undefined;
  /** Changes up to here are there. */
  readonly cursor: string | undefined;
  /** The moment of the cursor, whose history the next run needs. */
  readonly doneTs: Timestamp | undefined;
}

/** Reads the file; undefined when there is none. */
export async function readCopyState(path: string, what: string): Promise<CopyState | undefined> {
  let text: string;
  try {
    text = await readFile(path, "utf8");
  } catch (cause) {
    if ((cause as { code?: string }).code === "ENOENT") return undefined;
    throw cause;
  }
  let fields: Partial<Record<keyof CopyState, unknown>>;
  try {
    fields = JSON.parse(text) ?? {};
  } catch {
    throw new InputError(`"${path}" is not a state file of tikv copy`);
  }
  const { ts, next, cursor, doneTs } = fields;
  if (typeof fields.what !== "string" || typeof ts !== "string" || !/^\d+$/.test(ts)) {
    throw new InputError(`"${path}" is not a state file of tikv copy`);
  }
  if (fields.what !== what) {
    throw new InputError(`"${path}" belongs to a copy of ${fields.what}, not of ${what}`);
  }
  return {
    what,
    ts: BigInt(ts) as Timestamp,
    next: typeof next === "string" ? parseHex(next) : undefined,
    cursor: typeof cursor === "string" ? cursor : undefined,
    doneTs: typeof doneTs === "string" && /^\d+$/.test(doneTs) ? BigInt(doneTs) as Timestamp : undefined,
  };
}

/** Throws unless the file can be written. Leaves no file. */
export async function assertWritable(path: string): Promise<void> {
  try {
    await writeFile(`${path}.new`, "\n");
    await rm(`${path}.new`);
  } catch (error) {
    throw new InputError(`cannot write the state file "${path}": ${(error as Error).message}`);
  }
}

/** Writes the file in one step, so that it is whole at any time. */
export async function writeCopyState(path: string, state: CopyState): Promise<void> {
  const { what, ts, next, cursor, doneTs } = state;
  const text = JSON.stringify({
    what,
    ts: String(ts),
    next: next && hex(next),
    cursor,
    doneTs: doneTs && String(doneTs),
  });
  await writeFile(`${path}.new`, `${text}\n`, { flush: true });
  await rename(`${path}.new`, path);
}
