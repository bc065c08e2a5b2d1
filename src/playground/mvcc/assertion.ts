// SPDX-License-Identifier: Apache-2.0

import { Assertion } from "../../../gen/kvrpcpb_pb.ts";
import { rawKey } from "./lock_info.ts";
import { MvccError } from "./mvcc_error.ts";
import type { MvccTxn } from "./mvcc_txn.ts";
import type { PrewriteMutation, PrewriteProperties } from "./prewrite_types.ts";
import type { Version } from "./records.ts";
import { MAX_TS } from "./records.ts";
import { latestPut } from "./versions.ts";

/** The result of the constraint check, which the assertion check reuses. */
export interface AssertionInput {
  /** The newest version, if `isLoaded`. */
  readonly newest: Version | undefined;
  readonly isLoaded: boolean;
  /** Runs the skipped constraint check, because a write conflict takes precedence over a failed assertion. */
  readonly checkNewer: () => void;
}

/** Throws AssertionFailed if the key contradicts the mutation's assertion (`check_assertion`). */
export function checkAssertion(
  txn: MvccTxn,
  { startTs, assertionLevel }: PrewriteProperties,
  { assertion, key }: PrewriteMutation,
  { newest, isLoaded, checkNewer }: AssertionInput,
): void {
  if (assertion === "none" || assertionLevel === "off") return;
  if (assertionLevel !== "strict" && !isLoaded) return;
  const isCollected = newest?.write.gcFence !== undefined && newest.write.gcFence !== 0n;
  let version = isCollected ? undefined : newest;
  const isData = version === undefined || version.write.kind === "put" || version.write.kind === "delete";
  if (!isLoaded || !isData) version = latestPut(txn.cfs, key, version?.commitTs ?? MAX_TS, startTs);
  const exists = version !== undefined && version.write.kind === "put";
  if (assertion === "exist" ? exists : !exists) return;
  checkNewer();
  throw new MvccError({
    kind: "assertion-failed",
    startTs,
    key: rawKey(key),
    assertion: assertion === "exist" ? Assertion.Exist : Assertion.NotExist,
    existingStartTs: version?.write.startTs ?? 0n,
    existingCommitTs: version?.commitTs ?? 0n,
  });
}
