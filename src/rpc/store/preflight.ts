// SPDX-License-Identifier: Apache-2.0
// Validates that request timestamps are not ahead of PD. TiKV advances its max_ts to a request's timestamp,
// and panics if PD has not reached it (`update_max_ts` in `components/concurrency_manager/src/lib.rs` at
// 8e964719, `action-on-invalid-update`); each retry would crash another store. A write at a future timestamp
// is invisible and blocks other writers of the key until PD catches up.

import type { Deadline } from "../../async/time/deadline.ts";
import { type ErrorKind, TikvError } from "../../errors.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import { GRPC, RpcError } from "../grpc_status.ts";

/** The timestamp oracle. */
export interface ClusterTime {
  /** The largest timestamp issued to this client; 0 before the first. */
  readonly last: bigint;
  /** Fetches a new timestamp. */
  timestamp(deadline: Deadline): Promise<bigint>;
}

/**
 * Fetches a new timestamp and throws if `ts` is ahead of it. The request has not been sent, so its errors
 * never make a write undetermined.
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
