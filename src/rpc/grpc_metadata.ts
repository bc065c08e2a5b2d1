// SPDX-License-Identifier: Apache-2.0
// gRPC's use of HTTP/2 headers: metadata, timeout, status and status message.

import type { Metadata } from "./transport.ts";
import { GRPC } from "./grpc_status.ts";

/** Header fields as `node:http2` represents them. */
export type HeaderFields = Readonly<Record<string, string | readonly string[] | number | undefined>>;

export interface GrpcStatus {
  readonly code: number;
  readonly message: string;
}

/** Converts headers to metadata, omitting pseudo-headers. */
export function headersToMetadata(fields: HeaderFields): Metadata {
  const metadata: Record<string, string> = {};
  for (const name of Object.keys(fields)) {
    const value = fields[name];
    if (value === undefined || name.charCodeAt(0) === COLON) continue;
    // RFC 9110 5.3: a repeated field is equivalent to a comma-separated list.
    metadata[name] = typeof value === "object" ? value.join(", ") : String(value);
  }
  return metadata;
}

/**
 * Throws a `TypeError` for a name that is not lowercase, is invalid or is reserved by gRPC or HTTP/2, and for
 * a value that is not printable ASCII.
 */
export function assertMetadata(metadata: Metadata): void {
  for (const name of Object.keys(metadata)) {
    if (!NAME_PATTERN.test(name)) {
      throw new TypeError(`Cannot send the metadata: "${name}" is not a lower-case header name`);
    }
    if (name.startsWith("grpc-") || RESERVED_HEADERS.has(name)) {
      throw new TypeError(`Cannot send the metadata: the name "${name}" is reserved`);
    }
    const value = metadata[name];
    if (typeof value !== "string" || !VALUE_PATTERN.test(value)) {
      throw new TypeError(`Cannot send the metadata: the value of "${name}" is not printable ASCII`);
    }
  }
}

/** Returns the status in trailers or in a trailers-only response, if any. */
export function parseGrpcStatus(fields: HeaderFields): GrpcStatus | undefined {
  const text = fields["grpc-status"];
  if (text === undefined) return undefined;
  const code = DIGITS.test(String(text)) ? Number(text) : GRPC.UNKNOWN;
  const message = fields["grpc-message"];
  return { code, message: message === undefined ? "" : decodeGrpcMessage(String(message)) };
}

/** Percent-decodes `grpc-message`, keeping malformed escapes unchanged. */
export function decodeGrpcMessage(text: string): string {
  if (!text.includes("%")) return text;
  const bytes: number[] = [];
  for (let index = 0; index < text.length; index++) {
    const hex = text.slice(index + 1, index + 3);
    if (text[index] === "%" && HEX_PAIR.test(hex)) {
      bytes.push(parseInt(hex, 16));
      index += 2;
    } else {
      // Headers must be ASCII; replace anything else with "?".
      const codeUnit = text.charCodeAt(index);
      bytes.push(codeUnit < 0x80 ? codeUnit : 0x3f);
    }
  }
  return new TextDecoder().decode(Uint8Array.from(bytes));
}

/** Percent-encodes "%" and all bytes outside printable ASCII, for `grpc-message`. */
export function encodeGrpcMessage(message: string): string {
  if (UNESCAPED_PATTERN.test(message)) return message;
  let text = "";
  for (const byte of new TextEncoder().encode(message)) {
    text += byte >= 0x20 && byte <= 0x7e && byte !== PERCENT
      ? String.fromCharCode(byte)
      : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return text;
}

/** Formats `grpc-timeout`: at most eight digits and a unit, rounded up. */
export function formatGrpcTimeout(ms: number): string {
  let value = Math.max(1, Math.ceil(ms));
  if (value <= MAX_TIMEOUT_VALUE) return `${value}m`;
  value = Math.ceil(value / 1000);
  if (value <= MAX_TIMEOUT_VALUE) return `${value}S`;
  return `${Math.min(Math.ceil(value / 3600), MAX_TIMEOUT_VALUE)}H`;
}

/** Parses `grpc-timeout` into milliseconds; undefined if it is absent or invalid. */
export function parseGrpcTimeout(text: string | undefined): number | undefined {
  if (text === undefined || !TIMEOUT_PATTERN.test(text)) return undefined;
  const unitMs = UNIT_MS[text.slice(-1)];
  return unitMs === undefined ? undefined : Number(text.slice(0, -1)) * unitMs;
}

const COLON = 0x3a;
const PERCENT = 0x25;
const NAME_PATTERN = /^[0-9a-z_.-]+$/;
const VALUE_PATTERN = /^[\x20-\x7e]*$/;
const UNESCAPED_PATTERN = /^[\x20-\x24\x26-\x7e]*$/;
const DIGITS = /^[0-9]{1,9}$/;
const HEX_PAIR = /^[0-9a-fA-F]{2}$/;
const TIMEOUT_PATTERN = /^[0-9]{1,8}[HMSmun]$/;
export const MAX_TIMEOUT_VALUE = 99_999_999;
const UNIT_MS: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};

/** Header names that the transport sets or that HTTP/2 forbids (RFC 9113 8.2.2). */
const RESERVED_HEADERS: ReadonlySet<string> = new Set([
  "te",
  "content-type",
  "user-agent",
  "host",
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
  "content-length",
]);
