// SPDX-License-Identifier: Apache-2.0

import { readFile, rename, rm, writeFile } from "node:fs/promises";
import { hex, parseHex } from "../src/bytes/hex.ts";
import type { Timestamp } from "../mod.ts";
import { InputError } from "./input.ts";

/** The checkpoint in the `--state` file. */
export interface CopyState {
  /** Identifies the source, target and range, so that a different copy cannot resume from the file. */
  readonly what: string;
  /** The timestamp of the initial snapshot. */
  readonly ts: Timestamp;
  /** The first snapshot key not yet copied; undefined once the snapshot is complete. */
  readonly next: Uint8Array | undefined;
  /** The feed position up to which changes are applied. */
  readonly cursor: string | undefined;
  /** All changes up to this timestamp are applied. The next run needs the MVCC history after it. */
  readonly doneTs: Timestamp | undefined;
}

/** Returns undefined if the file does not exist. */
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
