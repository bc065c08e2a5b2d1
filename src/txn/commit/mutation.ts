// SPDX-License-Identifier: Apache-2.0

import { hasFlag, KEY_FLAG, type KeyFlags } from "../buffer/key_flags.ts";
import type { PendingWrite } from "../buffer/buffer_store.ts";

/** The mutation of one key in a prewrite. */
export interface CommitMutation {
  readonly op: "put" | "insert" | "delete" | "lock" | "shared-lock" | "check-not-exists";
  readonly key: Uint8Array;
  /** Set for `put` and `insert`; dropped after the prewrite. */
  value?: Uint8Array | undefined;
  readonly assertion: "none" | "exists" | "not-exists";
  /** The prewrite's `pessimistic_actions` entry: verify the pessimistic lock, check constraints, or skip. */
  readonly check: "none" | "lock" | "constraint";
}

/** The buffered state of a key at commit. */
export interface BufferedKey {
  readonly isPessimistic: boolean;
  readonly flags: KeyFlags;
  readonly write: PendingWrite;
  /** The pessimistic lock that the transaction holds, or will acquire, on the key. */
  readonly lock: "none" | "exclusive" | "shared";
  /** The caller's filter excludes the write from the commit. */
  readonly isFiltered: boolean;
}

/**
 * Returns the mutation type for a key, or undefined to omit the key.
 *
 * A locked key gets at least a Lock mutation, so that the commit releases the lock and fails if it was lost.
 * (client-go leaks the lock of a filtered delete.)
 */
export function opOf(buffered: BufferedKey): CommitMutation["op"] | undefined {
  const { isPessimistic, flags, write, isFiltered } = buffered;
  if (isFiltered || write.kind === "lock-only") return LOCK_OPS[buffered.lock];
  const isPresumed = hasFlag(flags, KEY_FLAG.presumeNotExists);
  if (write.kind === "value") return isPresumed ? "insert" : "put";
  // Inserted and then deleted: only the uniqueness check remains.
  if (isPresumed && !isPessimistic) return "check-not-exists";
  return hasFlag(flags, KEY_FLAG.newlyInserted) ? LOCK_OPS[buffered.lock] : "delete";
}

/** Returns the key's assertion. Both flags together mean "unknown". */
export function assertionOf(flags: KeyFlags): CommitMutation["assertion"] {
  const exists = hasFlag(flags, KEY_FLAG.assertExist);
  const isAbsent = hasFlag(flags, KEY_FLAG.assertNotExist);
  if (exists === isAbsent) return "none";
  return exists ? "exists" : "not-exists";
}

/** Returns the pessimistic action for a key. */
export function pessimisticActionOf({ isPessimistic, flags, lock }: BufferedKey): CommitMutation["check"] {
  if (!isPessimistic) return "none";
  if (lock !== "none") return "lock";
  return hasFlag(flags, KEY_FLAG.needConstraintCheckInPrewrite) ? "constraint" : "none";
}

const LOCK_OPS = {
  "none": undefined,
  "exclusive": "lock",
  "shared": "shared-lock",
} as const satisfies Readonly<Record<BufferedKey["lock"], CommitMutation["op"] | undefined>>;

/** The size of a mutation for batching, in bytes. */
export function sizeOfMutation({ key, value }: CommitMutation): number {
  return key.length + (value?.length ?? 0);
}
