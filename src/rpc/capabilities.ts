// SPDX-License-Identifier: Apache-2.0
// The table of server capabilities. This module must export nothing else: `deno task reference` generates
// "Server requirements" from its rows, and each row's comment describes the client's behavior on an older
// server.
//
// Before each request that requires a capability, the client checks the version that PD reports for the
// target store, since versions differ during a rolling upgrade. PD RPCs are sent without a check, because an
// older PD rejects them harmlessly. If an older PD would silently ignore a field, the client checks the PD
// leader's version first.

import type { Capability } from "./server_version.ts";

/** Not checked: older stores are neither tested nor rejected. */
export const TIKV_BASELINE: Capability = { server: "TiKV", name: "any use of the client", since: ["7.5"] };

/** `unsupported`. */
export const CHANGE_FEEDS: Capability = { server: "TiKV", name: "change feeds", since: ["7.5"] };

/**
 * Not checked. `locks.scan()` omits pessimistic locks that are only in memory, the default kind. Serializable
 * transactions stay correct, but do not yield to a retry that has queued for a range.
 */
export const MEMORY_LOCK_SCANS: Capability = {
  server: "TiKV",
  name: "scans of in-memory pessimistic locks",
  since: ["7.6"],
};

/** Expired locks are rolled back key by key. */
export const REGION_ROLLBACK: Capability = {
  server: "TiKV",
  name: "pessimistic rollbacks of a whole region",
  since: ["7.6"],
  // Older stores run it as a write without latches, which panics in `TaskContext::new`.
  scope: "verified",
};

/** `unsupported` at the first flush to a region that has an older replica. */
export const PIPELINED_TRANSACTIONS: Capability = {
  server: "TiKV",
  name: "pipelined transactions",
  since: ["8.1"],
  scope: "replicas",
};

/** Slow stores are detected by latency alone. */
export const HEALTH_FEEDBACK: Capability = { server: "TiKV", name: "slow score requests", since: ["8.2"] };

/** Readers check the primary lock of a pipelined transaction instead. */
export const STATUS_BROADCAST: Capability = {
  server: "TiKV",
  name: "transaction status broadcasts",
  since: ["8.4"],
};

/** `unsupported` in a region that has an older replica. */
export const SHARED_LOCKS: Capability = {
  server: "TiKV",
  name: "shared locks",
  since: ["8.5.6", "9.0.0-beta.2"],
  // An older store cannot decode the mutation, and ends the whole batch stream. It also cannot parse a stored
  // shared lock.
  scope: "replicas",
};

/** `getVersioned()` and `batchGetVersioned()` are `unsupported`. */
export const COMMIT_TIMESTAMPS: Capability = {
  server: "TiKV",
  name: "commit timestamps in reads",
  since: ["8.5.6", "9.0.0-beta.2"],
};

/** `unsupported`. Only low-level requests can set it. */
export const COMPARE_AND_DELETE: Capability = {
  server: "TiKV",
  name: "the delete flag of RawCompareAndSwap",
  // An older store ignores the flag and writes the value.
  since: ["9.0.0-beta.2"],
};

/** Not checked: an older PD is neither tested nor rejected. */
export const PD_BASELINE: Capability = { server: "PD", name: "any use of the client", since: ["7.5"] };

/** The option `consumption` is `unsupported`. */
export const GROUP_CONSUMPTION: Capability = {
  server: "PD",
  name: "the consumption of resource groups",
  since: ["7.6"],
};

/** `pd.storage.delete()` is `unsupported`. */
export const STORAGE_DELETE: Capability = {
  server: "PD",
  name: "deletion from PD's storage",
  since: ["8.0"],
};

/** One request per range, and with `withBuckets` one more per region. */
export const BATCH_REGION_SCANS: Capability = {
  server: "PD",
  name: "region scans over several ranges",
  since: ["8.2"],
};

/** Regions are loaded by scans. */
export const BATCH_REGION_LOOKUPS: Capability = {
  server: "PD",
  name: "region lookups of several keys",
  since: ["8.5.7", "9.0.0-beta.1"],
};

/** `unsupported`. */
export const MODERATED_BURST: Capability = {
  server: "PD",
  name: "moderated burst of resource groups",
  // An older PD stores the setting, but treats the burst as unlimited.
  since: ["9.0.0-beta.1"],
};

/**
 * [GC](../administration/garbage-collection.md) and barriers use service safe points. `pd.safePoints.states()`, global barriers and GC in
 * a keyspace with `hasOwnGc` are `unsupported`.
 */
export const GC_STATES: Capability = { server: "PD", name: "GC states", since: ["9.0.0-beta.2"] };

/** The keyspace is found by listing. */
export const KEYSPACE_BY_ID: Capability = {
  server: "PD",
  name: "keyspace lookups by ID",
  since: ["9.0.0-beta.2"],
};

/** Resource groups belong to the cluster: all keyspaces see, change and share the same ones. */
export const KEYSPACE_GROUPS: Capability = {
  server: "PD",
  name: "resource groups per keyspace",
  since: ["9.0.0-beta.2"],
};
