// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, type Entry, type Interceptor, type Timestamp } from "../../../mod.ts";
import { defineLog } from "../../../src/log/mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { inVirtualTime } from "../../helpers/virtual_cluster.ts";

const log = defineLog({ prefix: "log/", value: codec.utf8 });
const valuesOf = (entries: readonly { value: string }[]): string[] => entries.map(({ value }) => value);
const MODES = ["optimistic", "pessimistic"] as const;

for (const mode of MODES) {
  test(`log: ${mode} appends still use 1PC within a region and async commit across regions`, () =>
    inVirtualTime({ splitKeys: ["m"] }, async ({ client, sleep }) => {
      const paths = [];
      for (const key of [undefined, "a", "z"]) {
        const txn = await client.begin({ mode });
        if (key !== undefined) txn.put(key, "1");
        log.in(txn).append(`${key} 1`);
        log.in(txn).append(`${key} 2`);
        paths.push((await txn.commit()).path);
      }
      assert.deepEqual(paths, ["1pc", "1pc", "async"]);
      assert.deepEqual(await log.read(client), []);
      await sleep(1_100);
      assert.deepEqual(
        valuesOf(await log.read(client)),
        ["undefined 1", "undefined 2", "a 1", "a 2", "z 1", "z 2"],
      );
    }));

  for (const [commit, method] of [["1pc"], ["async"], ["2pc"], ["2pc", "KvCommit"]] as const) {
    test(`log: ${mode} ${commit} commit is retried if its ${method ?? "prewrite"} arrives after a reader has passed its log position`, () =>
      inVirtualTime({}, async ({ client, cluster, sleep }) => {
        await client.transaction((txn) => log.in(txn).append("first"));
        cluster.faults.add({ method: method ?? "KvPrewrite", times: 1 }, fault.delay(1_500));
        let attempts = 0;
        const slowCommit = client.transaction((txn) => {
          attempts++;
          txn.put("a", "1");
          log.in(txn).append("slow");
        }, { mode, commit });
        await sleep(100);
        await client.transaction((txn) => log.in(txn).append("fast"));
        await sleep(1_200);
        const before = await log.read(client);
        assert.deepEqual(valuesOf(before), ["first", "fast"]);
        await slowCommit;
        await sleep(1_100);
        assert.deepEqual(valuesOf(await log.read(client, { after: before.at(-1)?.position })), ["slow"]);
        assert.equal(attempts, 2);
      }));
  }

  test(`log: savepoints and failed statements undo ${mode} appends`, () =>
    inVirtualTime({}, async ({ client, sleep }) => {
      await client.transaction(async (txn) => {
        const writer = log.in(txn);
        const initialSavepoint = txn.savepoint();
        writer.append("undone");
        const staleSavepoint = txn.savepoint();
        txn.rollbackTo(initialSavepoint);
        assert.deepEqual([txn.isReadOnly, txn.keyCount, txn.sizeBytes], [true, 0, 0]);
        writer.append("a");
        assert.throws(() => txn.rollbackTo(staleSavepoint), { kind: "misuse" });
        const savepoint = txn.savepoint();
        await txn.statement(() => writer.append("undone with its statement"));
        txn.rollbackTo(savepoint);
        await assert.rejects(txn.statement(() => {
          writer.append("failed");
          throw new Error("no");
        }));
        await txn.statement(() => writer.append("b"));
        assert.deepEqual([txn.isReadOnly, txn.keyCount], [false, 2]);
      }, { mode });
      await sleep(1_100);
      assert.deepEqual(valuesOf(await log.read(client)), ["a", "b"]);
    }));

  test(`log: concurrent ${mode} first appends do not conflict`, () =>
    inVirtualTime({}, async ({ client, open, sleep }) => {
      const txns = [await client.begin({ mode }), await (await open()).begin({ mode })];
      for (const txn of txns) log.in(txn).append("x");
      await Promise.all(txns.map((txn) => txn.commit()));
      await sleep(1_100);
      assert.equal((await log.read(client)).length, 2);
    }));
}

for (
  const [delayMs, outcome, expected] of [[0, "commits", ["crashed"]], [1_500, "rolls back", []]] as const
) {
  test(`log: a reader ${outcome} the async commit of a crashed writer whose prewrite took ${delayMs} ms`, () =>
    inVirtualTime({ splitKeys: ["m"] }, async ({ client, open, sleep }) => {
      let prewrites: number | undefined;
      const writer = await open({
        interceptors: [async (call, next) => {
          if (prewrites === undefined || !call.method.startsWith("Kv")) return await next(call);
          // Both prewrites are applied, the second one late, and both responses are lost.
          if (++prewrites === 2) await sleep(delayMs);
          if (prewrites <= 2) await next(call);
          return await new Promise<never>(() => {});
        }],
      });
      await writer.transaction((txn) => log.in(txn).append("first"));
      prewrites = 0;
      writer.transaction((txn) => {
        txn.put("z", "1");
        log.in(txn).append("crashed");
      }).catch(() => {});
      await sleep(1_200);
      await (await client.snapshot()).batchGet(["a", "y"]);
      await sleep(400);
      assert.deepEqual(valuesOf(await log.read(client)), ["first", ...expected]);
      assert.equal(await (await client.snapshot()).has("z"), expected.length > 0);
    }));
}

test("log: a retried statement appends once, ordered after the transaction that it conflicted with", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    let runs = 0;
    await client.transaction((txn) =>
      txn.statement(async () => {
        const readResult = await txn.sub("", { value: codec.utf8 }).get("n");
        log.in(txn).append(`saw ${readResult}`);
        if (++runs === 1) {
          await client.transaction((other) => {
            other.put("n", "1");
            log.in(other).append("wrote 1");
          });
        }
        txn.put("n", "2");
      }, { current: true }), { mode: "pessimistic" });
    await sleep(1_100);
    assert.deepEqual([runs, valuesOf(await log.read(client))], [2, ["wrote 1", "saw 1"]]);
  }));

test("log: time spent waiting for a lock at commit does not count toward windowMs", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    const holder = await client.begin({ mode: "pessimistic" });
    await holder.lock(["k"]);
    const waiter = await client.begin({ mode: "pessimistic" });
    waiter.put("k", "1");
    log.in(waiter).append("waited");
    const commitPromise = waiter.commit();
    await sleep(2_500);
    await holder.rollback();
    await commitPromise;
    await sleep(1_100);
    assert.deepEqual(valuesOf(await log.read(client)), ["waited"]);
  }));

test("log: contended increments that retry in pessimistic mode are each appended once, in commit order", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    const modes = new Set<string>();
    await Promise.all(Array.from({ length: 16 }, () =>
      client.transaction(async (txn) => {
        modes.add(txn.mode);
        log.in(txn).append(String(await txn.sub("", { value: codec.json<number>() }).increment("n")));
      }, { pessimisticAfter: 1 })));
    await sleep(1_100);
    assert.deepEqual(valuesOf(await log.read(client)), Array.from({ length: 16 }, (_, i) => String(i + 1)));
    assert.equal(modes.size, 2);
  }));

test("log: serializable transactions and transactions with an explicit startTs can append", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    const { ts } = await client.snapshot();
    for (const options of [{ isolation: "serializable" }, { startTs: ts }] as const) {
      const txn = await client.begin(options);
      await txn.get("a");
      log.in(txn).append(Object.keys(options).join());
      await txn.commit();
    }
    await sleep(1_100);
    assert.deepEqual(valuesOf(await log.read(client)), ["isolation", "startTs"]);
  }));

test("log: an append fails and writes nothing if windowMs is below the commit latency", () =>
  inVirtualTime({}, async ({ client, cluster, sleep }) => {
    const shortWindow = defineLog({ prefix: "short/", value: codec.utf8, windowMs: 50 });
    cluster.faults.add({ method: "KvPrewrite" }, fault.delay(200));
    const appendPromise = client.transaction((txn) => {
      txn.put("a", "1");
      shortWindow.in(txn).append("x");
    }, { commit: "2pc", maxAttempts: 2 });
    await assert.rejects(appendPromise, { kind: "txn-aborted", message: /"windowMs" is 50/ });
    await sleep(100);
    assert.deepEqual([await shortWindow.read(client), await (await client.snapshot()).get("a")], [
      [],
      undefined,
    ]);
  }));

test("log: a writer with a different windowMs is rejected until the log header is deleted", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    const longWindowLog = defineLog({ prefix: "log/", value: codec.utf8, windowMs: 3_000 });
    await client.transaction((txn) => log.in(txn).append("a"));
    const append = (): Promise<void> => client.transaction((txn) => longWindowLog.in(txn).append("b"));
    await assert.rejects(append(), { kind: "misuse", message: /created with 1000/ });
    await client.transaction((txn) => txn.delete("log/\0"));
    await append();
    await sleep(3_100);
    assert.deepEqual(valuesOf(await log.read(client)), ["a", "b"]);
  }));

test("log: an append is aborted, not undetermined, if the response to the log header write is lost", () =>
  inVirtualTime({}, async ({ client, cluster, sleep }) => {
    const txn = await client.with({ timeoutMs: 1_000 }).begin();
    log.in(txn).append("a");
    const rule = cluster.faults.add({ method: "KvPrewrite" }, fault.dropResponse());
    await assert.rejects(txn.commit({ timeoutMs: 10_000 }), { kind: "txn-aborted" });
    rule.remove();
    await client.transaction((txn) => log.in(txn).append("b"));
    await sleep(1_100);
    assert.deepEqual(valuesOf(await log.read(client)), ["b"]);
  }));

test("log: a position stays valid after GC, and reading from a trimmed position fails instead of skipping entries", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    await client.transaction((txn) => {
      for (let i = 0; i < 600; i++) log.in(txn).append(String(i));
    });
    const futureTs = (await client.snapshot()).ts + (60_000n << 18n) as Timestamp;
    assert.equal(await log.trim(client, { through: futureTs }), 0);
    await sleep(1_100);
    const allEntries = await log.read(client);
    const positionAt = (index: number): string => allEntries[index]?.position ?? "";
    await client.gc({ keepMs: 0 }, { waitMs: 0 });
    assert.deepEqual(await log.read(client, { after: positionAt(9), limit: 2 }), allEntries.slice(10, 12));
    assert.equal(await log.trim(client, { through: positionAt(519) }), 520);
    assert.equal(await log.trim(client, { through: positionAt(3) }), 0);
    assert.deepEqual(await log.read(client), allEntries.slice(520));
    assert.deepEqual(await log.read(client, { after: positionAt(519) }), allEntries.slice(520));
    assert.deepEqual(await log.read(client, { after: futureTs }), []);
    await assert.rejects(log.read(client, { after: positionAt(518) }), { kind: "snapshot-too-old" });
    const laggingFollower = log.follow(client, { after: positionAt(518) })[Symbol.asyncIterator]();
    await assert.rejects(laggingFollower.next(), { kind: "snapshot-too-old" });
  }));

test("log: follow() started on an empty log fails if unread entries are trimmed", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    const next = log.follow(client, { pollMs: 5_000 })[Symbol.asyncIterator]().next();
    const rejection = assert.rejects(next, { kind: "snapshot-too-old" });
    await client.transaction((txn) => log.in(txn).append("a"));
    await sleep(1_100);
    assert.equal(await log.trim(client, { through: (await client.snapshot()).ts }), 1);
    await rejection;
  }));

test("log: follow() paginates, resumes after an outage, and ends on return(), abort or close()", () =>
  inVirtualTime({}, async ({ client, cluster, warnings, open, sleep }) => {
    const expected = Array.from({ length: 300 }, (_, i) => i === 0 ? "" : String(i));
    await client.transaction((txn) => expected.forEach((value) => log.in(txn.sub("t/1/")).append(value)));
    const outage = cluster.faults.add({ method: "KvScan" }, fault.dropRequest());
    const outageEnd = sleep(45_000).then(() => outage.remove());
    const readResult = [];
    for await (const { value } of log.follow(client, { within: "t/1/" })) {
      if (readResult.push(value) === 300) break;
    }
    await outageEnd;
    assert.deepEqual(readResult, expected);
    assert.match(warnings.join(), /Reading a log failed/);

    const [stop, other] = [new AbortController(), await open()];
    const follower = log.follow(client)[Symbol.asyncIterator]();
    const pending = follower.next();
    const aborted = assert.rejects(
      log.follow(client, { signal: stop.signal })[Symbol.asyncIterator]().next(),
      /stop/,
    );
    const closed = assert.rejects(log.follow(other)[Symbol.asyncIterator]().next(), { kind: "closed" });
    await sleep(600);
    stop.abort(new Error("stop"));
    await Promise.all([follower.return?.(), other.close(), aborted, closed]);
    assert.equal((await pending).done, true);
  }));

test("log: invalid arguments and oversized entries are rejected immediately", () =>
  inVirtualTime({}, async ({ client }) => {
    assert.throws(() => defineLog({ prefix: "l/" } as never), TypeError);
    assert.throws(() => defineLog({ value: codec.utf8 } as never), TypeError);
    assert.throws(() => defineLog({ prefix: "l/", value: codec.utf8, windowMs: 0 }), RangeError);
    await assert.rejects(log.read(client, { after: "17" }), TypeError);
    await assert.rejects(log.trim(client, {} as never), TypeError);
    const snapshot = await client.snapshot();
    assert.throws(() => log.in(snapshot as never), TypeError);
    await assert.rejects(log.read(snapshot as never), TypeError);
    await assert.rejects(client.transaction((txn) => log.in(txn), { pipelined: true }), { kind: "misuse" });
    const txn = await client.begin();
    const writer = log.in(txn);
    assert.throws(() => writer.append("x".repeat(9 << 20)), { kind: "too-large" });
    assert.throws(() => log.in(txn.sub("x".repeat(9_000))), { kind: "too-large" });
    await txn.commit();
    assert.throws(() => writer.append("late"), { kind: "misuse" });
  }));

for (const state of ["entries", "trim mark"]) {
  test(`log: appends fail while the cluster's timestamps are behind the ${state} of a restored log`, async () => {
    const startMs = 1_800_000_000_000;
    let [rows, after]: [Entry[], string | undefined] = [[], undefined];
    await inVirtualTime({ startMs }, async ({ client, sleep }) => {
      await client.transaction((txn) => log.in(txn).append("before"));
      await sleep(1_100);
      const through = after = (await log.read(client))[0]?.position ?? "";
      if (state === "trim mark") await log.trim(client, { through });
      rows = await (await client.snapshot()).scan({}).toArray();
    });
    await inVirtualTime({ startMs: startMs - 60_000 }, async ({ client, sleep }) => {
      await client.transaction((txn) => rows.forEach(({ key, value }) => txn.put(key, value)));
      const append = (): Promise<void> => client.transaction((txn) => log.in(txn).append("after"));
      await assert.rejects(append(), { kind: "misuse", message: /\d+ ms ahead/ });
      await sleep(61_000);
      await append();
      await sleep(1_100);
      assert.deepEqual(valuesOf(await log.read(client, { after })), ["after"]);
    });
  });
}

test("log: a writer with a shorter window is rejected until the earlier entries are readable", () =>
  inVirtualTime({}, async ({ client, sleep }) => {
    const shortWindowLog = defineLog({ prefix: "log/", value: codec.utf8, windowMs: 100 });
    await client.transaction((txn) => log.in(txn).append("cause"));
    await client.transaction((txn) => txn.delete("log/\0"));
    const append = (): Promise<void> => client.transaction((txn) => shortWindowLog.in(txn).append("effect"));
    await assert.rejects(append(), { kind: "misuse", message: /ms ahead/ });
    await sleep(1_000);
    await append();
    await sleep(200);
    assert.deepEqual(valuesOf(await log.read(client)), ["cause", "effect"]);
  }));

test("log: increments from several clients that pre-lock a hot key are each appended once, in commit order", () =>
  inVirtualTime({}, async ({ client, open, sleep }) => {
    let locks = 0;
    const count: Interceptor = (call, next) => (call.method === "KvPessimisticLock" && locks++, next(call));
    const clients = await Promise.all([1, 2, 3].map(() => open({ interceptors: [count] })));
    await Promise.all(
      clients.flatMap((writerClient) =>
        Array.from({ length: 8 }, () =>
          writerClient.transaction(async (txn) => {
            log.in(txn).append(String(await txn.sub("", { value: codec.json<number>() }).increment("n")));
            await sleep(20);
          }, { pessimisticAfter: 29, maxAttempts: 30 }))
      ),
    );
    await sleep(1_100);
    assert.deepEqual(valuesOf(await log.read(client)), Array.from({ length: 24 }, (_, i) => String(i + 1)));
    assert.ok(locks > 0);
  }));
