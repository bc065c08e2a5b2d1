// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import test from "node:test";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { logicalOf, physicalMsOf, type Timestamp } from "../../../src/types.ts";
import { pdSetup } from "../../helpers/scripted_pd.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

const TWO_MEMBERS = ["pd-1:2379", "pd-2:2379"];

function assertIncreasing(timestamps: readonly Timestamp[]): void {
  timestamps.forEach((timestamp, index) => {
    const previous = timestamps[index - 1];
    if (previous !== undefined) assert.ok(timestamp > previous, `${timestamp} after ${previous}`);
  });
}

test("[PD-031] concurrent callers share one TSO request", async () => {
  const { clock, cluster, pd } = await pdSetup();
  const timestamps = await clock.run(Promise.all(Array.from({ length: 100 }, () => pd.timestamp())));
  assert.deepEqual(cluster.tsoCounts, [100]);
  assertIncreasing(timestamps);
  await pd.close();
});

test("[PD-032] [ORA-001] the timestamp in a TSO response is the largest of its batch", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.onTso = () => ({ timestamp: { physical: 1_234_567n, logical: 10n } });
  const timestamps = await clock.run(Promise.all([pd.timestamp(), pd.timestamp(), pd.timestamp()]));
  assert.deepEqual(timestamps, [8n, 9n, 10n].map((logical) => (1_234_567n << 18n) + logical));
  assert.equal(physicalMsOf(timestamps[0]), 1_234_567);
  assert.equal(logicalOf(timestamps[0]), 8);
  await pd.close();
});

test("[PD-032] all timestamps of a batch keep the response's suffix bits", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.onTso = () => ({ timestamp: { physical: 5n, logical: 27n, suffixBits: 2 } });
  const timestamps = await clock.run(Promise.all([pd.timestamp(), pd.timestamp(), pd.timestamp()]));
  assert.deepEqual(timestamps.map(logicalOf), [19, 23, 27]);
  await pd.close();
});

test("[PD-031] callers that arrive while a request is in flight share the next one, up to 10,000", async () => {
  const { clock, network, cluster, pd } = await pdSetup();
  await clock.run(pd.timestamp());
  network.setLink("pd-1:2379", "silent");
  const first = pd.timestamp();
  await clock.advance(0);
  const laterRequests = Array.from({ length: 10_500 }, () => pd.timestamp());
  await clock.advance(10);
  network.setLink("pd-1:2379", "up");
  assertIncreasing(await clock.run(Promise.all([first, ...laterRequests])));
  assert.deepEqual(cluster.tsoCounts, [1, 1, 10_000, 500]);
  assert.equal(cluster.tsoStreams, 1);
  await pd.close();
});

test("[PD-033] tsoConcurrency limits the requests in flight on one stream", async () => {
  const rows = [
    [{ tsoConcurrency: 3 }, [1, 1, 1, 1, 2]],
    [{}, [1, 1, 4]],
    [{ tsoConcurrency: 3, tsoFollowerProxy: true }, [1, 1, 4]],
  ] as const;
  for (const [options, counts] of rows) {
    const { clock, network, cluster, pd } = await pdSetup({ pd: options });
    await clock.run(pd.timestamp());
    network.setLink("pd-1:2379", "silent");
    const pendingTimestamps: Promise<Timestamp>[] = [];
    for (let i = 0; i < 5; i++) {
      pendingTimestamps.push(pd.timestamp());
      await clock.advance(1);
    }
    network.setLink("pd-1:2379", "up");
    assertIncreasing(await clock.run(Promise.all(pendingTimestamps)));
    assert.deepEqual([cluster.tsoCounts, cluster.tsoStreams], [counts, 1]);
    await pd.close();
  }
  await assert.rejects(pdSetup({ pd: { tsoConcurrency: 11 } }), RangeError);
});

test("[PD-033] [PD-032] after an invalid response, later in-flight requests are resent on a new stream", async () => {
  const { clock, network, cluster, pd } = await pdSetup({ pd: { tsoConcurrency: 3 } });
  const before = await clock.run(pd.timestamp());
  network.setLink("pd-1:2379", "silent");
  let responses = 0;
  cluster.onTso = () => ++responses === 1 ? { count: 7 } : undefined;
  const pendingTimestamps = [];
  for (let i = 0; i < 3; i++) {
    pendingTimestamps.push(pd.timestamp());
    await clock.advance(1);
  }
  const [invalidRequest, ...laterRequests] = pendingTimestamps as [
    Promise<Timestamp>,
    ...Promise<Timestamp>[],
  ];
  const failure = rejectsKind(invalidRequest, "protocol");
  network.setLink("pd-1:2379", "up");
  assertIncreasing([before, ...await clock.run(Promise.all(laterRequests))]);
  await clock.run(failure);
  assert.equal(cluster.tsoStreams, 2);
  await pd.close();
});

test("[PD-003] tsoBatchWaitMs delays a request to batch more callers", async () => {
  const { clock, cluster, pd } = await pdSetup({ pd: { tsoBatchWaitMs: 5 } });
  const first = pd.timestamp();
  await clock.advance(4);
  const second = pd.timestamp();
  assertIncreasing(await clock.run(Promise.all([first, second])));
  assert.deepEqual(cluster.tsoCounts, [2]);
  await pd.close();
  await assert.rejects(pdSetup({ pd: { tsoBatchWaitMs: 11 } }), RangeError);
});

test("[PD-032] a TSO response with the wrong count fails only its batch, with a protocol error", async () => {
  const { clock, cluster, pd } = await pdSetup();
  let responses = 0;
  cluster.onTso = () =>
    ++responses === 1 ? { count: 1, timestamp: { physical: 5n, logical: 9n } } : undefined;
  const [a, b] = [pd.timestamp(), pd.timestamp()];
  a.catch(() => {});
  b.catch(() => {});
  await clock.advance(0);
  await rejectsKind(clock.run(a), "protocol");
  await rejectsKind(clock.run(b), "protocol");
  assert.ok(await clock.run(pd.timestamp()) > 0n);
  // After a count mismatch, later responses on the stream cannot be trusted.
  assert.equal(cluster.tsoStreams, 2);
  await pd.close();
});

test("[PD-032] out-of-range physical or logical parts are a protocol error", async () => {
  const { clock, cluster, pd } = await pdSetup();
  for (
    const timestamp of [{ physical: 1n, logical: 0x40000n }, { physical: 0n, logical: 5n }, {
      physical: 1n,
      logical: 0n,
    }]
  ) {
    cluster.onTso = () => ({ timestamp });
    const batch = Promise.all([pd.timestamp(), pd.timestamp()]);
    await rejectsKind(clock.run(batch), "protocol");
  }
  await pd.close();
});

test("[PD-039] a timestamp that regresses is never returned", async () => {
  const { clock, cluster, pd, events } = await pdSetup();
  const first = await clock.run(pd.timestamp());
  const physical = BigInt(physicalMsOf(first));
  let responses = 0;
  cluster.onTso = () =>
    ++responses <= 2 ? { timestamp: { physical: physical - 1n, logical: 9n } } : undefined;
  const second = await clock.run(pd.timestamp());
  assert.ok(second > first);
  assert.equal(responses, 3);
  assert.equal(events.filter(({ type }) => type === "warning").length, 2);
  // A batch that starts at the last returned timestamp is rejected too.
  responses = 0;
  cluster.onTso = (count) =>
    ++responses === 1
      ? { timestamp: { physical, logical: BigInt(logicalOf(second) + count - 1) } }
      : undefined;
  assertIncreasing([second, ...await clock.run(Promise.all([pd.timestamp(), pd.timestamp()]))]);
  assert.equal(responses, 2);
  cluster.onTso = () => ({ timestamp: { physical: 1n, logical: 9n } });
  const error = await rejectsKind(clock.run(pd.timestamp()), "protocol");
  assert.match(error.message, /backwards/);
  await pd.close();
});

test("[PD-035] [PD-030] a broken stream is reopened and its pending requests are resent", async () => {
  const terminations = [
    "cut",
    "end",
    { grpc: GRPC.UNKNOWN, text: "generate timestamp failed, requested pd is not leader of cluster" },
    { grpc: GRPC.UNAVAILABLE, text: "server not started" },
    { grpc: GRPC.UNKNOWN, text: "mismatch callee id" },
    { grpc: GRPC.UNKNOWN, text: "server not started" },
    { grpc: GRPC.UNKNOWN, text: "generate timestamp failed, maximum number of retries exceeded" },
    { errorType: "NOT_BOOTSTRAPPED" },
  ] as const;
  for (const end of terminations) {
    const { clock, network, cluster, pd } = await pdSetup();
    let responses = 0;
    cluster.onTso = () => {
      if (++responses > 2) return undefined;
      if (end !== "cut") return end;
      network.cut("pd-1:2379");
      return "silent";
    };
    assertIncreasing(await clock.run(Promise.all([pd.timestamp(), pd.timestamp()])));
    assert.deepEqual(cluster.tsoCounts, [2, 2, 2], JSON.stringify(end));
    await pd.close();
    assert.equal(clock.pendingTimers, 0);
  }
});

test("[PD-035] a cluster ID mismatch or a non-retryable status fails immediately", async () => {
  const rows = [
    [{ grpc: GRPC.FAILED_PRECONDITION, text: "mismatch cluster id" }, "cluster-mismatch"],
    [{ header: { clusterId: 8n }, timestamp: { physical: 1n, logical: 1n } }, "cluster-mismatch"],
    [{ grpc: GRPC.PERMISSION_DENIED }, "server"],
    [{ grpc: GRPC.UNIMPLEMENTED }, "unsupported"],
  ] as const;
  const { clock, cluster, pd } = await pdSetup();
  for (const [response, kind] of rows) {
    cluster.onTso = () => response;
    const before = clock.now();
    await rejectsKind(clock.run(pd.timestamp()), kind);
    assert.equal(clock.now(), before);
  }
  await pd.close();
});

test("pending requests are retried while the TSO service has no primary", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.onTso = () =>
    cluster.tsoCounts.length < 4 ? { grpc: GRPC.NOT_FOUND, text: "not found tso address" } : undefined;
  assertIncreasing(await clock.run(Promise.all([pd.timestamp(), pd.timestamp(), pd.timestamp()])));
  assert.deepEqual(cluster.tsoCounts, [3, 3, 3, 3]);
  await pd.close();
});

test("[PD-036] timestamps come from the new leader without backoff and keep increasing", async () => {
  const { clock, cluster, pd } = await pdSetup({ addresses: TWO_MEMBERS });
  const timestamps = [await clock.run(pd.timestamp())];
  cluster.leader = "pd-2:2379";
  const before = clock.now();
  timestamps.push(await clock.run(pd.timestamp()));
  assert.equal(clock.now(), before);
  cluster.leader = "pd-1:2379";
  // A membership refresh detects the leader change while no request is pending, and closes the stream to the
  // old leader.
  await clock.run(pd.members());
  timestamps.push(await clock.run(pd.timestamp()));
  assert.equal(cluster.tsoStreams, 3);
  assert.deepEqual(cluster.tsoCounts, [1, 1, 1, 1], "only the first change cost a request");
  assertIncreasing(timestamps);
  await pd.close();
});

test("[PD-034] a batch that times out closes the stream and is resent to the new leader", async () => {
  const { clock, network, cluster, pd } = await pdSetup({ addresses: TWO_MEMBERS });
  await clock.run(pd.timestamp());
  network.setLink("pd-1:2379", "silent");
  const pending = pd.timestamp();
  await clock.advance(1_000);
  cluster.leader = "pd-2:2379";
  const before = clock.now();
  await clock.run(pending);
  assert.equal(clock.now() - before, 2_000, "pdTimeoutMs after it was sent");
  await pd.close();
});

test("[PD-042] [ORA-002] one caller's timeout or abort does not affect the others in its batch", async () => {
  const { clock, network, cluster, pd } = await pdSetup({ pd: { pdTimeoutMs: 3_000 } });
  await clock.run(pd.timestamp());
  network.setLink("pd-1:2379", "silent");
  const controller = new AbortController();
  const reason = new Error("enough");
  const timeoutRejection = rejectsKind(pd.timestamp({ timeoutMs: 100 }), "timeout");
  const aborted = assert.rejects(pd.timestamp({ signal: controller.signal }), (error) => error === reason);
  const longTimeoutRequest = pd.timestamp({ timeoutMs: 10_000 });
  await clock.advance(50);
  controller.abort(reason);
  await aborted;
  await clock.advance(50);
  await timeoutRejection;
  network.setLink("pd-1:2379", "up");
  assert.ok(await clock.run(longTimeoutRequest) > 0n);
  assert.deepEqual(cluster.tsoCounts, [1, 3], "one request served all three");
  await assert.rejects(pd.timestamp({ signal: AbortSignal.abort(reason) }), (error) => error === reason);
  await pd.close();
  assert.equal(clock.pendingTimers, 0);
});

test("a TSO timeout error has the last connection error as its cause", async () => {
  const { clock, network, pd } = await pdSetup();
  network.isolate("pd-1:2379");
  const before = clock.now();
  const error = await rejectsKind(clock.run(pd.timestamp({ timeoutMs: 5_000 })), "timeout");
  assert.equal(clock.now() - before, 5_000);
  assert.match(String((error.cause as Error).message), /connection refused/);
  assert.equal(error.context.operation, "pd.timestamp");
  await pd.close();
});

test("a TSO stream stays open until idleCloseMs, and is reopened without an error if it breaks while idle", async () => {
  const { clock, network, cluster, pd } = await pdSetup({ pd: { idleCloseMs: 300_001 } });
  await clock.run(pd.timestamp());
  await clock.advance(300_000);
  await clock.run(pd.timestamp());
  assert.equal(cluster.tsoStreams, 1);
  network.cut("pd-1:2379");
  await clock.advance(1_000);
  const before = clock.now();
  await clock.run(pd.timestamp());
  assert.equal(clock.now(), before);
  assert.equal(cluster.tsoStreams, 2);
  await pd.close();
});

test("[PD-040] [ORA-011] [TXN-005] [ORA-002] minTimestamp() calls GetMinTS, and falls back to TSO if it returns zero or is unimplemented", async () => {
  const { clock, cluster, pd } = await pdSetup();
  cluster.on["GetMinTS"] = () => ({ timestamp: { physical: 9n, logical: 3n } });
  assert.equal(await clock.run(pd.minTimestamp()), (9n << 18n) + 3n);
  cluster.on["GetMinTS"] = () => ({ timestamp: { physical: 0n, logical: 0n } });
  assert.ok(await clock.run(pd.minTimestamp()) > 1n << 18n);
  cluster.on["GetMinTS"] = () => ({ grpc: GRPC.UNIMPLEMENTED, text: "unknown method GetMinTS" });
  const requests = cluster.callsOf("GetMinTS").length;
  await clock.run(pd.minTimestamp());
  await clock.run(pd.minTimestamp());
  assert.equal(cluster.callsOf("GetMinTS").length, requests + 1);
  await pd.close();
});

test("[PD-033] timestamps increase under random disconnects, leader changes and unresponsive members", async () => {
  for (let seed = 1; seed <= 60; seed++) {
    const random = new SeededRandom(seed);
    const tsoConcurrency = seed % 2 === 0 ? 1 : 4;
    const setup = await pdSetup({ addresses: TWO_MEMBERS, pd: { tsoConcurrency } });
    const { clock, network, cluster, pd } = setup;
    const timestamps: Timestamp[] = [];
    const terminations: Promise<void>[] = [];
    for (let step = 0; step < 40; step++) {
      const timeoutMs = 200 + random.int(8_000);
      // Recorded in completion order, because a retried call can get a larger timestamp than a later call.
      terminations.push(
        pd.timestamp({ timeoutMs }).then((timestamp) => void timestamps.push(timestamp), () => {}),
      );
      const action = random.int(8);
      if (action === 0) cluster.leader = random.pick(TWO_MEMBERS);
      if (action === 1) network.cut(random.pick(TWO_MEMBERS));
      if (action === 2) network.setLink(random.pick(TWO_MEMBERS), "silent");
      if (action === 3) network.setLink(random.pick(TWO_MEMBERS), "refusing");
      if (action >= 4) { for (const address of TWO_MEMBERS) network.setLink(address, "up"); }
      await clock.advance(random.int(400));
    }
    for (const address of TWO_MEMBERS) network.setLink(address, "up");
    await clock.run(Promise.all(terminations));
    try {
      assertIncreasing(timestamps);
      assert.ok(timestamps.length > 10, `only ${timestamps.length} timestamps`);
      await clock.run(pd.timestamp());
    } catch (error) {
      throw new Error(`seed ${seed}`, { cause: error });
    }
    await pd.close();
    assert.equal(clock.pendingTimers, 0, `seed ${seed}`);
  }
});
