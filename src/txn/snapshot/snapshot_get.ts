// SPDX-License-Identifier: Apache-2.0
// Get and BatchGet at a snapshot. Both resolve the locks they encounter and retry.

import type { Operation } from "../../async/operation/operation.ts";
import { TikvError } from "../../errors.ts";
import { sendToCached, sendToKey } from "../../plan/dispatch.ts";
import type { RegionRequest } from "../../region/request.ts";
import { STALE } from "../../region/stale.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { BodyOf, ReplyOf } from "../../rpc/commands/table.ts";
import { locksInError } from "../locks/key_error.ts";
import type { SnapshotContext } from "./moment.ts";
import type { Versioned } from "./snapshot_cache.ts";
import { LockedRead } from "./snapshot_locks.ts";

export async function getFromStore(
  snapshot: SnapshotContext,
  key: Uint8Array,
  { operation, needsCommitTs }: { readonly operation: Operation; readonly needsCommitTs: boolean },
): Promise<Versioned | undefined> {
  const { sender } = snapshot.parts.session.routing;
  const body = { key, version: snapshot.ts, needCommitTs: needsCommitTs };
  const { known } = snapshot;
  let locked: LockedRead | undefined;
  try {
    for (;;) {
      const hasMetLock = locked !== undefined;
      const attempt = { isFirst: !hasMetLock, known, keys: 1, hasMetLock };
      const request = sender.request(COMMANDS.KvGet, body, snapshot.requestOptions(attempt));
      const reply = await snapshot.record(
        request,
        operation,
        () => send(snapshot, key, { request, operation }),
      );
      if (reply.error === undefined) {
        // An empty value counts as existing: other clients may write one.
        return reply.notFound ? undefined : versionedOf(reply, needsCommitTs);
      }
      const locks = locksInError(reply.error);
      if (locks.length === 0) throw snapshot.errorOf("KvGet", reply.error);
      locked ??= new LockedRead(snapshot, { known, isLite: true, needsCleanUp: needsCommitTs });
      await locked.resolve(locks, operation);
    }
  } finally {
    locked?.done();
  }
}

/** Throws `unsupported` if the commit timestamp was requested but the store did not return it. */
export function versionedOf(
  { value, commitTs }: { readonly value: Uint8Array; readonly commitTs: bigint },
  needsCommitTs: boolean,
): Versioned {
  if (!needsCommitTs) return { value, commitTs: 0n };
  if (commitTs !== 0n) return { value, commitTs };
  throw new TikvError("unsupported", "Commit timestamp is unavailable: the store did not return it");
}

async function send(
  { parts }: SnapshotContext,
  key: Uint8Array,
  { request, operation }: {
    readonly request: RegionRequest<BodyOf<"KvGet">, ReplyOf<"KvGet">>;
    readonly operation: Operation;
  },
): Promise<ReplyOf<"KvGet">> {
  const { routing } = parts.session;
  const first = await sendToCached(routing, key, request, operation);
  return first === STALE ? await sendToKey(routing, key, { request, operation }) : first;
}
