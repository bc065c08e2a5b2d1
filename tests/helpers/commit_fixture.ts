// SPDX-License-Identifier: Apache-2.0
// A fixture for commit tests that records store requests as sent on the wire, including their contexts.

import { fromBinary } from "@bufbuild/protobuf";
import type {
  BatchRollbackRequest,
  BroadcastTxnStatusRequest,
  CheckSecondaryLocksRequest,
  CheckTxnStatusRequest,
  CommitRequest,
  Context,
  FlushRequest,
  PessimisticLockRequest,
  PessimisticRollbackRequest,
  PrewriteRequest,
  ResolveLockRequest,
  ScanRequest,
  TxnHeartBeatRequest,
} from "../../gen/kvrpcpb_pb.ts";
import { BatchCommandsRequestSchema, Tikv } from "../../gen/tikvpb_pb.ts";
import { decodeBytes } from "../../src/bytes/memcomparable.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import type { ClientOptions } from "../../src/config/client_options.ts";
import type { FaultEffect, FaultMatch, FaultRule, PlaygroundOptions } from "../../src/playground/mod.ts";
import type { Transport } from "../../src/rpc/transport.ts";
import { Transactions } from "../../src/txn/transactions.ts";
import type { BeginOptions } from "../../src/txn/transaction/options.ts";
import type { CommitLimits } from "../../src/txn/commit/limits.ts";
import type { Transaction } from "../../src/txn/transaction/api.ts";
import type { Oracle } from "../../src/txn/session.ts";
import type { CallOptions, Timestamp } from "../../src/types.ts";
import { SnapshotFixture } from "./snapshot_fixture.ts";

interface Bodies {
  readonly Prewrite: PrewriteRequest;
  readonly Commit: CommitRequest;
  readonly BatchRollback: BatchRollbackRequest;
  readonly PessimisticLock: PessimisticLockRequest;
  readonly PessimisticRollback: PessimisticRollbackRequest;
  readonly CheckTxnStatus: CheckTxnStatusRequest;
  readonly CheckSecondaryLocks: CheckSecondaryLocksRequest;
  readonly TxnHeartBeat: TxnHeartBeatRequest;
  readonly Flush: FlushRequest;
  readonly ResolveLock: ResolveLockRequest;
  readonly Scan: ScanRequest;
  readonly BroadcastTxnStatus: BroadcastTxnStatusRequest;
}

export interface SentCommand<N extends keyof Bodies = keyof Bodies> {
  readonly name: N;
  readonly body: Bodies[N];
  /** Send time on the manual clock. */
  readonly at: number;
}

export interface CommitFixtureOptions {
  readonly cluster?: PlaygroundOptions;
  readonly client?: ClientOptions;
  /** Default transaction options. */
  readonly defaults?: CallOptions;
  readonly limits?: Partial<CommitLimits>;
  /** Connects to this fixture's cluster instead of starting one. */
  readonly sharesClusterWith?: CommitFixture;
}

export class CommitFixture implements AsyncDisposable {
  readonly base: SnapshotFixture;
  readonly txns: Transactions;
  readonly #sent: SentCommand[];
  /** Rewrites the timestamps that transactions receive. */
  mapTimestamp: (ts: Timestamp) => Timestamp = (ts) => ts;
  #timestamps = 0;

  private constructor(
    base: SnapshotFixture,
    sent: SentCommand[],
    { limits, defaults = {} }: CommitFixtureOptions,
  ) {
    this.base = base;
    this.#sent = sent;
    const { oracle } = base.session;
    const countingOracle: Oracle = {
      timestamp: async (operation) => {
        this.#timestamps++;
        return this.mapTimestamp(await oracle.timestamp(operation));
      },
      get latest() {
        return oracle.latest;
      },
    };
    const session = { ...base.session, limits, oracle: countingOracle };
    this.txns = new Transactions({ ...base.dependencies, session }, defaults);
  }

  /** By default the cluster has two regions, split at "m". */
  static async start(options: CommitFixtureOptions = {}): Promise<CommitFixture> {
    const sent: SentCommand[] = [];
    let now = (): number => 0;
    const base = await SnapshotFixture.start(
      options.sharesClusterWith?.base ?? { splitKeys: ["m"], ...options.cluster },
      { timeoutMs: 60_000, ...options.client },
      (transport) => recordingTransport(transport, (name, body) => sent.push({ name, body, at: now() })),
    );
    now = () => base.clock.now();
    return new CommitFixture(base, sent, options);
  }

  get clock(): SnapshotFixture["clock"] {
    return this.base.clock;
  }

  get cluster(): SnapshotFixture["cluster"] {
    return this.base.cluster;
  }

  /** Advances the clock until the promise settles. */
  run<T>(promise: Promise<T>): Promise<T> {
    return this.clock.run(promise);
  }

  begin(options: BeginOptions = {}): Promise<Transaction> {
    return this.run(this.txns.begin(options));
  }

  /** Begins a transaction, puts each key with itself as the value, and clears the recorded requests. */
  async beginWithWrites(keys: readonly string[], options: BeginOptions = {}): Promise<Transaction> {
    const txn = await this.begin(options);
    for (const key of keys) txn.put(key, key);
    // Warm the region cache and connections, so that only the transaction's requests are recorded.
    for (const key of keys) await this.run(txn.get(`${key}?`));
    this.clearSent();
    return txn;
  }

  /** Injects a fault. A method name matches one call. */
  fault(match: FaultMatch | string, effect: FaultEffect): FaultRule {
    return this.cluster.faults.add(typeof match === "string" ? { method: match, times: 1 } : match, effect);
  }

  sent<N extends keyof Bodies>(name: N): SentCommand<N>[] {
    return this.#sent.filter((command): command is SentCommand<N> => command.name === name);
  }

  bodies<N extends keyof Bodies>(name: N): Bodies[N][] {
    return this.sent(name).map(({ body }) => body);
  }

  contexts<N extends keyof Bodies>(name: N): Context[] {
    return this.bodies(name).map(({ context }) => context as Context);
  }

  /** The number of timestamps that transactions have requested. */
  timestamps(): number {
    return this.#timestamps;
  }

  regionStarts(): string[] {
    return this.cluster.regions().map(({ start }) =>
      start.length === 0 ? "" : utf8Decode(decodeBytes(start))
    );
  }

  /** The names of all recorded requests, in order. */
  order(): string[] {
    return this.#sent.map(({ name }) => name);
  }

  clearSent(): void {
    this.#sent.length = 0;
  }

  /** Runs pending tasks, including background ones, and advances the clock by `ms`. */
  async settle(ms = 0): Promise<void> {
    await this.clock.advance(ms);
  }

  /** Reads keys from a new snapshot, resolving any locks. */
  async read(...keys: readonly string[]): Promise<(string | undefined)[]> {
    const snapshot = await this.base.snapshot();
    const values: (string | undefined)[] = [];
    for (const key of keys) {
      const value = await this.run(snapshot.get(key));
      values.push(value === undefined ? undefined : utf8Decode(value));
    }
    return values;
  }

  /** Returns the locked keys without resolving or waiting for them. */
  locked(): Promise<string[]> {
    return this.base.lockedKeys();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.base[Symbol.asyncDispose]();
  }
}

export function textOf(keys: readonly Uint8Array[]): string[] {
  return keys.map((key) => utf8Decode(key));
}

/** Returns the promise's rejection reason. */
export async function failureOf(promise: Promise<unknown>): Promise<unknown> {
  try {
    await promise;
  } catch (error) {
    return error;
  }
  throw new Error("expected a rejection");
}

const RECORDED: ReadonlySet<string> = new Set<keyof Bodies>([
  "Prewrite",
  "Commit",
  "BatchRollback",
  "PessimisticLock",
  "PessimisticRollback",
  "CheckTxnStatus",
  "CheckSecondaryLocks",
  "TxnHeartBeat",
  "Flush",
  "ResolveLock",
  "Scan",
  "BroadcastTxnStatus",
]);

function recordingTransport(
  transport: Transport,
  onSent: (name: keyof Bodies, body: never) => void,
): Transport {
  return {
    // Requests too large for BatchCommands are sent as unary calls.
    unary(endpoint, path, message, options): ReturnType<Transport["unary"]> {
      const method = Tikv.methods.find(({ name }) => path.endsWith(`/${name}`));
      const name = method?.name.replace(/^K[vV]/, "") ?? "";
      if (method !== undefined && RECORDED.has(name)) {
        onSent(name as keyof Bodies, fromBinary(method.input, message) as never);
      }
      return transport.unary(endpoint, path, message, options);
    },
    connect: (...args) => transport.connect(...args),
    closeAddress: (...args) => transport.closeAddress(...args),
    close: () => transport.close(),
    stream(endpoint, path, handlers, options): ReturnType<Transport["stream"]> {
      const stream = transport.stream(endpoint, path, handlers, options);
      if (!path.endsWith("/BatchCommands")) return stream;
      return {
        send(message): boolean {
          for (const { cmd } of fromBinary(BatchCommandsRequestSchema, message).requests) {
            const name = cmd.case;
            if (name !== undefined && RECORDED.has(name)) onSent(name as keyof Bodies, cmd.value as never);
          }
          return stream.send(message);
        },
        end: () => stream.end(),
        cancel: (cause) => stream.cancel(cause),
      };
    },
  };
}
