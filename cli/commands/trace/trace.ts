// SPDX-License-Identifier: Apache-2.0
// `tikv trace`: runs a `get` or `scan` and shows its spans as a waterfall, with a latency breakdown.

import type { Client, TracerLike } from "../../../mod.ts";
import { UsageError } from "../../args/arguments.ts";
import { type CommandLine, numberOf, rangeOf } from "../../args/options.ts";
import { storeOf } from "../../client/data_store.ts";
import { parseBytes } from "../../formats/encoding.ts";
import { json, type Print } from "../../terminal/output.ts";
import { type RecordedSpan, SpanRecorder } from "./span_recorder.ts";
import { endOf, latencyBreakdown, waterfall } from "./waterfall.ts";

/** Performs the read and returns whether it found data. */
type TracedRead = (client: Client) => Promise<boolean>;

/**
 * Runs the read several times, and prints the trace of the first run and of the median later run. The first
 * run includes dialing and region lookups, which long-running programs amortize. Traces are printed even if a
 * step fails.
 */
export async function trace(
  args: CommandLine,
  open: (tracer: TracerLike) => Promise<Client>,
  print: Print,
): Promise<number> {
  const read = readOf(args);
  const recorder = new SpanRecorder();
  let isFound = true;
  try {
    const client = await open(recorder);
    try {
      for (let n = 0; n <= LATER_READS; n++) {
        isFound = await recorder.startActiveSpan(
          n === 0 ? FIRST_READ_SPAN : LATER_READ_SPAN,
          {},
          async (span) => {
            try {
              return await read(client);
            } finally {
              span.end();
            }
          },
        );
      }
    } finally {
      await client.close();
    }
  } catch (error) {
    // Print no trace for a usage error.
    if (error instanceof UsageError) recorder.roots.length = 0;
    throw error;
  } finally {
    const output = args.isJson
      ? recorder.roots.map((span) => json(jsonOf(span, span.startedAt)))
      : withMedianRead(recorder.roots).map((span) => `${waterfall(span)}\n`);
    if (output.length > 0) await print(output.join("\n").trimEnd());
  }
  if (!isFound) console.error("not found");
  return isFound ? 0 : 1;
}

/** Keeps only the median of the later reads. */
function withMedianRead(spans: readonly RecordedSpan[]): RecordedSpan[] {
  const durationMs = (span: RecordedSpan): number => endOf(span) - span.startedAt;
  const laterReads = spans.filter(({ name }) => name === LATER_READ_SPAN).sort((a, b) =>
    durationMs(a) - durationMs(b)
  );
  return [
    ...spans.filter(({ name }) => name !== LATER_READ_SPAN),
    ...laterReads.slice(laterReads.length >> 1).slice(0, 1),
  ];
}

function readOf(args: CommandLine): TracedRead {
  const limit = numberOf(args, "limit") ?? SCAN_LIMIT;
  if (args.command === "trace get") {
    const keys = args.operands.map((text) => parseBytes(text, args.keyEncoding));
    const [firstKey] = keys;
    // Use Get rather than a BatchGet of one key.
    if (keys.length === 1 && firstKey !== undefined) {
      return async (client) => await storeOf(client, args).get(firstKey) !== undefined;
    }
    return async (client) => {
      const values = await storeOf(client, args).batchGet(keys);
      return keys.every((key) => values.get(key) !== undefined);
    };
  }
  const range = rangeOf(args) ?? {};
  return async (client) => {
    const entries = await storeOf(client, args).scan(range, { limit, reverse: args.values.reverse === true });
    return (await entries.toArray()).length > 0;
  };
}

/** The `--json` form of a span, with times relative to the root span. */
function jsonOf(span: RecordedSpan, rootStartedAt: number): Record<string, unknown> {
  const { name, startedAt, hasFailed, attributes, events, children } = span;
  return {
    name,
    atMs: startedAt - rootStartedAt,
    tookMs: endOf(span) - startedAt,
    hasFailed,
    attributes,
    marks: events.map(({ name, at }) => ({ name, atMs: at - rootStartedAt })),
    parts: children.map((child) => jsonOf(child, rootStartedAt)),
    ...startedAt === rootStartedAt ? { spentMs: Object.fromEntries(latencyBreakdown(span)) } : {},
  };
}

const SCAN_LIMIT = 100;
const FIRST_READ_SPAN = "first read";
const LATER_READ_SPAN = "later read";
const LATER_READS = 5;
