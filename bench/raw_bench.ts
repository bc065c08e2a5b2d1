// SPDX-License-Identifier: Apache-2.0
// The load generator of this client, equivalent to `bench/go`. Reads a phase per line of stdin ("get 256 1":
// operation, callers, seconds) and prints a result for each. `--against` expects this file at this path in
// other checkouts. `--client` selects:
//
//   public        the full client, from `connect()`
//   connect-node  the same over the HTTP/2 sessions of `@connectrpc/connect-node`
//   bare          a batch stream directly on the transport: the lower bound
//   contract      only the work that the API of `scan` or `snapshotBatchGet` requires

import process from "node:process";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { connect, type ConnectOptions } from "../mod.ts";
import { connectWith } from "../src/client/connect_with.ts";
import { assemble } from "../src/client/layers.ts";
import { resolveSettings } from "../src/config/settings.ts";
import { SCAN_RAW_ENTRIES } from "../src/rpc/commands/entry_scans.ts";
import { COMMANDS } from "../src/rpc/commands/table.ts";
import { BareStream } from "./workloads/bare_stream.ts";
import { flatBatchGet, flatScan } from "./workloads/flat_reads.ts";
import {
  BATCH_GET_KEYS,
  benchKeys,
  type Call,
  KEY_COUNT,
  measure,
  mixOf,
  type Phase,
  SCAN_ROWS,
  VALUE,
} from "./harness/load.ts";
import { isTxnLoad, txnLoad } from "./workloads/txn_load.ts";

/** A client under load. */
interface Subject {
  call(operation: string): Call | Promise<Call>;
  close(): Promise<void>;
}

const keys = benchKeys();

function key(iteration: number): Uint8Array {
  return keys[iteration % KEY_COUNT] ?? VALUE;
}

function batchKeys(iteration: number): Uint8Array[] {
  const from = iteration * BATCH_GET_KEYS % (KEY_COUNT - BATCH_GET_KEYS);
  return keys.slice(from, from + BATCH_GET_KEYS);
}

async function publicClient(pd: string, transport: ConnectOptions["transport"]): Promise<Subject> {
  const client = await connect(pd, { dataMode: "mixed", transport });
  const { raw } = client;
  const calls: Readonly<Record<string, Call>> = {
    get: (iteration) => raw.get(key(iteration)),
    put: (iteration) => raw.put(key(iteration), VALUE),
    batchGet: (iteration) => raw.batchGet(batchKeys(iteration)),
    scan: (iteration) => raw.scan({ start: key(iteration) }, { limit: SCAN_ROWS }).toArray(),
    firstGet: async (iteration) => {
      const fresh = await connect(pd, { transport });
      await fresh.raw.get(key(iteration)).finally(() => fresh.close());
    },
  };
  return {
    async call(operation): Promise<Call> {
      if (!isTxnLoad(operation)) {
        return calls[operation] ?? mixOf(calls, operation) ?? unknownOperation(operation);
      }
      return txnLoad(client, operation, { keys, ts: await client.pd.timestamp() });
    },
    close: () => client.close(),
  };
}

async function bareStream(store: string): Promise<Subject> {
  const stream = await BareStream.open(store);
  const calls: Readonly<Record<string, Call>> = {
    get: (iteration) => stream.call(COMMANDS.RawGet, { key: key(iteration) }),
    put: (iteration) => stream.call(COMMANDS.RawPut, { key: key(iteration), value: VALUE }),
    scan: (iteration) => stream.call(SCAN_RAW_ENTRIES, { startKey: key(iteration), limit: SCAN_ROWS }),
    snapshotBatchGet: (iteration) =>
      stream.call(COMMANDS.KvBatchGet, { keys: batchKeys(iteration), version: 1n }),
  };
  return {
    call: (operation) => calls[operation] ?? unknownOperation(operation),
    close: () => stream.close(),
  };
}

async function contractFloor(pd: string): Promise<Subject> {
  const parts = await connectWith(pd, { dataMode: "mixed" }, { resolve: resolveSettings, assemble });
  const ts = await parts.pd().timestamp();
  const calls: Readonly<Record<string, Call>> = {
    scan: (iteration) => flatScan(parts.rawSession(), key(iteration), SCAN_ROWS),
    snapshotBatchGet: (iteration) => flatBatchGet(parts.txn(), ts, batchKeys(iteration)),
  };
  return {
    call: (operation) => calls[operation] ?? unknownOperation(operation),
    close: () => parts.close(),
  };
}

function unknownOperation(operation: string): never {
  throw new RangeError(`Cannot run the load: no operation "${operation}"`);
}

function parsePhase(line: string): Phase {
  const [operation = "get", callers = "256", seconds = "1", rate = "0"] = line.trim().split(/\s+/);
  return { operation, callers: Number(callers), seconds: Number(seconds), rate: Number(rate) };
}

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string", default: "127.0.0.1:2379" },
    client: { type: "string", default: "public" },
  },
});
const subject = options.client === "bare"
  ? await bareStream(options.pd)
  : options.client === "contract"
  ? await contractFloor(options.pd)
  : await publicClient(
    options.pd,
    options.client === "connect-node"
      ? (await import("../src/rpc/connect_node/mod.ts")).createConnectNodeTransport
      : undefined,
  );
try {
  for await (const line of createInterface({ input: process.stdin })) {
    const phase = parsePhase(line);
    const result = await measure(options.client, await subject.call(phase.operation), phase);
    console.log(JSON.stringify(result));
  }
} finally {
  await subject.close();
}
