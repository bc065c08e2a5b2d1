// SPDX-License-Identifier: Apache-2.0
// The commands that read and write single keys and short ranges.

import process from "node:process";
import { type Client, type PutOptions, type RangeInput, TikvError } from "../../mod.ts";
import { joinBytes } from "../../src/bytes/concat.ts";
import { keyAfter } from "../../src/bytes/key_range.ts";
import { UsageError } from "../args/arguments.ts";
import { type CommandLine, getNumberOption, getStringOption, parseRange } from "../args/options.ts";
import { assertSafeValue, checkDataMode, dataModeHint, writeAccessOf } from "../client/data_mode.ts";
import { createDataStore, getRawClient } from "../client/data_store.ts";
import { loadSizeLimits } from "../client/limits.ts";
import {
  escapeUnprintable,
  formatBytes,
  formatInline,
  parseBytes,
  type TextEncoding,
  tryDecodeUtf8,
} from "../formats/encoding.ts";
import { formatJson, formatTable, plural, type Print } from "../terminal/output.ts";

/** 0 for success; 1 if a key is not found or a comparison fails. */
export type ExitCode = 0 | 1;

const SCAN_LIMIT = 100;
const COUNT_TIMEOUT_MS = 600_000;
const HINT_TIMEOUT_MS = 3_000;

function parseKey(args: CommandLine, text = ""): Uint8Array {
  return parseBytes(text, args.keyEncoding);
}

function parseTtl(args: CommandLine): PutOptions {
  return { ttlSeconds: getNumberOption(args, "ttl") };
}

async function readStdin(args: CommandLine): Promise<Uint8Array> {
  const { entryBytes } = await loadSizeLimits(args);
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of process.stdin) {
    bytes += chunk.length;
    if (bytes > entryBytes) {
      throw new TikvError("too-large", `standard input exceeds the entry size limit of ${entryBytes} bytes`);
    }
    chunks.push(new Uint8Array(chunk));
  }
  return joinBytes(chunks);
}

/** Formats a value for JSON output. Invalid UTF-8 is escaped, and `encoding` is then set. */
function valueToJson(
  value: Uint8Array | undefined,
  encoding: TextEncoding,
): { readonly text: string | null; readonly encoding?: "escaped" } {
  if (value === undefined) return { text: null };
  const text = formatBytes(value, encoding);
  return encoding === "text" && tryDecodeUtf8(value) === undefined ? { text, encoding: "escaped" } : { text };
}

/**
 * Formats a single value. Text is printed verbatim, including line breaks, unless it has other control
 * characters.
 */
function formatValue(value: Uint8Array, encoding: TextEncoding): string {
  // With `--values utf8`, escape only for a terminal; piped output is unchanged.
  const shouldEscape = encoding === "text" || (encoding === "utf8" && process.stdout.isTTY === true);
  if (!shouldEscape) return formatBytes(value, encoding);
  const text = tryDecodeUtf8(value);
  if (text !== undefined && !/[^\P{Cc}\t\n\r]|\r(?!\n)/u.test(text)) return text;
  console.error("(not plain text: \\xNN stands for a byte; see --values)");
  return formatInline(value, "text");
}

export async function get(client: Client, args: CommandLine, print: Print): Promise<ExitCode> {
  const keys = args.operands.map((text) => parseKey(args, text));
  const values = await createDataStore(client, args).batchGet(keys);
  for (const key of keys) {
    const value = values.get(key);
    if (args.isJson) {
      const { text, encoding } = valueToJson(value, args.valueEncoding);
      await print(
        formatJson({ key: formatBytes(key, args.keyEncoding), value: text, valueEncoding: encoding }),
      );
    } else if (keys.length === 1) {
      if (value === undefined) console.error("not found");
      else await print(formatValue(value, args.valueEncoding));
    } else {
      const formatted = value === undefined ? "(not found)" : formatInline(value, args.valueEncoding);
      await print(
        `${escapeUnprintable(formatBytes(key, args.keyEncoding))}\t${escapeUnprintable(formatted)}`,
      );
    }
  }
  const missingKey = keys.find((key) => values.get(key) === undefined);
  if (missingKey === undefined) return 0;
  await printDataModeHint(args, { start: missingKey, end: keyAfter(missingKey) });
  return 1;
}

export async function put(client: Client, args: CommandLine): Promise<ExitCode> {
  const [keyText, valueText = ""] = args.operands;
  const value = valueText === "-" ? await readStdin(args) : parseBytes(valueText, args.valueEncoding);
  const [store, key] = [createDataStore(client, args), parseKey(args, keyText)];
  assertSafeValue(args, value);
  await checkDataMode(args, writeAccessOf(args, "raw-put", [key]));
  await store.batchPut([[key, value]], parseTtl(args));
  return 0;
}

/** `tikv delete`. */
export async function remove(client: Client, args: CommandLine): Promise<ExitCode> {
  const range = parseRange(args);
  const hasKeys = args.operands.length > 0;
  if (range === undefined) {
    if (!hasKeys) throw new UsageError("delete needs a KEY, --prefix, or --start and --end");
    const keys = args.operands.map((text) => parseKey(args, text));
    await checkDataMode(args, writeAccessOf(args, "raw-delete", keys));
    await createDataStore(client, args).batchDelete(keys);
    return 0;
  }
  if (hasKeys) throw new UsageError("delete takes KEYs or a range, not both");
  if (args.values.yes !== true) throw new UsageError("deleting a range cannot be undone: pass --yes");
  await checkDataMode(args, { action: args.values.txn === true ? "txn-write" : "raw-delete-range", range });
  await createDataStore(client, args).deleteRange(range);
  return 0;
}

export async function scan(client: Client, args: CommandLine, print: Print): Promise<ExitCode> {
  const limit = getNumberOption(args, "limit") ?? SCAN_LIMIT;
  const options = { limit, reverse: args.values.reverse === true };
  const range = parseRange(args) ?? {};
  const store = createDataStore(client, args);
  const isKeysOnly = args.values["keys-only"] === true;
  const rows: [key: string, value: Uint8Array | undefined][] = [];
  if (isKeysOnly) {
    for await (const key of await store.scanKeys(range, options)) {
      rows.push([formatBytes(key, args.keyEncoding), undefined]);
    }
  } else {
    for await (const { key, value } of await store.scan(range, options)) {
      rows.push([formatBytes(key, args.keyEncoding), value]);
    }
  }
  if (args.isJson) {
    const lines = rows.map(([key, value]) => {
      if (isKeysOnly) return formatJson({ key });
      const { text, encoding } = valueToJson(value, args.valueEncoding);
      return formatJson({ key, value: text, valueEncoding: encoding });
    });
    if (lines.length > 0) await print(lines.join("\n"));
  } else if (isKeysOnly) {
    if (rows.length > 0) await print(rows.map(([key]) => escapeUnprintable(key)).join("\n"));
  } else {
    const formatted = rows.map(([key, value]) => [key, value && formatInline(value, args.valueEncoding)]);
    await print(formatTable(["key", "value"], formatted));
  }
  if (rows.length === 0) await printDataModeHint(args, range);
  if (rows.length === limit && !args.isJson) {
    console.error(`(stopped at ${plural(limit, "row")}: see --limit)`);
  }
  return 0;
}

export async function count(client: Client, args: CommandLine, print: Print): Promise<ExitCode> {
  const range = parseRange(args) ?? {};
  // Counting reads the whole range, so the default timeout is long. Each request keeps the per-request
  // timeout.
  const timeoutMs = getNumberOption(args, "timeout-ms") ?? COUNT_TIMEOUT_MS;
  const keys = await createDataStore(client, args).count(range, { timeoutMs });
  await print(args.isJson ? formatJson({ count: keys }) : String(keys));
  if (keys === 0) await printDataModeHint(args, range);
  return 0;
}

async function printDataModeHint(args: CommandLine, range: RangeInput): Promise<void> {
  // Ignore errors: the read has succeeded, and the hint is optional.
  const hint = await dataModeHint(args, range, HINT_TIMEOUT_MS).catch(() => undefined);
  if (hint !== undefined) console.error(`(nothing found, but ${hint})`);
}

function rejectTxnFlag(args: CommandLine): void {
  if (args.values.txn === true) throw new UsageError(`${args.command} is for raw data: omit --txn`);
}

export async function ttl(client: Client, args: CommandLine, print: Print): Promise<ExitCode> {
  rejectTxnFlag(args);
  const ttlSeconds = await getRawClient(client, args).ttl(parseKey(args, args.operands[0]));
  if (args.isJson) {
    await print(formatJson({ ttlSeconds: ttlSeconds === Infinity ? "never" : ttlSeconds ?? null }));
  } else if (ttlSeconds === undefined) console.error("not found");
  else await print(ttlSeconds === Infinity ? "never expires" : `${ttlSeconds} s`);
  return ttlSeconds === undefined ? 1 : 0;
}

export async function cas(client: Client, args: CommandLine, print: Print): Promise<ExitCode> {
  const [keyText, valueText = ""] = args.operands;
  const expectText = getStringOption(args, "expect");
  if ((expectText === undefined) === (args.values.absent !== true)) {
    throw new UsageError("cas needs --expect VALUE or --absent");
  }
  const expect = expectText === undefined ? null : parseBytes(expectText, args.valueEncoding);
  const swap = { expect, value: parseBytes(valueText, args.valueEncoding), ...parseTtl(args) };
  rejectTxnFlag(args);
  const key = parseKey(args, keyText);
  assertSafeValue(args, swap.value);
  await checkDataMode(args, { action: "raw-put", keys: [key] });
  const { swapped, previous } = await getRawClient(client, args).atomic().compareAndSwap(key, swap);
  if (args.isJson) {
    const { text, encoding } = valueToJson(previous, args.valueEncoding);
    await print(formatJson({ swapped, previous: text, previousEncoding: encoding }));
  } else {
    const formatted = previous === undefined ? "(no value)" : formatInline(previous, args.valueEncoding);
    await print(`${swapped ? "swapped" : "not swapped"}, before: ${escapeUnprintable(formatted)}`);
  }
  return swapped ? 0 : 1;
}
