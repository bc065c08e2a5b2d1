// SPDX-License-Identifier: Apache-2.0
// A fixture that leaves transactions unfinished at any step of 2PC, for testing reads and lock resolution.

import { type KeyError, Op } from "../../gen/kvrpcpb_pb.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { assemble, type ClientLayers } from "../../src/client/layers.ts";
import type { ClientOptions } from "../../src/config/client_options.ts";
import type { ClientEvent } from "../../src/observe/events.ts";
import { sendToKey } from "../../src/plan/dispatch.ts";
import type { InterceptedCall } from "../../src/observe/interceptor.ts";
import { Playground, type PlaygroundOptions } from "../../src/playground/mod.ts";
import { COMMANDS } from "../../src/rpc/commands/table.ts";
import type { Transport } from "../../src/rpc/transport.ts";
import { resolveSettings } from "../../src/config/settings.ts";
import { ManualClock } from "../../src/testing/mod.ts";
import type { LockResolver } from "../../src/txn/locks/lock_resolver.ts";
import { openSnapshot, type Snapshot } from "../../src/txn/snapshot/snapshot.ts";
import type { SnapshotOptions } from "../../src/txn/snapshot/snapshot_options.ts";
import type { SnapshotDependencies } from "../../src/txn/snapshot/snapshot_context.ts";
import type { TxnSession } from "../../src/txn/session.ts";
import { lockedKeys } from "./txn_fixture.ts";
import type { Timestamp } from "../../src/types.ts";

/** Describes the locks of an unfinished transaction. */
export interface PendingTxn {
  readonly startTs: bigint;
  readonly primary?: string;
  /** Default: 3000. */
  readonly ttlMs?: bigint;
  readonly txnSize?: bigint | undefined;
  /** Enables async commit. */
  readonly secondaries?: readonly string[] | undefined;
  readonly minCommitTs?: bigint;
}

export class SnapshotFixture implements AsyncDisposable {
  readonly cluster: Playground;
  readonly clock: ManualClock;
  readonly parts: ClientLayers;
  readonly dependencies: SnapshotDependencies;
  /** Every request attempt, in order. */
  readonly calls: InterceptedCall[];
  readonly events: ClientEvent[];
  readonly ownsCluster: boolean;

  private constructor(
    { cluster, clock, parts, calls, events, ownsCluster }: Pick<
      SnapshotFixture,
      "cluster" | "clock" | "parts" | "calls" | "events" | "ownsCluster"
    >,
  ) {
    this.cluster = cluster;
    this.clock = clock;
    this.parts = parts;
    this.calls = calls;
    this.events = events;
    this.ownsCluster = ownsCluster;
    this.dependencies = parts.txn();
  }

  /** Starts a cluster and a client, or connects another client to an existing fixture's cluster. */
  static async start(
    options: PlaygroundOptions | SnapshotFixture = {},
    clientOptions: ClientOptions = {},
    tap: (transport: Transport) => Transport = (transport) => transport,
  ): Promise<SnapshotFixture> {
    const sharedFixture = options instanceof SnapshotFixture ? options : undefined;
    const clock = sharedFixture?.clock ?? new ManualClock();
    const cluster = sharedFixture?.cluster ??
      await Playground.start({ stores: 3, dataMode: "txn", clock, seed: 1, ...options as PlaygroundOptions });
    const { pd, transport, environment } = cluster.connectOptions();
    const calls: InterceptedCall[] = [];
    const events: ClientEvent[] = [];
    const settings = resolveSettings({
      environment,
      observe: (event) => events.push(event),
      interceptors: [(call, next) => {
        calls.push(call);
        return next(call);
      }],
      ...clientOptions,
    });
    const connectPromise = assemble(
      { endpoints: pd, settings, transport: tap(transport) },
      Deadline.after(clock, 10_000),
    );
    const parts = await clock.run(connectPromise);
    return new SnapshotFixture({
      cluster,
      clock,
      calls,
      events,
      parts,
      ownsCluster: sharedFixture === undefined,
    });
  }

  get session(): TxnSession {
    return this.parts.txn().session;
  }

  get locks(): LockResolver {
    return this.parts.txn().locks;
  }

  /** Advances the clock until the promise settles. */
  run<T>(promise: Promise<T>): Promise<T> {
    return this.clock.run(promise);
  }

  operation(timeoutMs = 20_000): Operation {
    const { environment, observe: observer } = this.session.settings;
    return new Operation("test", { deadline: Deadline.after(this.clock, timeoutMs), environment, observer });
  }

  ts(): Promise<Timestamp> {
    return this.run(this.parts.pd().timestamp());
  }

  snapshot(options: SnapshotOptions = {}): Promise<Snapshot> {
    return this.run(openSnapshot(this.dependencies, options, {
      defaults: {},
      timestamp: (operation) => this.session.oracle.timestamp(operation),
    }));
  }

  /** Prewrites each key with the value `<key>!`. */
  async prewrite(keys: readonly string[], txn: PendingTxn): Promise<KeyError[]> {
    const { primary = keys[0] ?? "", ttlMs = 3_000n, txnSize, secondaries, minCommitTs } = txn;
    const errors: KeyError[] = [];
    for (const key of keys) {
      const isPrimary = key === primary;
      const request = this.session.routing.sender.request(COMMANDS.KvPrewrite, {
        mutations: [{ op: Op.Put, key: utf8Encode(key), value: utf8Encode(`${key}!`) }],
        primaryLock: utf8Encode(primary),
        startVersion: txn.startTs,
        lockTtl: ttlMs,
        txnSize: txnSize ?? BigInt(keys.length),
        useAsyncCommit: secondaries !== undefined,
        secondaries: isPrimary ? secondaries?.map(utf8Encode) : undefined,
        minCommitTs: minCommitTs ?? txn.startTs + 1n,
      });
      errors.push(...(await this.#send(key, request)).errors);
    }
    return errors;
  }

  async commit(keys: readonly string[], startTs: bigint, commitTs?: bigint): Promise<bigint> {
    const resolvedCommitTs = commitTs ?? await this.ts();
    for (const key of keys) {
      const request = this.session.routing.sender.request(COMMANDS.KvCommit, {
        startVersion: startTs,
        keys: [utf8Encode(key)],
        commitVersion: resolvedCommitTs,
      });
      const { error } = await this.#send(key, request);
      if (error !== undefined) throw new Error(`the commit of ${key} failed`);
    }
    return resolvedCommitTs;
  }

  async rollBack(keys: readonly string[], startTs: bigint): Promise<void> {
    for (const key of keys) {
      const body = { startVersion: startTs, keys: [utf8Encode(key)] };
      const request = this.session.routing.sender.request(COMMANDS.KvBatchRollback, body);
      const { error } = await this.#send(key, request);
      if (error !== undefined) throw new Error(`the rollback of ${key} failed`);
    }
  }

  /** Prewrites and commits keys, and returns the commitTs. */
  async put(...keys: readonly string[]): Promise<bigint> {
    const startTs = await this.ts();
    const [error] = await this.prewrite(keys, { startTs });
    if (error !== undefined) throw new Error("the prewrite failed");
    return await this.commit(keys, startTs);
  }

  async lockPessimistically(
    keys: readonly string[],
    txn: PendingTxn & { readonly forUpdateTs?: bigint },
  ): Promise<void> {
    const { primary = keys[0] ?? "", ttlMs = 3_000n, startTs, forUpdateTs = startTs } = txn;
    for (const key of keys) {
      const request = this.session.routing.sender.request(COMMANDS.KvPessimisticLock, {
        mutations: [{ op: Op.PessimisticLock, key: utf8Encode(key) }],
        primaryLock: utf8Encode(primary),
        startVersion: startTs,
        lockTtl: ttlMs,
        forUpdateTs,
        waitTimeout: -1n,
      });
      const { errors } = await this.#send(key, request);
      if (errors.length > 0) throw new Error(`cannot lock ${key}`);
    }
  }

  /** Returns the locked keys in key order. */
  async lockedKeys(): Promise<string[]> {
    // Use a current timestamp: ScanLock advances the store's max_ts, which bounds the commitTs of 1PC and
    // async commit.
    return await lockedKeys(this, this.parts, await this.ts());
  }

  /** Returns the request count per method since the last call. */
  takeCalls(): Record<string, number> {
    const counts: Record<string, number> = {};
    for (const { method } of this.calls.splice(0)) counts[method] = (counts[method] ?? 0) + 1;
    return counts;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.run(this.parts.close());
    if (this.ownsCluster) await this.cluster.close();
  }

  #send<O>(key: string, request: Parameters<typeof sendToKey<unknown, O>>[2]["request"]): Promise<O> {
    const { routing } = this.session;
    return this.run(sendToKey(routing, utf8Encode(key), { request, operation: this.operation() }));
  }
}
