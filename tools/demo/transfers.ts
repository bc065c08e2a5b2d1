// SPDX-License-Identifier: Apache-2.0
// The demo's bank workload: concurrent transfers during region splits, leader transfers and lost responses.
// The total balance must be the same in every snapshot.

import { codec, connect, UndeterminedError } from "../../mod.ts";
import type { Client, CommitPath, Reader } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { SeededRandom } from "../../src/testing/mod.ts";
import type { Report } from "./report.ts";

const ACCOUNTS = 200;
const START = 100n;
const WORKERS = 16;
const TRANSFERS = 40;
const CODECS = { key: codec.utf8, value: codec.uint64 };

/** The client and the cluster share one thread, so the default timeouts would fail the demo on a slow machine. */
export const TIMEOUTS = {
  timeoutMs: 1_800_000,
  attemptTimeoutMs: 600_000,
  connectTimeoutMs: 600_000,
  pdTimeoutMs: 600_000,
} as const;

interface Counts {
  readonly paths: Map<CommitPath, number>;
  retries: number;
  undetermined: number;
}

/** Runs the transfers and adds their statistics to the report. `check` fails the demo. */
export async function transfers(
  report: Report,
  check: (condition: boolean, what: string) => void,
): Promise<void> {
  const cluster = await Playground.start({ stores: 3, dataMode: "txn", splitKeys: [nameOf(ACCOUNTS / 2)] });
  const counts: Counts = { paths: new Map(), retries: 0, undetermined: 0 };
  const client = await connect(cluster, {
    ...TIMEOUTS,
    observe: (event) => {
      if (event.type === "retry" && event.operation === "transaction") counts.retries++;
    },
  });
  try {
    await client.transaction((txn) => {
      const accounts = txn.sub("account/", CODECS);
      for (let i = 0; i < ACCOUNTS; i++) accounts.put(nameOf(i), START);
    });
    const started = performance.now();
    let isDone = false;
    const auditing = audit(client, () => isDone, check);
    const working = Promise.all(
      Array.from({ length: WORKERS }, (_, seed) => work(client, cluster, { seed, counts })),
    ).finally(() => isDone = true);
    const [audits] = await Promise.all([auditing, working]);
    report.phase("transfers (transaction)", WORKERS * TRANSFERS, performance.now() - started);
    report.fact("audits while money moved", audits);
    report.fact("transfers retried after a conflict", counts.retries);
    report.fact("undetermined commits resolved", counts.undetermined);
    for (const [path, count] of [...counts.paths].sort()) report.fact(`commits by ${path}`, count);
  } finally {
    await client.close();
    await cluster.close();
  }
}

function nameOf(account: number): string {
  return String(account).padStart(3, "0");
}

/** Half of the workers use pessimistic transactions; the others are optimistic and retry on conflict. */
async function work(
  client: Client,
  cluster: Playground,
  { seed, counts }: { readonly seed: number; readonly counts: Counts },
): Promise<void> {
  const random = new SeededRandom(seed + 1);
  const isPessimistic = seed % 2 === 0;
  for (let done = 0; done < TRANSFERS;) {
    const from = nameOf(Math.floor(random.next() * ACCOUNTS));
    const to = nameOf(Math.floor(random.next() * ACCOUNTS));
    if (from === to) continue;
    const amount = BigInt(1 + Math.floor(random.next() * 30));
    if (done % 10 === seed % 10) await injectFault(cluster, from, seed);
    try {
      await client.transaction(async (txn) => {
        const accounts = txn.sub("account/", CODECS);
        const both = isPessimistic
          ? await accounts.batchGetForUpdate([from, to])
          : await accounts.batchGet([from, to]);
        const [a = 0n, b = 0n] = [both.get(from), both.get(to)];
        if (a < amount) return;
        accounts.put(from, a - amount);
        accounts.put(to, b + amount);
      }, {
        mode: isPessimistic ? "pessimistic" : "optimistic",
        maxAttempts: 1_000,
        onCommit: ({ path, commitTs }) => {
          if (commitTs !== undefined && path !== undefined) {
            counts.paths.set(path, (counts.paths.get(path) ?? 0) + 1);
          }
        },
      });
    } catch (error) {
      if (!(error instanceof UndeterminedError)) throw error;
      // The commit may have succeeded, so check the primary key's status instead of retrying.
      await error.resolve();
      counts.undetermined++;
    }
    done++;
  }
}

async function injectFault(cluster: Playground, account: string, seed: number): Promise<void> {
  const key = `account/${account}`;
  if (seed % 3 === 0) await cluster.split(key);
  else if (seed % 3 === 1) await cluster.transferLeader(key);
  else cluster.faults.add({ method: "KvPrewrite", times: 1 }, fault.resetConnection({ isExecuted: true }));
}

/** Verifies the total balance in successive snapshots until the transfers finish. */
async function audit(
  client: Client,
  isFinished: () => boolean,
  check: (condition: boolean, what: string) => void,
): Promise<number> {
  let audits = 0;
  for (; audits === 0 || !isFinished(); audits++) {
    const total = await sumOf(await client.snapshot());
    check(total === BigInt(ACCOUNTS) * START, `all accounts have ${total}, want ${BigInt(ACCOUNTS) * START}`);
  }
  return audits;
}

async function sumOf(reader: Reader): Promise<bigint> {
  let sum = 0n;
  for await (const { value } of reader.sub("account/", CODECS).scan({ prefix: "" })) sum += value;
  return sum;
}
