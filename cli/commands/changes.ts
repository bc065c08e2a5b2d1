// SPDX-License-Identifier: Apache-2.0
// `tikv changes`: streams committed transactions as JSON Lines.

import { type Client, type Timestamp, timestampOf } from "../../mod.ts";
import { UsageError } from "../args/arguments.ts";
import { parseDuration } from "../args/duration.ts";
import { type CommandLine, getNumberOption, getStringOption, parseRange } from "../args/options.ts";
import type { ClientCommand } from "../client/connect.ts";
import { encodeField, type Encodings } from "../formats/export_format.ts";
import { withInterrupt } from "../terminal/interrupt.ts";
import { formatJson } from "../terminal/output.ts";
import { spillDirectory } from "../transfer/files.ts";

/** Prints the transactions of a range until Ctrl-C or `--limit`. */
export function changes(args: CommandLine): ClientCommand {
  const startPosition = parseSince(args);
  const limit = getNumberOption(args, "limit") ?? Infinity;
  return async (client, print) => {
    await withInterrupt(async (signal) => {
      const options = {
        signal,
        since: typeof startPosition === "number"
          ? await timestampBefore(client, startPosition)
          : startPosition,
        spillDirectory: spillDirectory(),
      };
      let count = 0;
      for await (const event of client.changes(parseRange(args), options)) {
        if (event.kind !== "transaction") continue;
        const { ts, startTs, cursor } = event;
        const changeRecords = event.changes.map((change) => changeToJson(change, args));
        await print(formatJson({ ts, startTs, cursor, changes: changeRecords }));
        if (++count >= limit) return;
      }
    });
    return 0;
  };
}

/** Parses `--since`: a cursor, a timestamp, or an age in milliseconds. */
function parseSince(args: CommandLine): string | Timestamp | number | undefined {
  const text = getStringOption(args, "since");
  if (text === undefined) return undefined;
  if (/^\d{15,19}$/.test(text)) return BigInt(text) as Timestamp;
  const ms = parseDuration(text);
  if (ms !== undefined) return ms;
  if (text.includes("-")) return text;
  throw new UsageError(`--since is "${text}", want a cursor, a timestamp, or a time such as 90s or 30m`);
}

async function timestampBefore(client: Client, ms: number): Promise<Timestamp> {
  const currentTs = await client.pd.timestamp();
  return timestampOf((currentTs >> 18n) - BigInt(Math.ceil(ms)), 0n);
}

interface ChangeJson {
  readonly key: string;
  readonly value: string | null;
  readonly oldValue: string | null;
  readonly keyEncoding?: string | undefined;
  readonly valueEncoding?: string | undefined;
  readonly oldValueEncoding?: string | undefined;
}

function changeToJson(
  { key, value, oldValue }: {
    readonly key: Uint8Array;
    readonly value: Uint8Array | undefined;
    readonly oldValue: Uint8Array | undefined;
  },
  encodings: Encodings,
): ChangeJson {
  const [keyText, keyEncoding] = encodeField(key, encodings.keyEncoding);
  const [valueText, valueEncoding] = value === undefined
    ? [null]
    : encodeField(value, encodings.valueEncoding);
  const [oldText, oldValueEncoding] = oldValue === undefined
    ? [null]
    : encodeField(oldValue, encodings.valueEncoding);
  return { key: keyText, value: valueText, oldValue: oldText, keyEncoding, valueEncoding, oldValueEncoding };
}
