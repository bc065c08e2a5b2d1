// SPDX-License-Identifier: Apache-2.0

import type { Client } from "../../mod.ts";
import { formatTime } from "../args/duration.ts";
import type { CommandLine } from "../args/options.ts";
import { formatBytes, formatInline, parseBytes } from "../formats/encoding.ts";
import { formatJson, formatTable, type Print } from "../terminal/output.ts";

/** `tikv mvcc`: prints the lock and the MVCC versions of each key, newest first. */
export async function mvcc(client: Client, args: CommandLine, print: Print): Promise<0 | 1> {
  let exitCode: 0 | 1 = 0;
  for (const text of args.operands) {
    const key = parseBytes(text, args.keyEncoding);
    const { versions, lock } = await client.keyHistory(key);
    if (versions.length === 0 && lock === undefined) exitCode = 1;
    if (args.isJson) {
      const withFormattedValue = <T extends { readonly value: Uint8Array | undefined }>(
        record: T,
      ): object => ({
        ...record,
        value: record.value && formatInline(record.value, args.valueEncoding),
      });
      const lockJson = lock &&
        { ...withFormattedValue(lock), primary: formatBytes(lock.primary, args.keyEncoding) };
      await print(
        formatJson({
          key: formatBytes(key, args.keyEncoding),
          versions: versions.map(withFormattedValue),
          lock: lockJson,
        }),
      );
      continue;
    }
    if (args.operands.length > 1) await print(formatBytes(key, args.keyEncoding));
    const rows = versions.map(({ kind, startTs, commitTs, value }) => [
      commitTs === undefined ? "-" : formatTime(commitTs),
      kind,
      startTs,
      commitTs,
      value && formatInline(value, args.valueEncoding),
    ]);
    if (lock !== undefined) {
      const value = lock.value && formatInline(lock.value, args.valueEncoding);
      rows.unshift(["(not committed)", `${lock.kind} (lock)`, lock.startTs, undefined, value]);
    }
    if (rows.length === 0) console.error("not found");
    else await print(formatTable(["since", "kind", "transaction", "commit", "value"], rows));
  }
  return exitCode;
}
