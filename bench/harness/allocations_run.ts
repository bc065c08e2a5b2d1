// SPDX-License-Identifier: Apache-2.0
// `deno task bench --allocations`: runs `micro/allocations.ts` for this client and its bare lower bound.

import { runtimeBinary, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { BARE_OPERATIONS } from "./load.ts";
import { aligned } from "./table.ts";

/** Averages per operation. */
export interface Counts {
  bytes: number;
  promises: number;
  timers: number;
}

/** The totals, and the share of each layer. */
export interface Allocations extends Readonly<Counts> {
  readonly parts: Readonly<Record<string, Counts>>;
}

/** Counts the allocations of an operation in a new Node process. `client` is one of `workloads/subjects.ts`. */
export async function countAllocations(
  operation: string,
  { pd, client }: { readonly pd: string; readonly client: string },
): Promise<Allocations> {
  const script = "bench/micro/allocations.ts";
  const { success, stdout } = await new Deno.Command(await runtimeBinary("node"), {
    args: [...SCRIPT_ARGUMENTS.node, script, "--pd", pd, "--client", client, "--operation", operation],
    stderr: "inherit",
  }).output();
  if (!success) throw new Error(`Cannot count the allocations of "${operation}": ${script} failed`);
  return JSON.parse(new TextDecoder().decode(stdout)) as Allocations;
}

/** Prints the totals of each operation, and then its bytes and promises by layer. */
export async function runAllocations(pd: string, operations: readonly string[]): Promise<void> {
  const totals = [["operation", "bytes", "promises", "timers", "bare: bytes", "bare: promises"]];
  const measured: Allocations[] = [];
  for (const operation of operations) {
    console.error(`Measuring ${operation}`);
    const own = await countAllocations(operation, { pd, client: "public" });
    const bare = BARE_OPERATIONS.test(operation)
      ? await countAllocations(operation, { pd, client: "bare" })
      : undefined;
    measured.push(own);
    totals.push([operation, ...cells(own), own.timers.toFixed(2), ...cells(bare)]);
  }
  const layers = [...new Set(measured.flatMap(({ parts }) => Object.keys(parts)))].sort();
  console.log(`${aligned(totals)}\n`);
  console.log(aligned([
    ["layer", ...operations.flatMap((operation) => [`${operation}: bytes`, "promises"])],
    ...layers.map((layer) => [layer, ...measured.flatMap(({ parts }) => cells(parts[layer]))]),
  ]));
}

function cells(counts: Counts | undefined): string[] {
  if (counts === undefined) return ["", ""];
  return [(Math.round(counts.bytes / 10) * 10).toLocaleString("en-US"), counts.promises.toFixed(0)];
}
