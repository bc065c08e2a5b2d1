// SPDX-License-Identifier: Apache-2.0

import { compareBytes, startsWith } from "../bytes/compare.ts";
import { concatBytes } from "../bytes/concat.ts";
import { keyAfter } from "../bytes/key_range.ts";
import { packKey, unpackKey } from "./key.ts";
import type { KvKey, KvListSelector } from "./types.ts";

/** The range of a selector. */
export interface Selection {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  /** The prefix that all its keys share, which cursors omit. */
  readonly common: Uint8Array;
}

type SelectorFields = { readonly [N in "prefix" | "start" | "end"]?: KvKey };

/** Rejects a selector with an invalid combination of fields. */
export function checkSelector(selector: KvListSelector): void {
  const { prefix, start, end }: SelectorFields = selector ?? {};
  if ((prefix === undefined) === (start !== undefined && end !== undefined)) return;
  throw new TypeError(
    "Invalid selector: expected { prefix }, { prefix, start }, { prefix, end } or { start, end }",
  );
}

/** The range of a checked selector. */
export function selectionOf(selector: SelectorFields): Selection {
  if (selector.prefix === undefined) {
    const [start, end] = [packKey(selector.start as KvKey), packKey(selector.end as KvKey)];
    if (compareBytes(start, end) > 0) return { start, end: start, common: start };
    const differsAt = start.findIndex((byte, i) => byte !== end[i]);
    return { start, end, common: differsAt < 0 ? start : start.subarray(0, differsAt) };
  }
  const common = packKey(selector.prefix);
  const boundOf = (name: "start" | "end", edge: number): Uint8Array => {
    const key = selector[name];
    const bound = key === undefined ? concatBytes(common, Uint8Array.of(edge)) : packKey(key);
    if (startsWith(bound, common)) return bound;
    throw new TypeError(`Invalid selector: "${name}" must begin with "prefix"`);
  };
  const [start, end] = [boundOf("start", 0x00), boundOf("end", 0xff)];
  return { start, end: compareBytes(start, end) > 0 ? start : end, common };
}

/**
 * Deno's cursor: the key without the common prefix, in base64url. Earlier releases issued the whole key, and such
 * cursors stay valid. So the whole key is used where the short form could be mistaken for one, or would be empty.
 */
export function cursorOf(selection: Selection, key: Uint8Array): string {
  const suffix = key.subarray(selection.common.length);
  const bytes = suffix.length === 0 || isKeyOf(selection, suffix) ? key : suffix;
  return btoa(String.fromCharCode(...bytes)).replaceAll("+", "-").replaceAll("/", "_");
}

/** Decodes a cursor into its key. */
export function keyOfCursor(selection: Selection, cursor: string): Uint8Array {
  let bytes: Uint8Array;
  try {
    bytes = Uint8Array.from(
      atob(cursor.replaceAll("-", "+").replaceAll("_", "/")),
      (char) => char.charCodeAt(0),
    );
  } catch (cause) {
    throw new TypeError("Invalid cursor: expected the cursor of an earlier list", { cause });
  }
  return isKeyOf(selection, bytes) ? bytes : concatBytes(selection.common, bytes);
}

/** The part of a selection that follows a key in the direction of the list. */
export function remainderOf(
  selection: Selection,
  key: Uint8Array,
  { reverse }: { reverse: boolean },
): Selection {
  const rest = reverse ? { ...selection, end: key } : { ...selection, start: keyAfter(key) };
  if (compareBytes(rest.start, selection.start) >= 0 && compareBytes(rest.end, selection.end) <= 0) {
    return rest;
  }
  throw new TypeError("Cursor is out of bounds: it belongs to a list with another selector");
}

function isKeyOf({ start, end }: Selection, bytes: Uint8Array): boolean {
  if (compareBytes(bytes, start) < 0 || compareBytes(bytes, end) >= 0) return false;
  try {
    unpackKey(bytes);
    return true;
  } catch {
    // The common prefix of a range can end inside a key part.
    return false;
  }
}
