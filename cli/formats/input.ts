// SPDX-License-Identifier: Apache-2.0
// Reads a file or standard input as text, with gzip and character encoding detection. Invalid bytes are an
// error, never replaced.

import { isUtf8 } from "node:buffer";
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import process from "node:process";
import { Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { concatBytes } from "../../src/bytes/concat.ts";
import { UsageError } from "../args/arguments.ts";
import { quoteForMessage } from "./encoding.ts";
import { findUtf8Text, searchUtf8Text, type Utf8Search, withinMs } from "./utf8_text.ts";

/** A 1-based line and column. Columns count characters. */
export interface TextPosition {
  readonly line: number;
  readonly column: number;
}

/** Invalid input, optionally with its position. */
export class InputError extends Error {
  /** Undefined if the error concerns the whole input. */
  readonly position: TextPosition | undefined;

  constructor(description: string, position?: TextPosition) {
    super(description);
    this.name = "InputError";
    this.position = position;
  }

  /** Formats the message with the input's name and the position. */
  describe(name: string): string {
    const pos = this.position === undefined
      ? ""
      : `, line ${this.position.line}, column ${this.position.column}`;
    return `Cannot load ${name}${pos}: ${this.message}`;
  }
}

export interface InputSource {
  /** The name used in messages. */
  readonly name: string;
  /** The lowercase file extension, ignoring ".gz", such as `csv`; empty if there is none. */
  readonly extension: string;
  /** Undefined for a stream, which can be read only once. */
  readonly sizeBytes: number | undefined;
  /** Each call reads from the start of the input. */
  read(): AsyncIterable<Uint8Array>;
}

/** Opens a path; `-` is standard input. */
export async function openSource(path: string): Promise<InputSource> {
  if (path === "-") {
    return { name: "standard input", extension: "", sizeBytes: undefined, read: () => process.stdin };
  }
  const extension = /\.([^./\\]+)$/.exec(path.replace(/\.gz$/i, ""))?.[1]?.toLowerCase() ?? "";
  const stats = await stat(path).catch((cause: Error & { code?: string }) => {
    const reason = cause.code === "ENOENT" ? "there is no such file" : cause.message;
    throw new UsageError(`cannot read "${path}": ${reason}`, { cause });
  });
  if (stats.isDirectory()) throw new UsageError(`cannot read "${path}": it is a directory`);
  return {
    name: `"${path}"`,
    extension,
    // A path can name a pipe, such as /dev/stdin or <(…).
    sizeBytes: stats.isFile() ? stats.size : undefined,
    read: () => createReadStream(path, { highWaterMark: CHUNK_BYTES }),
  };
}

export interface DecodeOptions {
  readonly onWarning?: ((message: string) => void) | undefined;
}

/**
 * Decodes bytes to text chunks, stripping the BOM. A BOM overrides `encoding`, a WHATWG encoding label.
 * Without either, the input is read as UTF-8 unless UTF-16 is detected. `onWarning` is called at most once,
 * if a legacy `encoding` is applied to UTF-8 text.
 */
export async function* decodeText(
  input: AsyncIterable<Uint8Array>,
  encoding?: string | undefined,
  { onWarning }: DecodeOptions = {},
): AsyncGenerator<string, void, undefined> {
  const chunks = input[Symbol.asyncIterator]();
  try {
    let firstChunk: Uint8Array = new Uint8Array(0);
    while (firstChunk.length < PROBE_BYTES) {
      const { done, value } = await chunks.next();
      if (done === true) break;
      firstChunk = concatBytes(firstChunk, value);
    }
    if (firstChunk[0] === 0x1f && firstChunk[1] === 0x8b) {
      yield* decodeText(gunzipChunks(prependChunk(firstChunk, chunks)), encoding, { onWarning });
    } else yield* decodeChunks(firstChunk, chunks, { requestedEncoding: encoding, onWarning });
  } finally {
    // This waits for a read that the search for UTF-8 has abandoned.
    await withinMs(CLOSE_TIMEOUT_MS, chunks.return?.());
  }
}

async function* prependChunk(
  firstChunk: Uint8Array,
  chunks: AsyncIterator<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  yield firstChunk;
  for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) yield next.value;
}

async function* gunzipChunks(input: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
  /** The offset after the last byte that is not zero. */
  let dataEnd = 0;
  async function* measure(): AsyncGenerator<Uint8Array, void, undefined> {
    let offset = 0;
    for await (const chunk of input) {
      const last = chunk.findLastIndex((byte) => byte !== 0);
      if (last >= 0) dataEnd = offset + last + 1;
      offset += chunk.length;
      yield chunk;
    }
  }
  const compressed = Readable.from(measure());
  const gunzip = createGunzip({ chunkSize: CHUNK_BYTES });
  compressed.on("error", (error) => gunzip.destroy(error));
  try {
    for await (const chunk of compressed.pipe(gunzip)) yield chunk;
    // zlib takes a zero byte after a member for padding, and ignores all that follows.
    compressed.unpipe(gunzip);
    gunzip.destroy();
    for await (const _ of compressed) if (dataEnd > gunzip.bytesWritten) break;
    if (dataEnd > gunzip.bytesWritten) {
      throw new InputError("more data follows the end of its gzip data: it is damaged, or two files in one");
    }
  } catch (cause) {
    if (cause instanceof InputError) throw cause;
    throw new InputError(`its gzip data is corrupt or truncated: ${(cause as Error).message}`, undefined);
  } finally {
    compressed.destroy();
  }
}

async function* decodeChunks(
  firstChunk: Uint8Array,
  chunks: AsyncIterator<Uint8Array>,
  { requestedEncoding, onWarning }: DecodeOptions & { readonly requestedEncoding: string | undefined },
): AsyncGenerator<string, void, undefined> {
  const { encoding, bomBytes } = detectEncoding(firstChunk, requestedEncoding);
  const decoder = createDecoder(encoding);
  const origin = bomBytes > 0 ? "file" : requestedEncoding !== undefined ? "option" : "default";
  const isLegacy = !decoder.encoding.startsWith("utf-");
  let utf8Text: string | undefined;
  let undecodedBytes = firstChunk.subarray(bomBytes);
  for (let isDone = false; !isDone;) {
    const next = await chunks.next();
    isDone = next.done === true;
    if (next.done !== true) {
      undecodedBytes = undecodedBytes.length === 0 ? next.value : concatBytes(undecodedBytes, next.value);
    }
    const completeLength = isDone
      ? undecodedBytes.length
      : completePrefixLength(undecodedBytes, decoder.encoding);
    const bytes = undecodedBytes.subarray(0, completeLength);
    let text: string;
    try {
      // ISO-2022-JP has state. Some releases of Node also decode windows-1252 as Latin-1 unless they stream.
      text = decoder.decode(bytes, { stream: isLegacy }) + (isDone ? decoder.decode() : "");
    } catch {
      const validLength = validPrefixLength(bytes, encoding);
      yield createDecoder(encoding).decode(bytes.subarray(0, validLength));
      const { encoding: name } = decoder;
      const search = name !== "utf-8" || origin === "file"
        ? { utf8Text: undefined, isComplete: false }
        : utf8Text === undefined
        ? await searchUtf8Text(undecodedBytes, chunks)
        : { utf8Text, isComplete: true };
      throw new InputError(describeInvalidBytes(bytes.subarray(validLength), name, { origin, ...search }));
    }
    if (utf8Text === undefined && isLegacy && onWarning !== undefined) {
      // In a multi-byte encoding, single words are often valid UTF-8 by chance.
      if (!MULTI_BYTE_ENCODINGS.test(decoder.encoding) || isUtf8(bytes)) utf8Text = findUtf8Text(bytes);
      if (utf8Text !== undefined) {
        onWarning(
          `--encoding ${requestedEncoding} garbles text that is valid UTF-8, such as ${
            quoteForMessage(utf8Text)
          }: ` +
            "omit the option, and convert any lines in another encoding to UTF-8",
        );
      }
    } else if (decoder.encoding === "utf-8" && text.length < bytes.length) utf8Text ??= findUtf8Text(bytes);
    undecodedBytes = undecodedBytes.subarray(completeLength);
    if (undecodedBytes.length > MAX_UNDECODED_BYTES) throw new InputError("a cell is longer than 16 MiB");
    if (text !== "") yield text;
  }
}

/** Detects the encoding from the first bytes. Throws for known binary formats. */
function detectEncoding(
  firstChunk: Uint8Array,
  requestedEncoding: string | undefined,
): { encoding: string; bomBytes: number } {
  const hasSignature = (signature: readonly number[]): boolean =>
    signature.every((byte, pos) => firstChunk[pos] === byte);
  const binaryFormat = BINARY_FORMATS.find(({ signature }) => hasSignature(signature));
  if (binaryFormat !== undefined) throw new InputError(`it is ${binaryFormat.description}`);
  const bom = BOMS.find(({ bytes }) => hasSignature(bytes));
  if (bom !== undefined) return { encoding: bom.encoding, bomBytes: bom.bytes.length };
  return { encoding: requestedEncoding ?? detectUtf16(firstChunk) ?? "utf-8", bomBytes: 0 };
}

/**
 * Detects UTF-16 without a BOM: in mostly ASCII text, zero bytes are frequent and occur at only even or only
 * odd offsets. That is implausible in UTF-8.
 */
function detectUtf16(firstChunk: Uint8Array): string | undefined {
  const zeroCounts = [0, 0];
  firstChunk.forEach((byte, pos) => {
    if (byte === 0) (zeroCounts[pos % 2] as number)++;
  });
  const [even = 0, oddZeros = 0] = zeroCounts;
  if (Math.max(even, oddZeros) < firstChunk.length / 8 || even + oddZeros < MIN_ZERO_BYTES) return undefined;
  return even === 0 ? "utf-16le" : oddZeros === 0 ? "utf-16be" : undefined;
}

function createDecoder(encoding: string): TextDecoder {
  try {
    return new TextDecoder(encoding, { fatal: true, ignoreBOM: true });
  } catch (cause) {
    throw new UsageError(
      `--encoding is "${encoding}", expected a name such as utf-8, utf-16le or windows-1252`,
      {
        cause,
      },
    );
  }
}

/** The length of the prefix that can be decoded without splitting a character. */
function completePrefixLength(bytes: Uint8Array, encoding: string): number {
  const { length } = bytes;
  if (encoding.startsWith("utf-16")) {
    const even = length - length % 2;
    const high = bytes[encoding === "utf-16le" ? even - 1 : even - 2] ?? 0;
    return high >= 0xd8 && high <= 0xdb ? even - 2 : even;
  }
  if (encoding === "utf-8") {
    // The sequence after the last lead byte may be incomplete.
    for (let pos = length - 1; pos >= Math.max(0, length - 4); pos--) {
      const byte = bytes[pos] as number;
      if (byte < 0x80) return pos + 1;
      if (byte >= 0xc0) return pos;
    }
    return length;
  }
  if (!MULTI_BYTE_ENCODINGS.test(encoding)) {
    // Keep a run of non-ASCII bytes whole for `findUtf8Text()`.
    const lastAscii = bytes.findLastIndex((byte) => byte < 0x80);
    return length - lastAscii > PROBE_BYTES ? length : lastAscii + 1;
  }
  // In these encodings, a byte below 0x30 is never part of a multi-byte character.
  for (let pos = length - 1; pos >= 0; pos--) if ((bytes[pos] as number) < 0x30) return pos + 1;
  return 0;
}

/** Finds the length of the longest valid prefix by binary search. */
function validPrefixLength(bytes: Uint8Array, encoding: string): number {
  let validLength = 0;
  let invalidLength = bytes.length;
  while (invalidLength - validLength > 1) {
    const middle = (validLength + invalidLength) >> 1;
    try {
      createDecoder(encoding).decode(bytes.subarray(0, middle), { stream: true });
      validLength = middle;
    } catch {
      invalidLength = middle;
    }
  }
  // Back up to a character boundary: the invalid byte may be inside a multi-byte sequence.
  while (validLength > 0 && !isDecodable(bytes.subarray(0, validLength), encoding)) validLength--;
  return validLength;
}

function isDecodable(bytes: Uint8Array, encoding: string): boolean {
  try {
    createDecoder(encoding).decode(bytes);
    return true;
  } catch {
    return false;
  }
}

interface EncodingEvidence extends Utf8Search {
  /** What selected the encoding. */
  readonly origin: "file" | "option" | "default";
}

function describeInvalidBytes(
  bytes: Uint8Array,
  encoding: string,
  { origin, utf8Text, isComplete }: EncodingEvidence,
): string {
  const hexBytes = Array.from(bytes.subarray(0, 2), (byte) => `0x${byte.toString(16).padStart(2, "0")}`).join(
    " ",
  );
  const message = `the bytes ${hexBytes} are not valid ${encoding.toUpperCase()}`;
  if (utf8Text !== undefined) {
    return `${message}, but ${
      quoteForMessage(utf8Text)
    } is: if that text is right, the file mixes encodings and ` +
      "any --encoding would garble a part of it; convert the invalid lines to UTF-8";
  }
  if (origin === "option") {
    return `${message}, the value of --encoding; expected the encoding that the file is in`;
  }
  if (origin === "file" || encoding !== "utf-8") {
    return `${message}, with which the file begins: it is damaged, or two files in one`;
  }
  if (!isComplete) {
    return `${message}, and the rest was not checked: convert the invalid lines to UTF-8, or pass --encoding ` +
      "if you know that all lines are in one other encoding";
  }
  return `${message}, expected UTF-8 or UTF-16; if all of it was saved by an older Excel or Notepad, pass ` +
    "--encoding windows-1252 (or the code page of its country)";
}

const CHUNK_BYTES = 1 << 18;
const MAX_UNDECODED_BYTES = 16 << 20;
const PROBE_BYTES = 4_096;
const MIN_ZERO_BYTES = 4;
const CLOSE_TIMEOUT_MS = 500;

const BOMS: readonly { readonly bytes: readonly number[]; readonly encoding: string }[] = [
  { bytes: [0xef, 0xbb, 0xbf], encoding: "utf-8" },
  { bytes: [0xff, 0xfe], encoding: "utf-16le" },
  { bytes: [0xfe, 0xff], encoding: "utf-16be" },
];

const MULTI_BYTE_ENCODINGS = /^(?:gb|big5|euc-|shift_jis)/;

/** Binary formats that users may pass by mistake. */
const BINARY_FORMATS: readonly { readonly signature: readonly number[]; readonly description: string }[] = [
  {
    signature: [0x50, 0x4b, 3, 4],
    description: "a ZIP archive or an Excel workbook: save the sheet as CSV UTF-8",
  },
  { signature: [0xd0, 0xcf, 0x11, 0xe0], description: "an old Excel workbook: save the sheet as CSV UTF-8" },
  { signature: [0x28, 0xb5, 0x2f, 0xfd], description: "compressed with zstd: zstd -dc FILE | tikv load -" },
  { signature: [0xfd, 0x37, 0x7a, 0x58], description: "compressed with xz: xz -dc FILE | tikv load -" },
  {
    signature: [0x42, 0x5a, 0x68, 0x39, 0x31],
    description: "compressed with bzip2: bzip2 -dc FILE | tikv load -",
  },
  { signature: [0x50, 0x41, 0x52, 0x31, 0x15], description: "a Parquet file: write it as JSON lines or CSV" },
  { signature: [0xff, 0xfe, 0, 0], description: "UTF-32: save it as UTF-8" },
  { signature: [0, 0, 0xfe, 0xff], description: "UTF-32: save it as UTF-8" },
];
