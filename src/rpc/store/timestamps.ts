// SPDX-License-Identifier: Apache-2.0
// Timestamps in requests to stores, and how far they may be. A store remembers the largest that it was
// asked with. It ends its process when PD has not come that far (`update_max_ts` in
// `components/concurrency_manager/src/lib.rs` of TiKV at 8e964719, `action-on-invalid-update`), and the
// next attempt ends the next store. What is written ahead of PD is there all the same: nobody sees it, and
// nobody else can write the key, until then.

import type { Deadline } from "../../async/deadline.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import { GRPC, RpcError } from "../grpc_status.ts";

/** Timestamps of the cluster; PD gives them. */
export interface ClusterTime {
  /** The largest that it has given to this client; 0 before the first. */
  readonly last: bigint;
  /** A new one. */
  timestamp(deadline: Deadline): Promise<bigint>;
}

/**
 * Throws unless PD has come as far as a timestamp that is above all that it has given. The request is not
 * sent then, and was not: that is no doubt about what it writes.
 */
export async function assertReached(
  time: ClusterTime,
  { name, ts, address }: { readonly name: string; readonly ts: bigint; readonly address: string },
  deadline: Deadline,
): Promise<void> {
  const fail = (kind: ErrorKind, seen: string, cause?: unknown): RpcError =>
    new RpcError(kind, `Cannot send ${name}: ${seen}`, {
      code: GRPC.INVALID_ARGUMENT,
      origin: "caller",
      isMaybeExecuted: false,
      cause,
      context: { method: name, address },
    });
  let now: bigint;
  try {
    now = await time.timestamp(deadline);
  } catch (cause) {
    const kind = TikvError.is(cause) ? cause.kind : "connection";
    throw fail(kind, "its timestamp could not be validated with PD", cause);
  }
  if (ts <= now) return;
  const aheadMs = physicalMsOf(ts as Timestamp) - physicalMsOf(now as Timestamp);
  const seen = `it has a timestamp more than ${aheadMs} ms ahead of the cluster, whose newest is ${now}`;
  throw fail("misuse", `${seen}; such a request crashes TiKV`);
}
