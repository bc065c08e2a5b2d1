// SPDX-License-Identifier: Apache-2.0
// Parses PEM (RFC 7468) leniently, with specific error messages, and re-encodes it canonically. Runtimes
// differ in the deviations they accept and in the errors they report.

import { asBytes, describeType } from "../../bytes/utf8.ts";

export type PemContent = "certificates" | "private key";

/**
 * Extracts the certificates or the private key as canonical PEM. Otherwise throws a `TypeError` that names
 * the option and never includes its content.
 */
export function readPem(name: string, value: unknown, content: PemContent): string {
  const fail: Fail = (reason) => {
    throw new TypeError(`Cannot use "${name}": ${reason}`);
  };
  const text = decodeText(name, value);
  if (text.trim() === "") fail(`it is empty, expected PEM: the contents of a file with ${content}`);
  if (!text.includes(BEGIN)) fail(describeNonPem(text));
  if (/-----(\\r)?\\n/.test(text)) fail('its line breaks are written as "\\n", expected real ones');
  const { label: expected, fitting: pattern } = PEM_LABELS[content];
  const blocks = parseBlocks(text, fail);
  const matchingBlocks = blocks.filter(({ label }) => pattern.test(label));
  if (matchingBlocks.length === 0) {
    const reason = blocks.map(({ label }) => `"${label}"`).join(", ");
    fail(`it has ${reason}, expected "${expected}"`);
  }
  // Like OpenSSL, use the first key.
  const selectedBlocks = content === "private key" ? matchingBlocks.slice(0, 1) : matchingBlocks;
  return selectedBlocks.map((block, index) => {
    const subject = content === "private key"
      ? "its key"
      : `certificate ${index + 1} of ${selectedBlocks.length}`;
    if (/ENCRYPTED/.test(block.label + block.headers)) {
      fail('it is encrypted with a passphrase, expected a plain key, as "openssl pkey -in FILE" writes it');
    }
    const body = firstDerStructure(block.body) ?? fail(`${subject} is damaged`);
    return formatPem(content === "certificates" ? "CERTIFICATE" : block.label, body);
  }).join("");
}

const BEGIN = "-----BEGIN ";
const PEM_LABELS = {
  // OpenSSL also accepts the X509 and TRUSTED labels. A TRUSTED block has extra data after the certificate.
  "certificates": { label: "CERTIFICATE", fitting: /^(X509 |TRUSTED )?CERTIFICATE$/ },
  "private key": { label: "PRIVATE KEY", fitting: /^((RSA|EC|DSA|ENCRYPTED) )?PRIVATE KEY$/ },
} as const;

function decodeText(name: string, value: unknown): string {
  if (typeof value === "string") return value.replace(/^\ufeff/, "");
  const bytes = asBytes(value);
  if (bytes === undefined) {
    throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected PEM text or bytes`);
  }
  // Windows editors may write a byte order mark, which the decoder strips.
  const bom = bytes.length < 2 ? 0 : (bytes[0] as number) << 8 | (bytes[1] as number);
  const encoding = bom === 0xfffe ? "utf-16le" : bom === 0xfeff ? "utf-16be" : "utf-8";
  return new TextDecoder(encoding).decode(bytes);
}

/** Diagnoses input that has no PEM header. */
function describeNonPem(text: string): string {
  const trimmed = text.trim();
  // deno-lint-ignore no-control-regex
  if (/[\0-\x08\ufffd]/.test(trimmed)) {
    return 'it is binary (DER or PKCS #12), expected PEM, as "openssl x509", "openssl pkey" or "openssl pkcs12" write it';
  }
  if (trimmed.startsWith("LS0tLS1CRUdJTi")) return "it is base64-encoded PEM, decode it first";
  if (/^[A-Za-z0-9+/=\s]{100,}$/.test(trimmed)) return `it has no line "${BEGIN}...", expected PEM with it`;
  return /[\r\n]/.test(trimmed) || trimmed.length > 4096
    ? `it is not PEM, expected text with "${BEGIN}..."`
    : "it is not PEM but looks like a path, expected the contents of the file";
}

type Fail = (reason: string) => never;

interface Block {
  readonly label: string;
  /** RFC 1421 headers, which legacy encrypted keys have. */
  readonly headers: string;
  readonly body: string;
}

/** Parses the PEM blocks, ignoring explanatory text between them. */
function parseBlocks(text: string, fail: Fail): Block[] {
  const blocks: Block[] = [];
  let currentBlock:
    | { readonly label: string; readonly headers: string[]; readonly body: string[] }
    | undefined;
  const endMarker = (label: string): string => `-----END ${label}-----`;
  for (const line of text.split(/\r\n|\r|\n/).map((rawLine) => rawLine.trim())) {
    if (line.includes(BEGIN)) {
      if (currentBlock !== undefined) {
        fail(`it has no line "${endMarker(currentBlock.label)}" before the next block`);
      }
      const label = /^-----BEGIN ([A-Z0-9 ]+)-----$/.exec(line)?.[1] ??
        fail("its line breaks are missing, expected one after each line of the file");
      currentBlock = { label, headers: [], body: [] };
    } else if (currentBlock !== undefined && line === endMarker(currentBlock.label)) {
      blocks.push({
        label: currentBlock.label,
        headers: currentBlock.headers.join(),
        body: currentBlock.body.join(""),
      });
      currentBlock = undefined;
    } else {
      currentBlock?.[line.includes(":") ? "headers" : "body"].push(line);
    }
  }
  if (currentBlock !== undefined) fail(`it ends before the line "${endMarker(currentBlock.label)}"`);
  return blocks;
}

/** Returns the base64 of a block's first DER structure; undefined if it is invalid or truncated. */
function firstDerStructure(base64: string): string | undefined {
  let binary: string;
  try {
    binary = atob(base64);
  } catch {
    return undefined;
  }
  // X.690 8.1: a SEQUENCE tag, then the length in short or long form.
  const lengthByte = binary.charCodeAt(1);
  const sizeBytes = lengthByte < 0x80 ? 0 : lengthByte & 0x7f;
  let length = sizeBytes === 0 ? lengthByte : 0;
  for (const byte of binary.slice(2, 2 + sizeBytes)) length = length * 256 + byte.charCodeAt(0);
  const end = 2 + sizeBytes + length;
  if (binary.charCodeAt(0) !== 0x30 || !(end <= binary.length)) return undefined;
  return end === binary.length ? base64 : btoa(binary.slice(0, end));
}

function formatPem(label: string, base64: string): string {
  const lines = base64.match(/.{1,64}/g) ?? [];
  return [`-----BEGIN ${label}-----`, ...lines, `-----END ${label}-----`, ""].join("\n");
}
