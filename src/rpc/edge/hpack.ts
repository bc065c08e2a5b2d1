// SPDX-License-Identifier: Apache-2.0
// HPACK (RFC 7541). The decoder supports the full format. The encoder writes only literals: nearly all
// requests use a few long-lived streams, so header compression would save little.

import { H2_ERROR } from "../http2/connector.ts";
import type { Metadata } from "../transport.ts";
import { ProtocolViolation } from "./frames.ts";

/** A header name and its value, with one character per byte. */
export type HeaderField = readonly [name: string, value: string];

/** The maximum size of a header list, both encoded and decoded. */
export const MAX_HEADER_BYTES: number = 256 * 1024;

export function encodeHeaders(headers: Metadata): Uint8Array {
  // A table size of 0 satisfies any SETTINGS_HEADER_TABLE_SIZE that the peer may send (4.2).
  let pseudoHeaders = "\x20";
  let regularHeaders = "";
  for (const name in headers) {
    const field = `\0${encodeLiteral(name)}${encodeLiteral(headers[name] ?? "")}`;
    // Pseudo-headers must come first. Insertion order is not enough, because objects enumerate integer keys
    // first.
    if (name.startsWith(":")) pseudoHeaders += field;
    else regularHeaders += field;
  }
  const text = pseudoHeaders + regularHeaders;
  const block = new Uint8Array(text.length);
  for (let i = 0; i < block.length; i++) block[i] = text.charCodeAt(i);
  return block;
}

/** Encodes a string literal (RFC 7541 5.2), with one character per byte. */
function encodeLiteral(text: string): string {
  const bytes = /[^ -~]/.test(text)
    ? Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("")
    : text;
  let length = String.fromCharCode(Math.min(bytes.length, 127));
  for (
    let remainder = bytes.length - 127;
    remainder >= 0;
    remainder = remainder < 128 ? -1 : remainder >>> 7
  ) {
    length += String.fromCharCode(remainder < 128 ? remainder : remainder & 127 | 128);
  }
  return length + bytes;
}

/** Decodes the header blocks of one connection, in order. */
export class HpackDecoder {
  /** The dynamic table, newest first. */
  readonly #table: HeaderField[] = [];
  #tableBytes = 0;
  #maxTableBytes = TABLE_BYTES;
  #block: Uint8Array = new Uint8Array(0);
  #pos = 0;

  /** Throws a {@linkcode ProtocolViolation}, after which the decoder is unusable. */
  decode(block: Uint8Array): HeaderField[] {
    this.#block = block;
    this.#pos = 0;
    const fields: HeaderField[] = [];
    let listBytes = 0;
    while (this.#pos < block.length) {
      const first = block[this.#pos] ?? 0;
      if (first >> 5 === 1) {
        this.#maxTableBytes = this.#integer(5);
        if (fields.length > 0 || this.#maxTableBytes > TABLE_BYTES) {
          throw compressionError("table size update");
        }
        this.#evict();
        continue;
      }
      const field = first >= 0x80 ? this.#entry(this.#integer(7)) : this.#literal(first >= 0x40 ? 6 : 4);
      if (first >> 6 === 1) {
        this.#table.unshift(field);
        this.#tableBytes += sizeOf(field);
        this.#evict();
      }
      // A one-byte index can expand to a large table entry, so the encoded size does not bound the decoded
      // size.
      listBytes += sizeOf(field);
      assertHeaderListSize(listBytes);
      fields.push(field);
    }
    return fields;
  }

  #literal(indexBits: number): HeaderField {
    const index = this.#integer(indexBits);
    return [index === 0 ? this.#string() : this.#entry(index)[0], this.#string()];
  }

  #entry(index: number): HeaderField {
    const field = STATIC_TABLE[index - 1] ?? this.#table[index - 1 - STATIC_TABLE.length];
    if (field === undefined) throw compressionError("index");
    return field;
  }

  #evict(): void {
    while (this.#tableBytes > this.#maxTableBytes) this.#tableBytes -= sizeOf(this.#table.pop() ?? ["", ""]);
  }

  #string(): string {
    const isHuffman = (this.#block[this.#pos] ?? 0) >= 0x80;
    const length = this.#integer(7);
    const bytes = this.#block.subarray(this.#pos, this.#pos += length);
    const text = isHuffman
      ? decodeHuffman(bytes)
      : bytes.reduce((decoded, byte) => decoded + String.fromCharCode(byte), "");
    if (text === undefined || bytes.length < length) throw compressionError("string");
    return text;
  }

  #integer(prefixBits: number): number {
    const prefixMax = (1 << prefixBits) - 1;
    let value = this.#byte() & prefixMax;
    if (value < prefixMax) return value;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = this.#byte();
      value += (byte & 127) << shift;
      if (byte < 128) return value;
    }
    throw compressionError("integer");
  }

  #byte(): number {
    const byte = this.#block[this.#pos++];
    if (byte === undefined) throw compressionError("end");
    return byte;
  }
}

/** Throws a {@linkcode ProtocolViolation} above {@linkcode MAX_HEADER_BYTES}. */
export function assertHeaderListSize(bytes: number): void {
  if (bytes <= MAX_HEADER_BYTES) return;
  throw new ProtocolViolation(`its headers exceed ${MAX_HEADER_BYTES} bytes`, H2_ERROR.ENHANCE_YOUR_CALM);
}

function sizeOf([name, value]: HeaderField): number {
  return name.length + value.length + 32;
}

function compressionError(element: string): ProtocolViolation {
  return new ProtocolViolation(`a header block has an invalid ${element}`, H2_ERROR.COMPRESSION_ERROR);
}

/** The initial SETTINGS_HEADER_TABLE_SIZE, which the client keeps. */
const TABLE_BYTES = 4096;

/** RFC 7541 Appendix A. */
const STATIC_TABLE: readonly HeaderField[] = /* @__PURE__ */ parseTable(
  ":authority|:method=GET|:method=POST|:path=/|:path=/index.html|:scheme=http|:scheme=https|:status=200|" +
    ":status=204|:status=206|:status=304|:status=400|:status=404|:status=500|accept-charset|" +
    "accept-encoding=gzip, deflate|accept-language|accept-ranges|accept|access-control-allow-origin|age|allow|" +
    "authorization|cache-control|content-disposition|content-encoding|content-language|content-length|" +
    "content-location|content-range|content-type|cookie|date|etag|expect|expires|from|host|if-match|" +
    "if-modified-since|if-none-match|if-range|if-unmodified-since|last-modified|link|location|max-forwards|" +
    "proxy-authenticate|proxy-authorization|range|referer|refresh|retry-after|server|set-cookie|" +
    "strict-transport-security|transfer-encoding|user-agent|vary|via|www-authenticate",
);

function parseTable(text: string): HeaderField[] {
  return text.split("|").map((entry) => {
    const [name = "", value = ""] = entry.split("=");
    return [name, value];
  });
}

// HPACK's Huffman code (RFC 7541 5.2). It is canonical, so the code lengths determine it.

/** Decodes a string with one character per byte. Returns undefined for invalid padding or an EOS symbol. */
function decodeHuffman(bytes: Uint8Array): string | undefined {
  const { counts, symbols } = table ??= buildTable();
  let text = "";
  // Canonical decoding state: `code` holds the `length` bits read so far, `first` is the smallest code of
  // that length, and `index` is its position in `symbols`.
  let code = 0, length = 0, first = 0, index = 0;
  for (const byte of bytes) {
    for (let bit = 7; bit >= 0; bit--) {
      code = code << 1 | byte >> bit & 1;
      const count = counts[++length] ?? 0;
      if (code - first >= count) {
        index += count;
        first = first + count << 1;
        continue;
      }
      const symbol = symbols[index + code - first] ?? EOS;
      if (symbol === EOS) return undefined;
      text += String.fromCharCode(symbol);
      code =
        length =
        first =
        index =
          0;
    }
  }
  return length < 8 && code === (1 << length) - 1 ? text : undefined;
}

interface HuffmanTable {
  /** The number of codes of each length. */
  readonly counts: readonly number[];
  /** The symbols, sorted by code. */
  readonly symbols: readonly number[];
}

function buildTable(): HuffmanTable {
  const byLength: number[][] = Array.from({ length: 31 }, () => []);
  for (let symbol = 0; symbol <= EOS; symbol++) {
    byLength[parseInt(CODE_LENGTHS.charAt(symbol), 36)]?.push(symbol);
  }
  return { counts: byLength.map(({ length }) => length), symbols: byLength.flat() };
}

let table: HuffmanTable | undefined;

const EOS = 256;

/** The code length of each symbol in RFC 7541 Appendix B, as a base-36 digit. */
const CODE_LENGTHS =
  "dnsssssssoussussssssssusssssssss6aacd68baa8b8666555666666678f6cad677777777777777777777" +
  "77878djde6f56565666577666567655677777fbedskmkkmmmnmnnnnnonoomnonnnnlmnmnnomlkmmnnlnmmo" +
  "lmnnllmlnmnnkmmmnmmnqqkjmnmpqqqrrqopjlqrrqrollqqsrrrkoklmllnmmppooqnqrqqrrrrrsrrrrrqu";
