// SPDX-License-Identifier: Apache-2.0
// The `gcSchedule` option, in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type ConnectOptions, physicalMsOf } from "../../../mod.ts";
import { fault, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";

const MINUTE = 60_000;
const GC_SCHEDULE = { keepMs: 60 * MINUTE };

interface Fixture {
  readonly cluster: Playground;
  readonly clock: ManualClock;
  readonly warnings: readonly string[];
  open(options?: ConnectOptions): Promise<Client>;
  advanceMinutes(minutes: number): Promise<void>;
}

async function withFixture(
  options: PlaygroundOptions,
  work: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  const clock = new ManualClock(Date.UTC(2026, 0, 1));
  const environment = { clock, random: new SeededRandom(1) };
  const cluster = await clock.run(Playground.start({ stores: 1, dataMode: "txn", environment, ...options }));
  const clients: Client[] = [];
  const warnings: string[] = [];
  const open = async (options: ConnectOptions = {}): Promise<Client> => {
    const client = await connect(cluster, {
      ...options,
      observe: (event) => void (event.type === "warning" && warnings.push(event.message)),
    });
    clients.push(client);
    return client;
  };
  const advanceMinutes = (minutes: number): Promise<void> =>
    new Promise((resolve) => void clock.timer(minutes * MINUTE, resolve));
  try {
    await clock.run(work({ cluster, clock, warnings, open, advanceMinutes }), 120 * MINUTE);
  } finally {
    await clock.run(Promise.all(clients.map((client) => client.close())));
    await clock.run(cluster.close());
  }
}

async function ageInMinutes({ pd }: Client): Promise<number> {
  return (physicalMsOf(await pd.timestamp()) - physicalMsOf((await pd.safePoints.state()).gcSafePoint)) /
    MINUTE;
}

test("eight clients together run GC about once per interval, and GC continues when only one remains", () =>
  withFixture({}, async ({ cluster, warnings, open, advanceMinutes }) => {
    const reader = await open();
    const clients = await Promise.all(Array.from({ length: 8 }, () => open({ gcSchedule: GC_SCHEDULE })));
    const assertSafePointIsRecent = async (): Promise<void> => {
      const age = await ageInMinutes(reader);
      assert.ok(age >= 60 && age <= 73, `${age}`);
    };
    await advanceMinutes(35);
    await assertSafePointIsRecent();
    assert.equal(cluster.calls.get("AdvanceTxnSafePoint"), 4);
    for (const client of clients.slice(1)) await client.close();
    await advanceMinutes(25);
    await assertSafePointIsRecent();
    assert.deepEqual(warnings, []);
  }));

test("short-lived jobs that exit in the middle of GC do not starve another client's scheduled GC", () =>
  withFixture({}, async ({ open, advanceMinutes }) => {
    const gc = { ...GC_SCHEDULE, everyMs: 3 * MINUTE };
    const reader = await open();
    for (let round = 0; round < 7; round++) {
      // Simulates a job that exits right after it advances the txn safe point.
      const stop = new AbortController();
      await assert.rejects(reader.gc(GC_SCHEDULE, { signal: stop.signal, onProgress: () => stop.abort() }));
      if (round === 0) await open({ gcSchedule: gc });
      await advanceMinutes(2);
    }
    assert.ok(await ageInMinutes(reader) < 75);
  }));

for (const version of ["8.5", "latest"] as const) {
  test(`a blocked or failed scheduled GC run emits a warning and is retried (${version})`, () =>
    withFixture({ version }, async ({ cluster, warnings, open, advanceMinutes }) => {
      cluster.faults.add(
        { method: version === "8.5" ? "UpdateGCSafePoint" : "AdvanceGCSafePoint", times: 1 },
        fault.grpcStatus(GRPC.PERMISSION_DENIED),
      );
      const client = await open({ gcSchedule: { keepMs: MINUTE, everyMs: 3 * MINUTE } });
      const history = await client.acquireGcBarrier({ name: "export" });
      await advanceMinutes(12);
      assert.equal((await client.pd.safePoints.state()).gcSafePoint, history.ts);
      const [failure, ...blockedWarnings] = warnings;
      assert.equal(failure, "Scheduled GC failed; it is retried at the next interval");
      assert.ok(blockedWarnings.length > 0);
      for (const warning of blockedWarnings) {
        assert.match(warning, /^Scheduled GC is blocked at 2026-01-01T00:00.*export/);
      }
      await history.release();
      await advanceMinutes(6);
      assert.equal(warnings.length, 1 + blockedWarnings.length);
      assert.ok(await ageInMinutes(client) < 7);
    }));
}

test("a scheduled run warns once if PD's clock is ahead", () =>
  withFixture({}, async ({ cluster, warnings, open, advanceMinutes }) => {
    cluster.jumpTso(120 * MINUTE);
    await open({ gcSchedule: GC_SCHEDULE });
    await advanceMinutes(5);
    assert.deepEqual(warnings, ["GC is limited by the local clock, which is 7200 s behind PD's"]);
  }));

test("scheduled GC is skipped if TiDB manages the safe point", async () => {
  const version = "/tidb/ddl/global_schema_version";
  const cases = [
    { keyspace: "DEFAULT", tidbOf: undefined, collects: false },
    { keyspace: "DEFAULT", tidbOf: "other", collects: false },
    { keyspace: "own", tidbOf: "own", collects: false },
    { keyspace: "own", tidbOf: "other", collects: true },
    { keyspace: "own", tidbOf: undefined, collects: true },
  ];
  for (const { keyspace, tidbOf, collects } of cases) {
    await withFixture({ apiVersion: 2 }, async ({ cluster, warnings, open, advanceMinutes }) => {
      for (const name of ["own", "other"]) {
        cluster.createKeyspace(name, { config: { gc_management_type: "keyspace_level" } });
      }
      const { pd } = await open({ keyspace });
      const namespace = tidbOf === undefined
        ? ""
        : `/keyspaces/tidb/${(await pd.keyspaces.getEnabled(tidbOf)).id}`;
      await pd.storage.put(namespace + version, "7");
      await open({ keyspace, gcSchedule: { ...GC_SCHEDULE, everyMs: MINUTE } });
      await advanceMinutes(4);
      assert.deepEqual(
        [(await pd.safePoints.state()).txnSafePoint > 0n, warnings],
        [collects, collects ? [] : ["Scheduled GC is skipped: TiDB uses this cluster and runs its own GC"]],
      );
    });
  }
});

test("close() does not wait for a scheduled run", () =>
  withFixture({}, async ({ cluster, clock, warnings, open, advanceMinutes }) => {
    const client = await open({ gcSchedule: GC_SCHEDULE });
    await advanceMinutes(1.1);
    assert.equal(cluster.calls.get("AdvanceTxnSafePoint"), 1);
    const start = clock.now();
    await client.with({}).close();
    assert.equal(clock.now(), start);
    await advanceMinutes(30);
    assert.deepEqual([cluster.calls.get("AdvanceGCSafePoint"), warnings], [0, []]);
  }));

test("gcSchedule requires keepMs, a positive interval and transactional mode", () =>
  withFixture({}, async ({ open }) => {
    await assert.rejects(open({ gcSchedule: {} as never }), /"gcSchedule.keepMs"/);
    await assert.rejects(open({ gcSchedule: true as never }), TypeError);
    await assert.rejects(open({ gcSchedule: { ...GC_SCHEDULE, everyMs: 0 } }), RangeError);
    await assert.rejects(
      open({ gcSchedule: GC_SCHEDULE, dataMode: "raw" }),
      /"gcSchedule" with "dataMode" "raw"/,
    );
  }));
