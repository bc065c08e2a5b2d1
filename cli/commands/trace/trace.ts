// SPDX-License-Identifier: Apache-2.0
// `tikv trace`: runs a `get` or `scan` and shows its spans as a waterfall, with a latency breakdown.

import type { Client, TracerLike } from "../../../mod.ts";
import { UsageError } from "../../args/arguments.ts";
import { type CommandLine, getNumberOption, parseRange } from "../../args/options.ts";
import { createDataStore } from "../../client/data_store.ts";
import { parseBytes } from "../../formats/encoding.ts";
import { formatJson, type Print } from "../../terminal/output.ts";
import { type RecordedSpan, SpanRecorder } from "./span_recorder.ts";
import { endTimeOf, latencyBreakdown, renderWaterfall } from "./waterfall.ts";

/** Performs the read and returns whether it found data. */
type TracedRead = (client: Client) => Promise<boolean>;

/**
 * Runs the read several times, and prints the trace of the first run and of the median later run. The first
 * run includes dialing and region lookups, which long-running programs amortize. Traces are printed even if a
 * step fails.
 */
export async function trace(
  args: CommandLine,
  connectClient: (tracer: TracerLike) => Promise<Client>,
  print: Print,
): Promise<number> {
  const read = createTracedRead(args);
  const recorder = new SpanRecorder();
  let isFound = true;
  try {
    const client = await connectClient(recorder);
    try {
      for (let n = 0; n <= WARM_READ_COUNT; n++) {
        isFound = await recorder.startActiveSpan(
          n === 0 ? COLD_READ_SPAN : WARM_READ_SPAN,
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
      ? recorder.roots.map((span) => formatJson(spanToJson(span, span.startedAt)))
      : withMedianRead(recorder.roots).map((span) => `${renderWaterfall(span)}\n`);
    if (output.length > 0) await print(output.join("\n").trimEnd());
  }
  if (!isFound) console.error("not found");
  return isFound ? 0 : 1;
}

/** Keeps only the median of the later reads. */
function withMedianRead(spans: readonly RecordedSpan[]): RecordedSpan[] {
  const durationMs = (span: RecordedSpan): number => endTimeOf(span) - span.startedAt;
  const warmReads = spans.filter(({ name }) => name === WARM_READ_SPAN).sort((a, b) =>
    durationMs(a) - durationMs(b)
  );
  return [
    ...spans.filter(({ name }) => name !== WARM_READ_SPAN),
    ...warmReads.slice(warmReads.length >> 1).slice(0, 1),
  ];
}

function createTracedRead(args: CommandLine): TracedRead {
  const limit = getNumberOption(args, "limit") ?? SCAN_LIMIT;
  if (args.command === "trace get") {
    const keys = args.operands.map((text) => parseBytes(text, args.keyEncoding));
    const [firstKey] = keys;
    // Use Get rather than a BatchGet of one key.
    if (keys.length === 1 && firstKey !== undefined) {
      return async (client) => await createDataStore(client, args).get(firstKey) !== undefined;
    }
    return async (client) => {
      const values = await createDataStore(client, args).batchGet(keys);
      return keys.every((key) => values.get(key) !== undefined);
    };
  }
  const range = parseRange(args) ?? {};
  return async (client) => {
    const entries = await createDataStore(client, args).scan(range, {
      limit,
      reverse: args.values.reverse === true,
    });
    return (await entries.toArray()).length > 0;
  };
}

/** The `--json` form of a span, with times relative to the root span. */
function spanToJson(span: RecordedSpan, rootStartedAt: number): Record<string, unknown> {
  const { name, startedAt, hasFailed, attributes, events, children } = span;
  return {
    name,
    atMs: startedAt - rootStartedAt,
    tookMs: endTimeOf(span) - startedAt,
    hasFailed,
    attributes,
    marks: events.map(({ name, at }) => ({ name, atMs: at - rootStartedAt })),
    parts: children.map((child) => spanToJson(child, rootStartedAt)),
    ...startedAt === rootStartedAt ? { spentMs: Object.fromEntries(latencyBreakdown(span)) } : {},
  };
}

const SCAN_LIMIT = 100;
const COLD_READ_SPAN = "first read";
const WARM_READ_SPAN = "later read";
const WARM_READ_COUNT = 5;
