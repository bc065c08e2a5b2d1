// SPDX-License-Identifier: Apache-2.0

import { type Client, Rpc, TikvError } from "../mod.ts";
import { type CommandLine, connectOptionsOf } from "./options.ts";

/**
 * Whether the data that the command line addresses can have a TTL.
 *
 * API V1 requests work with and without `storage.enable-ttl`, and reading a TTL without it crashes the store.
 * So the probe is a batch with two TTLs and no entries: it cannot write anything, and only a store with TTL
 * support rejects it for its length (`check_ttl_valid` in `src/storage/mod.rs` of TiKV at 8e964719).
 */
export async function supportsTtl(client: Client, line: CommandLine): Promise<boolean> {
  if (line.values.txn === true) return false;
  const { apiVersion, keyspace } = await connectOptionsOf(line);
  if (apiVersion === 2 || keyspace !== undefined) return true;
  const probe = client.plan(Rpc.rawBatchPut, { ttls: [1n, 1n] }).toKeys(
    [Uint8Array.of(0)],
    () => ({ pairs: [] }),
  );
  const errors = await probe.retryRegionErrors().run().then(
    (replies) => replies.map(({ error }) => error),
    (error) =>
      TikvError.is(error) && ["server", "unsupported"].includes(error.kind)
        ? [error.message]
        : Promise.reject(error),
  );
  return errors.some((error) => /length of ttls|TtlLenNotEqualsToPairs/.test(error));
}
