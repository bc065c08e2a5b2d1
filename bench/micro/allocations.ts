// SPDX-License-Identifier: Apache-2.0
// Counts what one operation allocates in warm code: heap bytes, promises and timers. Unlike CPU time, the counts
// hardly depend on the machine or its load. It needs Node, and prints one JSON line; `deno task bench
// --allocations` starts the stub and prints a table.
//
//   node bench/micro/allocations.ts --pd ADDRESS --operation txn1-1pc [--client bare] [--by function]
//
// Bytes come from V8's sampling heap profiler, and exclude the contents of array buffers above 64 bytes.
// Promises come from V8's promise hook, which also reports one for each `await`.

import { createHook } from "node:async_hooks";
import type { HeapProfiler } from "node:inspector";
import { Session } from "node:inspector/promises";
import process from "node:process";
import { parseArgs } from "node:util";
import { promiseHooks } from "node:v8";
import type { Allocations, Counts } from "../harness/allocations_run.ts";
import type { Call } from "../harness/load.ts";
import { openSubject } from "../workloads/subjects.ts";

const CALLERS = 64;
const WARM_UP_CALLS = 400 * CALLERS;
const SAMPLED_CALLS = 100 * CALLERS;
/** Few, because each promise needs a stack trace. */
const TRACED_CALLS = 4 * CALLERS;
const SAMPLING_BYTES = 4_096;

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string", default: "127.0.0.1:2379" },
    client: { type: "string", default: "public" },
    operation: { type: "string", default: "txn1-1pc" },
    by: { type: "string", default: "layer" },
  },
});

const parts: Record<string, Counts> = {};
const subject = await openSubject(options.client, options.pd);
try {
  const call = await subject.call(options.operation);
  await run(call, WARM_UP_CALLS);
  await sampleBytes(call);
  await countPromisesAndTimers(call);
  const sum = (name: keyof Counts): number => Object.values(parts).reduce((all, part) => all + part[name], 0);
  const result: Allocations = {
    bytes: sum("bytes"),
    promises: sum("promises"),
    timers: sum("timers"),
    parts,
  };
  console.log(JSON.stringify(result));
} finally {
  await subject.close();
}

async function run(call: Call, count: number): Promise<void> {
  const caller = async (first: number): Promise<void> => {
    for (let i = 0; i < count / CALLERS; i++) await call(first + i);
  };
  await Promise.all(Array.from({ length: CALLERS }, (_, i) => caller(i * 61)));
}

async function sampleBytes(call: Call): Promise<void> {
  const session = new Session();
  session.connect();
  const parameters = {
    samplingInterval: SAMPLING_BYTES,
    includeObjectsCollectedByMajorGC: true,
    includeObjectsCollectedByMinorGC: true,
  };
  await session.post("HeapProfiler.startSampling", parameters);
  await run(call, SAMPLED_CALLS);
  const { profile } = await session.post("HeapProfiler.stopSampling");
  session.disconnect();
  const visit = (node: HeapProfiler.SamplingHeapProfileNode, callerPart: string): void => {
    const part = partOf(node.callFrame.url, node.callFrame.functionName) ?? callerPart;
    countsOf(part).bytes += node.selfSize / SAMPLED_CALLS;
    for (const child of node.children) visit(child, part);
  };
  visit(profile.head, "runtime");
}

async function countPromisesAndTimers(call: Call): Promise<void> {
  const { prepareStackTrace, stackTraceLimit } = Error;
  Error.prepareStackTrace = (_, sites) => sites;
  Error.stackTraceLimit = 20;
  const count = (name: keyof Counts): void => {
    const sites = new Error().stack as unknown as NodeJS.CallSite[];
    const [part = "runtime"] = sites.flatMap((site) =>
      site.isAsync() ? [] : partOf(site.getFileName() ?? "", site.getFunctionName() ?? "") ?? []
    );
    countsOf(part)[name] += 1 / TRACED_CALLS;
  };
  const timerHook = createHook({ init: (_, type) => type === "Timeout" && count("timers") }).enable();
  const stopPromiseHook = promiseHooks.onInit(() => count("promises"));
  try {
    await run(call, TRACED_CALLS);
  } finally {
    stopPromiseHook();
    timerHook.disable();
    Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  }
}

/** Returns the part that a stack frame is charged to, or undefined to charge its caller. */
function partOf(url: string, functionName: string): string | undefined {
  const [, path] = /.*\/(src\/.*|bench\/workloads\/.*)\.ts$/.exec(url) ?? [];
  if (path === undefined) return undefined;
  if (options.by === "function") return `${path} ${functionName}`;
  // General-purpose code counts toward the layer that uses it.
  if (/^src\/(bytes\/|async\/|types$)/.test(path)) return undefined;
  return /^src\/((?:txn\/\w+(?=\/))|\w+)/.exec(path)?.[1] ?? "benchmark";
}

function countsOf(part: string): Counts {
  return parts[part] ??= { bytes: 0, promises: 0, timers: 0 };
}
