// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import type { ErrorKind } from "../errors.ts";
import { TikvError, TimeoutError } from "../errors.ts";
import type { Members, Membership, SeedResult } from "./connection/members.ts";
import { RpcError } from "../rpc/grpc_status.ts";
import type { Settings } from "../config/settings.ts";
import { isUnimplemented } from "./errors.ts";
import { waitBeforeRetry } from "./pd_wait.ts";

export type DiscoverySettings = Pick<Settings, "expectClusterId" | "waitForPd">;

/**
 * Queries the seeds until one reports the PD leader. All seeds that respond must belong to one cluster.
 *
 * Retries until the deadline while the cluster is starting. Fails immediately on permanent errors (TLS, a
 * server that is not PD), and if no server is listening, unless `waitForPd` is set.
 */
export async function discover(
  members: Members,
  operation: Operation,
  { expectClusterId, waitForPd }: DiscoverySettings,
): Promise<Membership> {
  for (;;) {
    operation.attempts++;
    const results = await members.querySeeds(operation.deadline);
    assertOneCluster(results, expectClusterId);
    const membership = results.find((result) => result.membership !== undefined)?.membership;
    if (membership !== undefined) return membership;
    const error = discoveryError(results, operation);
    const isFatal = results.every((result) =>
      isPermanent(result.error) || (!waitForPd && isAbsent(result.error))
    );
    if (isFatal) throw error;
    try {
      await waitBeforeRetry(operation, error);
    } catch (reason) {
      // The connection error is more informative than the backoff timeout.
      throw operation.deadline.isAborted ? reason : error;
    }
  }
}

function assertOneCluster(results: readonly SeedResult[], expected: bigint | undefined): void {
  const known = results.filter(({ clusterId }) => clusterId !== undefined && clusterId !== 0n);
  const ids = new Set(known.map(({ clusterId }) => clusterId));
  const list = known.map(({ address, clusterId }) => `${address} belongs to ${clusterId}`).join(", ");
  if (ids.size > 1) {
    throw new TikvError(
      "cluster-mismatch",
      `Cannot connect to PD: the addresses name several clusters: ${list}`,
    );
  }
  if (expected !== undefined && ids.size > 0 && !ids.has(expected)) {
    throw new TikvError(
      "cluster-mismatch",
      `Cannot connect to PD: expected cluster ${expected}, but ${list}`,
    );
  }
}

function isPermanent(error: unknown): boolean {
  return TikvError.is(error) && PERMANENT.has(error.kind);
}

function isAbsent(error: unknown): boolean {
  return error instanceof RpcError && error.isAbsent;
}

function discoveryError(results: readonly SeedResult[], operation: Operation): TikvError {
  const reasons = results.map(({ address, error }) => {
    const text = error instanceof Error ? error.message : String(error);
    const hint = isUnimplemented(error) ? " (it does not serve PD; is it the address of a store?)" : "";
    return `"${address}": ${text}${hint}`;
  });
  const message = `Cannot connect to PD: ${reasons.join("; ")}`;
  const cause = results.find(({ error }) => error !== undefined)?.error;
  const kinds = new Set(results.map(({ error }) => TikvError.is(error) ? error.kind : "connection"));
  const [kind = "connection"] = kinds;
  if (kinds.size === 1 && PERMANENT.has(kind)) return new TikvError(kind, message, { cause });
  // The timer of the last request may fire a fraction of a millisecond early.
  if (operation.deadline.remainingMs() >= 1) return new TikvError("connection", message, { cause });
  return new TimeoutError(message, { cause, context: { waits: operation.backoffs.causes() } });
}

/** Error kinds that a retry to the same address cannot fix. */
const PERMANENT: ReadonlySet<ErrorKind> = new Set<ErrorKind>([
  "tls",
  "unsupported",
  "protocol",
  "cluster-mismatch",
]);
