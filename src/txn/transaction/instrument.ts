// SPDX-License-Identifier: Apache-2.0
// Wrappers that record `TransactionDetails`. They are installed only if the `details` option is set.

import type { Operation } from "../../async/operation/operation.ts";
import type { RequestSender } from "../../plan/dispatch.ts";
import type { Region } from "../../region/cache/region.ts";
import { type RegionRequest, STALE } from "../../region/send.ts";
import { sumTraffic } from "../../region/traffic.ts";
import { type AttemptRecord, findAttemptRecord } from "../../rpc/attempt_record.ts";
import type { WriteLockResolver } from "../context.ts";
import type { TransactionDetails, TransactionStep } from "./details.ts";
import type { TxnSession } from "../session.ts";

/** Wraps a session to record its requests and TSO waits. */
export function instrumentSession(session: TxnSession, details: TransactionDetails): TxnSession {
  const { routing, oracle, settings } = session;
  const now = (): number => settings.environment.clock.now();
  return {
    ...session,
    routing: { ...routing, sender: instrumentSender(routing.sender, { details, now }) },
    oracle: {
      get latest() {
        return oracle.latest;
      },
      timestamp: (operation) =>
        measureStep({ details, session }, { step: "timestamp" }, () => oracle.timestamp(operation)),
      waitUntilIssued: (ts, operation) => oracle.waitUntilIssued?.(ts, operation),
    },
  };
}

/** Wraps the lock resolver to record the number of locks and the time spent on them. */
export function instrumentLockResolver(
  locks: WriteLockResolver,
  { session, details }: { readonly session: TxnSession; readonly details: TransactionDetails },
): WriteLockResolver {
  const { clock } = session.settings.environment;
  return {
    lockWaits: locks.lockWaits,
    resolveForWrite: async (blockingLocks, caller, operation) => {
      const startedAt = clock.now();
      try {
        return await locks.resolveForWrite(blockingLocks, caller, operation);
      } finally {
        details.addLocks(blockingLocks.length, clock.now() - startedAt);
      }
    },
  };
}

/** A step, and the operation whose backoffs are attributed to it. */
export interface MeasuredStep {
  readonly step: TransactionStep;
  readonly operation?: Operation | undefined;
}

/** Runs a foreground step and records its duration. */
export function measureStep<T>(
  { details, session }: {
    readonly details: TransactionDetails | undefined;
    readonly session: Pick<TxnSession, "settings">;
  },
  { step, operation }: MeasuredStep,
  work: () => Promise<T>,
): Promise<T> {
  if (details === undefined) return work();
  const { clock } = session.settings.environment;
  const startedAt = clock.now();
  return (async () => {
    try {
      return await work();
    } finally {
      details.addStep(step, clock.now() - startedAt);
      if (operation !== undefined) details.addWaits(operation);
    }
  })();
}

function instrumentSender(
  sender: RequestSender,
  { details, now }: { readonly details: TransactionDetails; readonly now: () => number },
): RequestSender {
  return {
    request: (command, body, options) => sender.request(command, body, options),
    async send<I, O>(
      region: Region,
      request: RegionRequest<I, O>,
      operation: Operation,
    ): Promise<O | typeof STALE> {
      const recordResponse = details.beginRequest(request.command.name, {
        regionId: region.id,
        storeId: region.leader.store.id,
        now,
      });
      let response: O | typeof STALE = STALE;
      const records: AttemptRecord[] = request.records = [];
      try {
        response = await sender.send(region, request, operation);
        return response;
      } finally {
        recordResponse(response === STALE ? undefined : findAttemptRecord(response as object, records));
        details.addTraffic(sumTraffic(records));
        if (request.units !== undefined) details.addUnits(request.units);
      }
    },
  };
}
