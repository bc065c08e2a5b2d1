// SPDX-License-Identifier: Apache-2.0
// A Worker that incorrectly shares a client and its objects between requests.

import { connect as connectSocket } from "cloudflare:sockets";
import { connect } from "@tikv/client";
import { cloudflareDialer, streamTransport } from "@tikv/client/edge";
import { openKv } from "@tikv/client/kv";
import { Pd } from "@tikv/client/pd";

const transport = streamTransport(cloudflareDialer(connectSocket));
let shared;

async function open(address) {
  const client = await connect(address, { transport, mode: "txn" });
  const pd = await Pd.connect(address, { transport });
  const locking = await client.begin({ mode: "pessimistic" });
  await locking.getForUpdate("locked");
  const watch = client.watch({ prefix: "/" })[Symbol.asyncIterator]();
  const { value: { ts: since } } = await watch.next();
  const changes = client.changes({ prefix: "/" }, { since });
  const feed = changes[Symbol.asyncIterator]();
  await feed.next();
  const [snapshot, txn] = [await client.snapshot(), await client.begin()];
  const entries = openKv(client).watch([["never written"]]).getReader();
  await entries.read();
  return { client, pd, locking, snapshot, txn, watch, changes, feed, entries };
}

/** Reads until the iterator reports a write. */
async function nextChange(iterator) {
  for (;;) {
    const { value: { changes, changed } } = await iterator.next();
    if ((changes ?? changed).length > 0) return;
  }
}

// deno-lint-ignore style/explicit-exports -- the platform requires a default export
export default {
  async fetch(request, { PD_ADDRESS }) {
    const key = new URL(request.url).pathname;
    const outcomeOf = (call) => call().then(() => "ok", ({ kind, message }) => `${kind}: ${message}`);
    if (key === "/default") return Response.json([await outcomeOf(() => connect(PD_ADDRESS))]);
    const isOwner = shared === undefined;
    const { client, pd, locking, snapshot, txn, watch, changes, feed, entries } =
      await (shared ??= open(PD_ADDRESS));
    const outcomes = [];
    for (
      const call of [
        () => client.transaction((own) => own.put(key, "written")),
        () => client.pd.timestamp(),
        () => pd.timestamp(),
        () => snapshot.get(key),
        () => Array.fromAsync(snapshot.scan({ prefix: key })),
        () => txn.get(key),
        () => nextChange(feed),
        () => nextChange(watch),
        () => nextChange(changes[Symbol.asyncIterator]()),
        ...isOwner ? [] : [() => feed.return(), () => watch.return(), () => entries.read()],
        // Ending a transaction releases its locks in the background, even if the call itself fails.
        ...isOwner ? [] : [() => locking.commit(), () => locking.rollback()],
      ]
    ) outcomes.push(await outcomeOf(call));
    return Response.json(outcomes);
  },
};
