// SPDX-License-Identifier: Apache-2.0
// The lower bound of a transaction: the requests of `txn_load.ts` directly on the transport. It has no write
// buffer, region cache, deadlines, retries, heartbeat or error handling.

import { Op, PessimisticLockWakeUpMode, PrewriteRequest_PessimisticAction } from "../../gen/kvrpcpb_pb.ts";
import { microtask, systemClock } from "../../src/async/time/clock.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { ProtoWriter } from "../../src/bytes/writer.ts";
import { decodeTsoResponse, encodeTsoRequest } from "../../src/pd/tso/stream.ts";
import { COMMANDS } from "../../src/rpc/commands/table.ts";
import type { Transport, WireStream } from "../../src/rpc/transport.ts";
import { timestampOf } from "../../src/types.ts";
import { type Call, VALUE } from "../harness/load.ts";
import type { BareStream } from "./bare_stream.ts";
import { keysOf, parseTxnLoad } from "./txn_load.ts";

/** Returns the call of a "1pc", "pessimistic" or "update" operation. */
export function bareTxnLoad(
  operation: string,
  { stream, tso, keys }: {
    readonly stream: BareStream;
    readonly tso: BareTso;
    readonly keys: readonly Uint8Array[];
  },
): Call {
  const { count, path } = parseTxnLoad(operation);
  if (!["1pc", "pessimistic", "update"].includes(path)) {
    throw new RangeError(`Cannot run the load: no operation "${operation}"`);
  }
  const isPessimistic = path === "pessimistic";
  return async (iteration) => {
    const written = keysOf(keys, iteration, count);
    const primaryLock = written[0] ?? VALUE;
    const startVersion = await tso.timestamp();
    const forUpdateTs = isPessimistic ? await tso.timestamp() : 0n;
    if (isPessimistic) {
      await stream.call(COMMANDS.KvPessimisticLock, {
        mutations: written.map((key) => ({ op: Op.PessimisticLock, key })),
        primaryLock,
        startVersion,
        lockTtl: 18_000n,
        forUpdateTs,
        isFirstLock: true,
        waitTimeout: 1_000n,
        checkExistence: true,
        minCommitTs: forUpdateTs + 1n,
        wakeUpMode: PessimisticLockWakeUpMode.WakeUpModeForceLock,
      });
    }
    if (path === "update") {
      for (const key of written) await stream.call(COMMANDS.KvGet, { key, version: startVersion });
    }
    const minCommitTs = await tso.timestamp() + 1n;
    return await stream.call(COMMANDS.KvPrewrite, {
      mutations: written.map((key) => ({ op: Op.Put, key, value: VALUE })),
      primaryLock,
      startVersion,
      lockTtl: 3_000n,
      pessimisticActions: isPessimistic
        ? written.map(() => PrewriteRequest_PessimisticAction.DO_PESSIMISTIC_CHECK)
        : undefined,
      txnSize: BigInt(count),
      forUpdateTs,
      minCommitTs,
      maxCommitTs: minCommitTs + SAFE_WINDOW,
      useAsyncCommit: true,
      tryOnePc: true,
      secondaries: written.slice(1),
    });
  };
}

/** One TSO stream to PD's leader. The callers of one microtask checkpoint share a request. */
export class BareTso {
  readonly #stream: WireStream;
  readonly #sent: Waiter[][] = [];
  readonly #clusterId: bigint;
  readonly #writer = new ProtoWriter();
  #queue: Waiter[] = [];

  constructor(
    transport: Transport,
    { address, clusterId }: { readonly address: string; readonly clusterId: bigint },
  ) {
    this.#clusterId = clusterId;
    this.#stream = transport.stream({ address, kind: "pd" }, "/pdpb.PD/Tso", {
      onMessage: (message) => this.#onMessage(message),
      onClose: (status) => {
        const error = new Error(`the stream ended: ${status.message}`);
        for (const { reject } of this.#sent.flat()) reject(error);
      },
    }, { deadline: Deadline.never(systemClock) });
  }

  timestamp(): Promise<bigint> {
    return new Promise((resolve, reject) => {
      if (this.#queue.push({ resolve, reject }) === 1) microtask(() => this.#flush());
    });
  }

  end(): void {
    this.#stream.end();
  }

  #flush(): void {
    this.#sent.push(this.#queue);
    this.#stream.send(
      encodeTsoRequest({ clusterId: this.#clusterId, callerId: "" }, this.#queue.length, this.#writer),
    );
    this.#queue = [];
  }

  #onMessage(message: Uint8Array): void {
    const { physicalMs, logical, count } = decodeTsoResponse(message);
    let ts = timestampOf(physicalMs, logical) - BigInt(count);
    for (const { resolve } of this.#sent.shift() ?? []) resolve(++ts);
  }
}

interface Waiter {
  readonly resolve: (ts: bigint) => void;
  readonly reject: (error: unknown) => void;
}

const SAFE_WINDOW = timestampOf(2_000);
