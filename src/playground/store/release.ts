// SPDX-License-Identifier: Apache-2.0
// Emulates how older TiKV releases handle newer requests. Derived from the sources of those releases,
// independently of the client's capability table.

import type { Message } from "@bufbuild/protobuf";
import { Op } from "../../../gen/kvrpcpb_pb.ts";
import { Panic } from "../errors.ts";
import type { StoreCommand, StoreScope } from "./command.ts";

export function isUnsupportedCommand(scope: StoreScope, { method }: StoreCommand): boolean {
  return versionNumber(scope) < (FIRST_RELEASE[method.name] ?? 0);
}

/** Whether the request has an enum value that the store's TiKV version cannot decode. */
export function isUndecodable(scope: StoreScope, request: Message): boolean {
  const { mutations } = request as { readonly mutations?: readonly { readonly op: Op }[] };
  return mutations !== undefined && isBefore856(scope) &&
    mutations.some(({ op }) => op === Op.SharedLock || op === Op.SharedPessimisticLock);
}

/**
 * Returns the request without the fields that the store's release ignores. Throws a `Panic` if the request
 * crashes that release.
 */
export function dropUnsupportedFields(scope: StoreScope, request: Message): Message {
  if (request.$typeName === "kvrpcpb.PessimisticRollbackRequest" && versionNumber(scope) < 7_06_00) {
    const { keys } = request as Message & { readonly keys: readonly Uint8Array[] };
    if (keys.length === 0) {
      throw new Panic("write lock is expected for command kv::command::pessimistic_rollback");
    }
  }
  const fields: Message & { readonly needCommitTs?: boolean; readonly delete?: boolean } = request;
  const clearedFields = fields.needCommitTs === true && isBefore856(scope)
    ? { needCommitTs: false }
    : fields.delete === true && versionNumber(scope) < 9_00_00
    ? { delete: false }
    : undefined;
  return clearedFields === undefined ? request : { ...request, ...clearedFields };
}

/** Whether the store lacks the features added in 8.5.6. That includes 9.0.0-beta.1, which predates 8.5.6. */
function isBefore856(scope: StoreScope): boolean {
  return versionNumber(scope) < 8_05_06 || versionOf(scope).includes("9.0.0-beta.1");
}

/** The store's version as a number: 8.5.6 is `8_05_06`. An unparsable version counts as the latest. */
function versionNumber(scope: StoreScope): number {
  const match = /^v?(\d+)\.(\d+)\.(\d+)/.exec(versionOf(scope));
  return match === null ? Infinity : Number(match[1]) * 10_000 + Number(match[2]) * 100 + Number(match[3]);
}

function versionOf({ cluster, storeId }: StoreScope): string {
  return cluster.stores.get(storeId)?.version ?? cluster.storeVersion;
}

const FIRST_RELEASE: Readonly<Record<string, number>> = {
  KvFlush: 8_00_00,
  KvBufferBatchGet: 8_00_00,
  GetHealthFeedback: 8_02_00,
  BroadcastTxnStatus: 8_04_00,
};
