// SPDX-License-Identifier: Apache-2.0
// Records raw gets, puts and compare-and-swaps of several clients under faults.

import { utf8Decode } from "../../src/bytes/utf8.ts";
import { TikvError, UndeterminedError } from "../../src/errors.ts";
import type { Interceptor } from "../../src/observe/interceptor.ts";
import { ClientCrashed, type SimClient, simulate, type Simulation } from "../simulation/simulation.ts";
import type { RawOperation } from "./porcupine.ts";

const KEYS = ["b", "g", "k", "r"];
const WORKERS = 6;

/** Simulates a seed and returns the operations that took effect or may have. */
export async function rawHistory(
  seed: number,
  { steps }: { readonly steps: number },
): Promise<RawOperation[]> {
  const operations: RawOperation[] = [];
  const sent = new Map<string, number>();
  await simulate(seed, { mode: "raw", interceptors: [countWrites(sent)] }, async (sim) => {
    let values = 0;
    await Promise.all(Array.from({ length: WORKERS }, async (_, worker) => {
      // The last value that this worker saw per key, so that its swaps can succeed.
      const seen = new Map<string, string | undefined>();
      for (let step = 0; step < steps; step++) {
        const step = { sim, client: sim.clientOf(worker), sent, seen };
        operations.push(...await runOperation(step, sim.random.pick(KEYS), `${++values}`));
        await sim.sleep(30 * sim.random.next());
      }
    }));
    return async () => {
      const client = await sim.addClient();
      for (const key of KEYS) operations.push(...await read({ sim, client, sent, seen: new Map() }, key));
    };
  });
  return operations;
}

/** Counts RawPut attempts by value. Values are unique, so each identifies its call. */
export function countWrites(sent: Map<string, number>): Interceptor {
  return async (call, next) => {
    if (call.method === "RawPut") {
      const value = utf8Decode((call.request as { readonly value: Uint8Array }).value);
      sent.set(value, (sent.get(value) ?? 0) + 1);
    }
    return await next(call);
  };
}

export interface Step {
  readonly sim: Simulation;
  readonly client: SimClient;
  readonly sent: ReadonlyMap<string, number>;
  readonly seen: Map<string, string | undefined>;
}

/** Runs a random operation on the key and returns its history entries. */
export async function runOperation(step: Step, key: string, value: string): Promise<RawOperation[]> {
  switch (step.sim.random.int(5)) {
    case 0:
    case 1:
      return await read(step, key);
    case 2:
      return await write(step, key, value);
    default:
      return await swap(step, key, value);
  }
}

/** A failed read adds nothing to the history. */
export async function read({ sim, client, seen }: Step, key: string): Promise<RawOperation[]> {
  const call = sim.tick();
  try {
    const found = textOf(await client.race(client.client.raw.atomic().get(key)));
    seen.set(key, found);
    return [{ key, kind: "get", found, call, return: sim.tick() }];
  } catch (error) {
    classifyError(sim, error);
    return [];
  }
}

/**
 * As documented, `put()` retries after a lost response, and the earlier attempt may still be applied at any
 * later time. Each retry therefore adds an undetermined write.
 */
async function write({ sim, client, sent, seen }: Step, key: string, value: string): Promise<RawOperation[]> {
  const call = sim.tick();
  const operation: RawOperation = { key, kind: "put", value, call };
  const duplicates = (): RawOperation[] =>
    Array.from({ length: (sent.get(value) ?? 1) - 1 }, () => operation);
  try {
    await client.race(client.client.raw.atomic().put(key, value));
    seen.set(key, value);
    return [{ ...operation, return: sim.tick() }, ...duplicates()];
  } catch (error) {
    return classifyError(sim, error) === "unknown" ? [operation, ...duplicates()] : [];
  }
}

async function swap({ sim, client, seen }: Step, key: string, value: string): Promise<RawOperation[]> {
  const call = sim.tick();
  const expect = seen.get(key);
  const operation: RawOperation = { key, kind: "swap", expect, value, call };
  try {
    const swapPromise = client.client.raw.atomic().compareAndSwap(key, { expect: expect ?? null, value });
    const { swapped: isSwapped, previous } = await client.race(swapPromise);
    const found = textOf(previous);
    seen.set(key, isSwapped ? value : found);
    return [{ ...operation, found, isSwapped, return: sim.tick() }];
  } catch (error) {
    return classifyError(sim, error) === "unknown" ? [operation] : [];
  }
}

/** Classifies a write error. Every kind except "undetermined" guarantees that the write was not applied. */
function classifyError({ hasCorruptResponses }: Simulation, error: unknown): "unknown" | "failed" {
  if (error instanceof ClientCrashed || error instanceof UndeterminedError) return "unknown";
  if (TikvError.is(error) && EXPECTED_KINDS.has(error.kind)) return "failed";
  if (hasCorruptResponses && TikvError.is(error) && error.kind === "protocol") return "failed";
  throw error;
}

const EXPECTED_KINDS: ReadonlySet<string> = new Set([
  "timeout",
  "connection",
  "region-unavailable",
  "server-busy",
  "overloaded",
]);

function textOf(value: Uint8Array | undefined): string | undefined {
  return value === undefined ? undefined : utf8Decode(value);
}
