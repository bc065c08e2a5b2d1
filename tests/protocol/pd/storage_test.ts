// SPDX-License-Identifier: Apache-2.0
// PD's meta storage and global config, including watches.

import assert from "node:assert/strict";
import { test } from "node:test";
import { PdCompactedError } from "../../../src/pd/mod.ts";
import { fault } from "../../../src/playground/mod.ts";
import { hasKind, rejectsKind } from "../../helpers/error_kind.ts";
import { startVirtualCluster } from "../../helpers/virtual_cluster.ts";

const text = (bytes: Uint8Array | undefined): string | undefined =>
  bytes === undefined ? undefined : new TextDecoder().decode(bytes);

/** Returns the changes of the next watch event as strings. */
async function nextChanges(
  iterator: AsyncIterator<{ revision: bigint; changes: readonly { value?: Uint8Array | undefined }[] }>,
): Promise<unknown[]> {
  const { value } = await iterator.next();
  return value.changes.map((
    { key, name, value, previous }: Record<string, Uint8Array | undefined> & { name?: string },
  ) => [name ?? text(key), text(value), ...(previous === undefined ? [] : [text(previous)])]);
}

test("[PD-077] meta storage keys can be read, listed, written and deleted", async () => {
  await using fixture = await startVirtualCluster({ stores: 1, pdMembers: 3 });
  const { clock, client: { pd: { storage } } } = fixture;
  assert.equal(await clock.run(storage.get("/a")), undefined);
  const first = await clock.run(storage.put("/a", "1", { withPrevious: true }));
  assert.deepEqual(first, { revision: first.revision, previous: undefined });
  const second = await clock.run(storage.put("/a", "2", { withPrevious: true }));
  assert.deepEqual([second.revision > first.revision, text(second.previous)], [true, "1"]);
  await clock.run(storage.put("/a/b", new Uint8Array([0, 255])));
  const { revision } = await clock.run(storage.put("/b", ""));
  assert.equal(text(await clock.run(storage.get("/a"))), "2");
  assert.equal(text(await clock.run(storage.get("/a", { revision: first.revision }))), "1");

  const keys = async (...args: Parameters<typeof storage.list>) => {
    const { entries, hasMore, revision } = await clock.run(storage.list(...args));
    return [entries.map(({ key }) => text(key)), hasMore, revision];
  };
  assert.deepEqual(await keys({}), [["/a", "/a/b", "/b"], false, revision]);
  assert.deepEqual(await keys({ prefix: "/a" }), [["/a", "/a/b"], false, revision]);
  assert.deepEqual(await keys({ start: "/a/" }, { limit: 1 }), [["/a/b"], true, revision]);
  assert.deepEqual(await keys({ start: "/a", end: "/a" }), [[], false, revision]);
  assert.deepEqual(await keys({}, { revision: first.revision }), [["/a"], false, revision]);

  const firstDelete = await clock.run(storage.delete("/a", { withPrevious: true }));
  assert.deepEqual(firstDelete, { revision: revision + 1n, previous: new TextEncoder().encode("2") });
  const secondDelete = await clock.run(storage.delete("/a", { withPrevious: true }));
  assert.deepEqual(secondDelete, { revision: revision + 1n, previous: undefined });
  assert.equal(await clock.run(storage.get("/a")), undefined);
});

test("[PD-077] compacted or future revisions, unknown leases and invalid arguments fail without a retry", async () => {
  await using fixture = await startVirtualCluster({ stores: 1, pdMembers: 3 });
  const { clock, cluster, client: { pd: { storage } } } = fixture;
  const { revision } = await clock.run(storage.put("/a", "1"));
  await clock.run(storage.put("/a", "2"));
  cluster.compactPdStorage();
  cluster.calls.clear();
  await assert.rejects(clock.run(storage.get("/a", { revision })), PdCompactedError);
  await assert.rejects(clock.run(storage.list({}, { revision })), PdCompactedError);
  await rejectsKind(clock.run(storage.list({}, { revision: revision + 9n })), "server");
  await rejectsKind(clock.run(storage.put("/a", "3", { leaseId: 7n })), "server");
  assert.deepEqual([cluster.calls.get("Get"), cluster.calls.get("Put")], [3, 1], "no call is retried");
  await assert.rejects(clock.run(storage.get("")), RangeError);
  await assert.rejects(clock.run(storage.list({}, { limit: 0 })), RangeError);
  await assert.rejects(clock.run(storage.get("/a", { revision: 1 as never })), TypeError);
  assert.throws(() => storage.watch({ start: "a", end: "a" }), RangeError);
  assert.throws(() => storage.watch({}, { afterRevision: -1n }), RangeError);
  assert.equal(text(await clock.run(storage.get("/a"))), "2");
});

test("[PD-077] after a lost response, put() is undetermined if withPrevious is set, and is retried otherwise", async () => {
  await using fixture = await startVirtualCluster({ stores: 1, pdMembers: 3 });
  const { clock, cluster, client: { pd: { storage } } } = fixture;
  await clock.run(storage.put("/a", "1"));
  cluster.faults.add({ method: "Put", times: 1 }, fault.dropResponse());
  await rejectsKind(clock.run(storage.put("/a", "2", { withPrevious: true })), "undetermined");
  cluster.faults.add({ method: "Put", times: 1 }, fault.dropResponse());
  const { revision } = await clock.run(storage.put("/a", "3"));
  assert.equal((await clock.run(storage.list({}))).revision, revision);
});

test("[PD-077] a watch delivers each change once across PD leader transfers, crashes and elections", async () => {
  await using fixture = await startVirtualCluster({ stores: 1, pdMembers: 3 });
  const { clock, cluster, client: { pd: { storage } } } = fixture;
  const { revision } = await clock.run(storage.put("/w/0", "old"));
  await clock.run(storage.put("/w/1", "missed"));
  const changes = storage.watch({ prefix: "/w/" }, { afterRevision: revision, withPrevious: true })
    [Symbol.asyncIterator]();
  assert.deepEqual(await clock.run(nextChanges(changes)), [["/w/1", "missed"]]);
  await clock.run(storage.put("/elsewhere", "x"));

  let next = nextChanges(changes);
  await cluster.transferPdLeader();
  await clock.run(storage.put("/w/1", "moved"));
  assert.deepEqual(await clock.run(next), [["/w/1", "moved", "missed"]]);

  await cluster.stopPd(cluster.pdLeader ?? "");
  await clock.run(storage.put("/w/1", "stopped"));
  await clock.run(storage.delete("/w/0"));
  assert.deepEqual(await clock.run(nextChanges(changes)), [["/w/1", "stopped", "moved"]]);
  assert.deepEqual(await clock.run(nextChanges(changes)), [["/w/0", undefined, "old"]]);

  next = nextChanges(changes);
  for (const { name } of cluster.members()) cluster.disconnectPd(name);
  await clock.run(cluster.transferPdLeader(undefined, { electionMs: 90_000 }));
  await clock.run(storage.put("/w/2", "back"));
  assert.deepEqual(await clock.run(next), [["/w/2", "back"]]);
  await changes.return?.();
});

test("[PD-077] a watch ends on abort, return or close(), and leaks no timers", async () => {
  const { clock, cluster, client } = await startVirtualCluster({ stores: 1, pdMembers: 3 });
  const { storage } = client.pd;
  const controller = new AbortController();
  const first = (signal?: AbortSignal) =>
    storage.watch({ prefix: "/quiet" }, { signal })[Symbol.asyncIterator]().next();
  const watchErrors = [first(controller.signal), first()].map((pendingNext) =>
    pendingNext.then(() => assert.fail(), (e) => e)
  );
  const loopResult = (async () => {
    for await (const { changes } of storage.watch({})) return changes.length;
    return 0;
  })();
  await clock.advance(100);
  controller.abort("enough");
  assert.equal(await clock.run(watchErrors[0] as Promise<unknown>), "enough");
  await clock.run(storage.put("/a", "1"));
  assert.equal(await clock.run(loopResult), 1);
  assert.equal(await clock.run(first(AbortSignal.abort("before")).catch((e) => e)), "before");

  const unreadWatch = storage.watch({})[Symbol.asyncIterator]();
  await clock.run(client.close());
  hasKind("closed")(await clock.run(watchErrors[1] as Promise<unknown>));
  await rejectsKind(clock.run(unreadWatch.next()), "closed");
  await cluster.close();
  await clock.advance(0);
  assert.equal(clock.pendingTimers, 0);
});

test("[PD-077] a slow consumer receives every change after its buffer overflows", async () => {
  await using fixture = await startVirtualCluster({ stores: 1, pdMembers: 3 });
  const { clock, cluster, client: { pd: { storage } } } = fixture;
  const { revision } = await clock.run(storage.put("/w/0", "first"));
  const changes = storage.watch({ prefix: "/w/" }, { afterRevision: revision - 1n })[Symbol.asyncIterator]();
  await clock.run(changes.next());
  // Exceeds the 64 MiB buffer limit.
  const names = Array.from({ length: 18 }, (_, index) => `/w/${index + 1}`);
  const value = new Uint8Array(4_000_000);
  for (const name of names) await clock.run(storage.put(name, value));
  await clock.advance(100);
  const receivedKeys: (string | undefined)[] = [];
  for (const _ of names) receivedKeys.push(text((await clock.run(changes.next())).value?.changes[0]?.key));
  assert.deepEqual(receivedKeys, names);
  assert.equal(cluster.calls.get("Watch"), 2, "the first stream was cancelled");
  await changes.return?.();
});

test("[PD-077] a watch from a compacted revision fails, but an idle watch continues after compaction", async () => {
  await using fixture = await startVirtualCluster({ stores: 1, pdMembers: 3 });
  const { clock, cluster, client: { pd: { storage } } } = fixture;
  const { revision } = await clock.run(storage.put("/w/1", "1"));
  const watch = (afterRevision?: bigint) =>
    storage.watch({ prefix: "/w/" }, { afterRevision })[Symbol.asyncIterator]();
  const idleWatch = watch(revision);
  const next = nextChanges(idleWatch);
  await clock.advance(1_000);
  await clock.run(storage.put("/elsewhere", "1"));
  await clock.run(storage.put("/elsewhere", "2"));
  await clock.advance(3_600_000);
  cluster.compactPdStorage();
  const { revision: oldestRevision } = await clock.run(storage.list({}));
  await assert.rejects(clock.run(watch(revision).next()), { name: "PdCompactedError", oldestRevision });
  await cluster.stopPd(cluster.pdLeader ?? "");
  await clock.advance(5_000);
  await clock.run(storage.put("/w/1", "2"));
  assert.deepEqual(await clock.run(next), [["/w/1", "2"]]);
  await idleWatch.return?.();
});

test("[PD-078] a global config watch delivers the items of one store() in one event", async () => {
  await using fixture = await startVirtualCluster({ stores: 1, pdMembers: 3 });
  const { clock, cluster, client: { pd: { config } } } = fixture;
  const value = new TextEncoder().encode("1");
  await clock.run(config.store("/global/config", [{ name: "a", value }]));
  const { revision } = await clock.run(config.load("/global/config"));
  const changes = config.watch("/global/config/", { afterRevision: revision })[Symbol.asyncIterator]();
  await clock.run(config.store("/global/config", [{ name: "b", value }, { name: "a" }]));
  assert.deepEqual(await clock.run(nextChanges(changes)), [["b", "1"], ["a", undefined]]);
  const next = nextChanges(changes);
  await cluster.stopPd(cluster.pdLeader ?? "");
  await clock.run(config.store("/global/config-of-others", [{ name: "a", value }]));
  await clock.run(config.store("/global/config", [{ name: "c/d", value }]));
  assert.deepEqual(await clock.run(next), [["c/d", "1"]]);
  await changes.return?.();
  assert.throws(() => config.watch("global"), TypeError);
});
