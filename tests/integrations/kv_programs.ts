// SPDX-License-Identifier: Apache-2.0
// Seeded random values and programs for a `Deno.Kv`, including invalid calls.

import { compareBytes } from "../../src/bytes/compare.ts";
import { packKey } from "../../src/kv/key.ts";
import { SeededRandom } from "../../src/testing/mod.ts";

/** A random serializable value, with shared references and cycles. */
export function randomValue(random: SeededRandom, depth: number = 3, visited: object[] = []): unknown {
  const child = (): unknown => randomValue(random, depth - 1, visited);
  const children = (): unknown[] => Array.from({ length: random.int(4) }, child);
  const text = (): string => random.pick(["", "a", "7", "\xe9\0", "\u20ac", "\ud800"]).repeat(random.int(70));
  const buffer = (): ArrayBuffer => Uint8Array.from({ length: 24 }, () => random.int(100)).buffer;
  const leaves: (() => unknown)[] = [
    () => undefined,
    () => random.pick([null, true, false, -0, NaN, Infinity, 0.1]),
    () => random.pick([1, -1]) * 2 ** random.int(40) - random.int(2),
    () => BigInt(random.int(9) - 4) ** BigInt(random.int(99)),
    text,
    buffer,
    () => new Date(random.int(2 ** 40)),
    () => new RegExp("a/\u20ac", random.pick(["", "gi", "msy", "du", "v"])),
    () => Object(random.pick([true, 1.5, 2n, "s"])),
    () => Reflect.construct(random.pick(VIEWS), [buffer(), 8, random.int(3)]),
    () => [new Int8Array(new ArrayBuffer(4, { maxByteLength: 9 }), 1, 2)],
    () => visited.length === 0 ? null : random.pick(visited),
  ];
  const nodes: (() => unknown)[] = [
    children,
    () => Object.assign(children(), { [random.pick([6, "name"])]: child() }),
    () => new Set(children()),
    () => new Map(children().map((key) => [key, child()])),
    () =>
      Object.assign(new (random.pick([Error, TypeError, URIError]))(text(), { cause: child() }), {
        stack: "s",
      }),
    () => {
      const object: Record<string, unknown> = {};
      visited.push(object);
      for (const value of children()) object[random.pick(["a", "0", "4294967295", text()])] = value;
      return object;
    },
  ];
  const value = random.pick(depth > 0 && random.int(3) > 0 ? nodes : leaves)();
  if (typeof value === "object" && value !== null) visited.push(value);
  return value;
}

/** A complete description of a value. */
export function format(value: unknown): string {
  const options = { depth: 20, breakLength: Infinity, iterableLimit: 200, strAbbreviateSize: 200 };
  return Deno.inspect(value, options);
}

/**
 * Runs a program and returns everything it observed. With `isRemote`, it avoids what Deno's KV Connect client
 * itself does differently: queues, the order of concurrent calls, and the class of a server's error. Without it,
 * it avoids the inputs that only `openKv()` accepts, which `tests/compat/kv_inputs_test.ts` covers.
 */
export async function runProgram(
  kv: Deno.Kv,
  { seed, isRemote }: { seed: number; isRemote: boolean },
): Promise<string[]> {
  const random = new SeededRandom(seed);
  const log: string[] = [];
  const checks: Deno.AtomicCheck[] = [];
  const rarely = <T>(usual: T, ...edgeCases: unknown[]): T =>
    random.int(25) === 0 ? random.pick(edgeCases) as T : usual;
  const randomList = <T>(maxLength: number, make: () => T): T[] =>
    Array.from({ length: random.int(maxLength + 1) }, make);
  const key = (): Deno.KvKey =>
    rarely([random.pick(["p", "q"]), ...randomList(2, () => random.pick(PARTS))], [], [null], "p", [
      "x".repeat(2_047),
    ]);
  const value = (): unknown =>
    rarely(
      random.int(3) === 0 ? new Deno.KvU64(2n ** 64n - 2n) : randomValue(random, 2),
      Symbol(),
      new WeakMap(),
      new Uint8Array(65_537),
      "x".repeat(65_530 + random.int(2)),
    );
  // Deno keeps the mutations that precede a sum of the wrong type, so only the first mutation may be one.
  const mutate = (
    operation: Deno.AtomicOperation,
    targetKey: Deno.KvKey,
    index: number = 0,
  ): Deno.AtomicOperation =>
    random.pick<() => Deno.AtomicOperation>([
      () => operation.set(targetKey, value()),
      () =>
        operation.set(targetKey, value(), { expireIn: rarely(1e9, -1, isRemote ? 1.5 : -1.5, NaN, 1e18) }),
      () => operation.delete(targetKey),
      () => operation.set(targetKey, new Deno.KvU64(2n ** 64n - 1n)).sum(targetKey, 5n).min(targetKey, 9n),
      ...index > 0 ? [] : [
        () => operation[random.pick(["sum", "min", "max"] as const)](targetKey, rarely(3n, -1n, 1)),
        () =>
          operation.mutate(
            {
              type: rarely("sum", "add", isRemote ? "delete" : "sum"),
              key: targetKey,
              value: random.pick([1, 1n, NaN]),
            } as never,
          ),
      ],
      () =>
        operation.check({ key: targetKey, versionstamp: rarely(null, "", "A".repeat(20)) }).set(targetKey, 1),
      () => operation.check(...checks.slice(-2)),
      () =>
        isRemote ? operation : operation.enqueue(1, {
          delay: rarely(1, -1, 3e9),
          backoffSchedule: rarely(randomList(5, () => 1), Array(11).fill(1)),
        }),
    ])();
  const observe = async (call: () => unknown): Promise<unknown> => {
    let phase = "throws";
    try {
      const result = call();
      phase = "rejects";
      return await result;
    } catch (error) {
      return `${phase} ${isRemote ? "" : (error as Error).name}`;
    }
  };
  const steps: Record<string, () => unknown> = {
    set: () => kv.set(key(), value()),
    delete: () => kv.delete(key()),
    get: () =>
      kv.get(key(), { consistency: rarely("strong", "weak") }).then((entry) => (checks.push(entry), entry)),
    getMany: () =>
      kv.getMany(randomList(11, key), { consistency: random.pick(["strong", "eventual"] as const) }),
    atomic: () => randomList(4, key).reduce(mutate, kv.atomic()).commit(),
    fill: () =>
      randomList(8, key).reduce((operation, targetKey, i) => operation.set(targetKey, i), kv.atomic())
        .commit(),
    large: () => {
      const [count, keyBytes, valueBytes, excess] = random.pick(
        [[1_000, 1, 0, 1], [40, 2_046, 0, 400], [12, 1_000, 61_500, 2]] as const,
      );
      const operation = kv.atomic().check(
        ...Array(rarely(100, 101)).fill({ key: [0], versionstamp: "1".repeat(20) }),
      );
      for (let i = count + random.int(2) * (isRemote ? 1 : excess); i > 0; i--) {
        operation.set(["k".repeat(keyBytes)], new Uint8Array(valueBytes));
      }
      return operation.commit();
    },
    concurrent: async () => {
      const targetKey = key();
      const results: Promise<unknown>[] = [];
      for (let i = 0; i < 5; i++) {
        results.push(observe(() => mutate(kv.atomic(), targetKey).delete(["hot"]).commit()));
        if (isRemote) await results[i];
      }
      return await Promise.all([...results, observe(() => kv.get(targetKey))]);
    },
    watch: async () => {
      const reader = kv.watch([key(), ["w"], ...rarely([], Array(9).fill([1]))]).getReader();
      const states = [await reader.read(), await kv.set(["w"], 1), await reader.read()];
      await reader.cancel();
      return states;
    },
    list: async () => {
      const prefix = ["p"];
      const selector = rarely(
        random.pick<Deno.KvListSelector>([
          { prefix },
          { prefix: [] },
          { prefix, start: key() },
          { prefix, end: key() },
          { start: [...key(), 9], end: key() },
        ]),
        {},
        { start: prefix },
      );
      if (!isRemote && isLenient(selector)) return;
      const options = {
        reverse: random.int(2) === 0,
        ...random.pick([{}, { limit: 1 + random.int(5) }]),
        ...rarely(random.pick([{}, { batchSize: 3 }]), { batchSize: 1_001 }),
      };
      let cursor = rarely("", null, "!");
      for (let page = 0; page < 4 && (page === 0 || cursor !== ""); page++) {
        const list = kv.list(selector, { ...options, cursor });
        log.push(format([selector, options, await observe(() => list.cursor)]));
        for await (const _ of list) break;
        for await (const entry of list) log.push(format([entry, list.cursor]));
        log.push(format([await list.next(), cursor = list.cursor]));
      }
    },
  };
  for (let i = 0; i < 60; i++) {
    const [name, step] = random.pick(Object.entries(steps));
    log.push(`${name}: ${format(await observe(step))}`);
  }
  kv.close();
  for (const call of [() => kv.get([1]), () => kv.delete([1]), () => kv.watch([[1]]), () => kv.close()]) {
    log.push(`closed: ${format(await observe(call))}`);
  }
  // Versionstamps differ between backends, but their order must not.
  const versionstamps = [...new Set(log.join().match(VERSIONSTAMP))].sort();
  return log.map((line) =>
    line.replace(VERSIONSTAMP, (versionstamp) => `#${versionstamps.indexOf(versionstamp)}`)
  );
}

/** Whether a bound equals the prefix, or the bounds are reversed. */
function isLenient({ prefix, start, end }: Partial<Record<"prefix" | "start" | "end", Deno.KvKey>>): boolean {
  const order = (a: unknown, b: unknown): number => compareBytes(packKey(a as never), packKey(b as never));
  try {
    return prefix === undefined ? order(start, end) > 0 : order(prefix, start ?? end) === 0;
  } catch {
    // An invalid or missing key, which both sides treat alike.
    return false;
  }
}

const VERSIONSTAMP = /versionstamp: "\w{20}"/g;
const PARTS = ["a", "\ud800", -0, NaN, -(2n ** 70n), true, Uint8Array.of(0, 251, 255, 255)];
const VIEWS = [
  Uint8Array,
  Uint8ClampedArray,
  Int16Array,
  Uint32Array,
  Float16Array,
  Float64Array,
  BigInt64Array,
  DataView,
];
