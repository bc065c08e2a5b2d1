// SPDX-License-Identifier: Apache-2.0

/** Escapes bytes for display: keeps printable ASCII, doubles backslashes and writes other bytes as `\xNN`. */
export function escapeBytes(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) {
    if (byte === BACKSLASH) text += "\\\\";
    else if (byte >= 0x20 && byte <= 0x7e) text += String.fromCharCode(byte);
    else text += `\\x${byte.toString(16).padStart(2, "0")}`;
  }
  return text;
}

const BACKSLASH = 0x5c;
