// SPDX-License-Identifier: Apache-2.0
// Compile-time checks of the transaction API. The functions never run.

import { test } from "node:test";
import type {
  ByteKeys,
  ByteValues,
  Client,
  CommitResult,
  Entry,
  Reader,
  ReadonlyKeyMap,
  Snapshot,
  Timestamp,
  Transaction,
} from "../../mod.ts";
import { codec, TransactionDetails } from "../../mod.ts";

interface User {
  readonly name: string;
}

type Equal<A, B> = (<T>() => T extends A ? 1 : 2) extends (<T>() => T extends B ? 1 : 2) ? true : false;

/** `expectType<A>()(value, true)` compiles only if the value has exactly this type. */
function expectType<A>(): <B>(value: B, isSame: Equal<A, B>) => void {
  return () => {};
}

const users = { key: codec.utf8, value: codec.json<User>() };

function checkTransactionCall(client: Client): void {
  expectType<Promise<number>>()(client.transaction(() => 1), true);
  expectType<Promise<string | undefined>>()(
    client.transaction((txn) => txn.sub("", users).get("1").then((user) => user?.name)),
    true,
  );
  expectType<Promise<void>>()(client.transaction((txn) => txn.put("k", "v")), true);
  const details = new TransactionDetails();
  void client.transaction(() => {}, { maxAttempts: 3, pessimisticAfter: 1, mode: "pessimistic", details });
  // @ts-expect-error each attempt gets a new startTs
  void client.transaction(() => {}, { startTs: 1n as Timestamp });
  // @ts-expect-error there is no such mode
  void client.begin({ mode: "eager" });
  // @ts-expect-error begin() does not retry
  void client.begin({ maxAttempts: 3 });
  // @ts-expect-error timeoutMs is a number
  void client.transaction(() => {}, { timeoutMs: 5n });
}

function checkViews(txn: Transaction): void {
  expectType<Promise<Uint8Array | undefined>>()(txn.get("k"), true);
  const view = txn.sub("user/", users);
  expectType<Promise<User | undefined>>()(view.get("1"), true);
  expectType<Promise<User | undefined>>()(view.getForUpdate("1"), true);
  expectType<Promise<ReadonlyKeyMap<User, string>>>()(view.batchGet(["1"]), true);
  expectType<Promise<Entry<string, User>[]>>()(view.scan({ prefix: "1" }).toArray(), true);
  expectType<Promise<string[]>>()(view.scanKeys({}).toArray(), true);
  expectType<Promise<number>>()(view.statement((before) => before.get("1").then(() => 1)), true);
  expectType<Promise<CommitResult>>()(view.commit(), true);
  view.put("1", { name: "Ada" });
  // @ts-expect-error the value is a user
  view.put("1", "Ada");
  // @ts-expect-error the key is a string
  view.put(new Uint8Array(1), { name: "Ada" });
  // @ts-expect-error put() is synchronous
  view.put("1", { name: "Ada" }).then;
  // @ts-expect-error a statement's `before` view is read-only
  void view.statement((before) => before.put("1", { name: "Ada" }));
}

function checkReaders(txn: Transaction, snapshot: Snapshot): void {
  const first = async (kv: Reader): Promise<Entry | undefined> =>
    (await kv.scan({}, { limit: 1 }).toArray())[0];
  void first(txn);
  void first(snapshot);
  const readUser = (kv: Reader<typeof users.key, typeof users.value>): Promise<User | undefined> =>
    kv.get("1");
  void readUser(txn.sub("", users));
  void readUser(snapshot.sub("", users));
  // @ts-expect-error a byte reader is not a reader of users
  void readUser(txn);
  const write = (target: Transaction): void => target.put("k", "v");
  write(txn);
  // @ts-expect-error a snapshot cannot be written
  write(snapshot);
  const generic = <K extends ByteKeys, V extends ByteValues>(kv: Transaction<K, V>): number => kv.keyCount;
  generic(txn);
}

test("transactions, views and readers have the expected types", () => {
  void [checkTransactionCall, checkViews, checkReaders];
});
