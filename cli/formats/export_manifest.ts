// SPDX-License-Identifier: Apache-2.0
// The manifest of an export, `FILE.info`: its snapshot timestamp, checksums and resume position. The data
// file holds only entries, so that other programs can read it.

import type { Client, Entry, Timestamp } from "../../mod.ts";
import { crc64 } from "../../src/bytes/crc64.ts";
import { hex, parseHex } from "../../src/bytes/hex.ts";
import type { KeyRange } from "../../src/bytes/key_range.ts";
import { formatTime } from "../args/duration.ts";
import { type CommandLine, keyspaceOf, loadConnectOptions } from "../args/options.ts";
import { readIfExists, replaceFile } from "../transfer/files.ts";
import { plural } from "../terminal/output.ts";
import type { ExportFormat } from "./export_format.ts";
import { InputError, type InputSource } from "./input.ts";

export interface ClusterScope {
  readonly clusterId: bigint;
  /** Undefined on API V1. */
  readonly keyspace: string | undefined;
}

export interface ExportManifest extends ClusterScope {
  readonly format: ExportFormat;
  readonly range: KeyRange;
  readonly ts: Timestamp;
  readonly barrier: string;
  readonly entries: number;
  /** Equal to the result of `client.ranges.checksum()`. */
  readonly checksum: bigint;
  /** SHA-256 of the first `fileBytes` bytes, in hex. Older exports have none. */
  readonly sha256: string | undefined;
  /** The checkpointed length of the file; later bytes are discarded. */
  readonly fileBytes: number;
  /** The first key not yet exported; undefined once the export is complete. */
  readonly resumeKey: Uint8Array | undefined;
}

export async function getClusterScope({ clusterId }: Client, args: CommandLine): Promise<ClusterScope> {
  return { clusterId, keyspace: keyspaceOf(await loadConnectOptions(args)) };
}

/** For example `cluster 7, keyspace "shop"`. */
export function formatScope({ clusterId, keyspace }: ClusterScope): string {
  return `cluster ${clusterId}${keyspace === undefined ? "" : `, keyspace "${keyspace}"`}`;
}

export function manifestPathOf(path: string): string {
  return `${path}.info`;
}

/** Replaces the manifest atomically. */
export async function writeExportManifest(path: string, manifest: ExportManifest): Promise<void> {
  const { format, clusterId, keyspace, range, ts, barrier, entries, checksum, fileBytes, resumeKey } =
    manifest;
  const fields = {
    tikvExport: VERSION,
    isWhole: resumeKey === undefined,
    format,
    entries,
    checksum: String(checksum),
    sha256: manifest.sha256,
    fileBytes,
    timestamp: String(ts),
    time: formatTime(ts),
    cluster: String(clusterId),
    keyspace: keyspace ?? null,
    startHex: hex(range.start),
    endHex: hex(range.end),
    holder: barrier,
    nextHex: resumeKey === undefined ? null : hex(resumeKey),
  };
  await replaceFile(manifestPathOf(path), `${JSON.stringify(fields, undefined, 2)}\n`);
}

/** Returns undefined if there is no manifest. */
export async function readExportManifest(path: string): Promise<ExportManifest | undefined> {
  const target = manifestPathOf(path);
  const text = await readIfExists(target);
  if (text === undefined) return undefined;
  let fields: Partial<Record<string, unknown>> | null;
  try {
    fields = JSON.parse(text);
  } catch {
    fields = null;
  }
  const version = fields?.["tikvExport"];
  if (typeof version === "number" && version !== VERSION) {
    throw new InputError(
      `"${target}" has format version ${version}, and this program reads version ${VERSION}: use the one that wrote it`,
    );
  }
  try {
    return parseManifest(fields ?? {});
  } catch (cause) {
    if (!(cause instanceof TypeError) && !(cause instanceof SyntaxError)) throw cause;
    throw new InputError(`"${target}" is damaged, or was written by another program`);
  }
}

function parseManifest(fields: Partial<Record<string, unknown>>): ExportManifest {
  const text = (name: string): string => {
    const value = fields[name];
    if (typeof value === "string") return value;
    throw new TypeError(`"${name}" is not a string`);
  };
  const count = (name: string): number => {
    const value = fields[name];
    if (Number.isSafeInteger(value) && (value as number) >= 0) return value as number;
    throw new TypeError(`"${name}" is not a non-negative integer`);
  };
  const format = (["json", "csv", "binary"] as const).find((candidate) => candidate === fields["format"]);
  if (format === undefined || fields["tikvExport"] !== VERSION) throw new TypeError("unknown form");
  return {
    format,
    entries: count("entries"),
    checksum: BigInt(text("checksum")),
    sha256: fields["sha256"] === undefined ? undefined : text("sha256"),
    fileBytes: count("fileBytes"),
    ts: BigInt(text("timestamp")) as Timestamp,
    clusterId: BigInt(text("cluster")),
    keyspace: fields["keyspace"] === null ? undefined : text("keyspace"),
    range: { start: parseHex(text("startHex")), end: parseHex(text("endHex")) },
    barrier: text("holder"),
    resumeKey: fields["isWhole"] === true ? undefined : parseHex(text("nextHex")),
  };
}

/** Says why a file is not the whole export, judging by its manifest and its size; undefined if it can be. */
export function describeShortfall(manifest: ExportManifest, { sizeBytes }: InputSource): string | undefined {
  if (manifest.resumeKey !== undefined) {
    return "the export is incomplete: finish it with tikv txn export --resume";
  }
  if (sizeBytes === manifest.fileBytes) return undefined;
  const size = sizeBytes === undefined ? "an unknown size" : plural(sizeBytes, "byte");
  return `it has ${size}, expected ${manifest.fileBytes}: the file is truncated or modified`;
}

/** Adds entries to a range checksum as TiKV computes it: an XOR of CRC-64s, independent of order. */
export function addToChecksum(checksum: bigint, entries: readonly Entry[]): bigint {
  return entries.reduce((sum, { key, value }) => sum ^ crc64(value, crc64(key)), checksum);
}

const VERSION = 1;
