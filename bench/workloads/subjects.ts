// SPDX-License-Identifier: Apache-2.0
// The clients that the benchmarks put under load:
//
//   public        the full client, from `connect()`
//   connect-node  the same over the HTTP/2 sessions of `@connectrpc/connect-node`
//   bare          the same requests directly on the transport: the lower bound
//   contract      only the work that the API of `scan` or `snapshotBatchGet` requires

import { connect, type ConnectOptions } from "../../mod.ts";
import { connectWith } from "../../src/client/connect_with.ts";
import { assemble } from "../../src/client/layers.ts";
import { resolveSettings } from "../../src/config/settings.ts";
import { SCAN_RAW_ENTRIES } from "../../src/rpc/commands/entry_scans.ts";
import { COMMANDS } from "../../src/rpc/commands/table.ts";
import { createHttp2Transport } from "../../src/rpc/http2/transport.ts";
import { BATCH_GET_KEYS, benchKeys, type Call, KEY_COUNT, mixOf, SCAN_ROWS, VALUE } from "../harness/load.ts";
import { BareStream } from "./bare_stream.ts";
import { locateBareTarget } from "./bare_target.ts";
import { BareTso, bareTxnLoad } from "./bare_txn.ts";
import { flatBatchGet, flatScan } from "./flat_reads.ts";
import { isTxnLoad, txnLoad } from "./txn_load.ts";

/** A client under load. */
export interface Subject {
  call(operation: string): Call | Promise<Call>;
  close(): Promise<void>;
}

/** Connects the client of a `--client` option. */
export async function openSubject(kind: string, pd: string): Promise<Subject> {
  switch (kind) {
    case "bare":
      return await bareStream(pd);
    case "contract":
      return await contractFloor(pd);
    case "connect-node":
      return await publicClient(
        pd,
        (await import("../../src/rpc/connect_node/mod.ts")).createConnectNodeTransport,
      );
    default:
      return await publicClient(pd, undefined);
  }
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

async function bareStream(pd: string): Promise<Subject> {
  const target = await locateBareTarget(pd);
  const transport = createHttp2Transport();
  const stream = await BareStream.open(target, transport);
  let tso: BareTso | undefined;
  const calls: Readonly<Record<string, Call>> = {
    get: (iteration) => stream.call(COMMANDS.RawGet, { key: key(iteration) }),
    put: (iteration) => stream.call(COMMANDS.RawPut, { key: key(iteration), value: VALUE }),
    scan: (iteration) => stream.call(SCAN_RAW_ENTRIES, { startKey: key(iteration), limit: SCAN_ROWS }),
    snapshotBatchGet: (iteration) =>
      stream.call(COMMANDS.KvBatchGet, { keys: batchKeys(iteration), version: 1n }),
  };
  return {
    call: (operation) =>
      calls[operation] ??
        bareTxnLoad(operation, {
          stream,
          tso: tso ??= new BareTso(transport, { ...target, address: pd }),
          keys,
        }),
    close: () => {
      tso?.end();
      return stream.close();
    },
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
