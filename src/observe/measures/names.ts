// SPDX-License-Identifier: Apache-2.0
// Maps this client's names to the values of client-go's `type` label.

/** The label of a transaction or snapshot call; undefined if client-go does not measure it. */
export function txnType(operation: string): string | undefined {
  const [apiName, name = ""] = operation.split(".");
  return apiName === "txn" || apiName === "snapshot" ? TXN_TYPES[name] : undefined;
}

export function rawType(operation: string): string | undefined {
  const [apiName, name = ""] = operation.split(".");
  return apiName === "raw" ? RAW_TYPES[name] ?? toSnakeCase(name) : undefined;
}

/** The label of a store RPC, without the `Kv` prefix. */
export function commandType(method: string): string {
  return method.startsWith("Kv") || method.startsWith("KV") ? method.slice(2) : method;
}

/** The label of a failed request: the error kind, or client-go's name for `other` and `closed`. */
export function requestErrorType(error: string | undefined): string {
  if (error === "other") return "context-canceled";
  return error === "closed" ? "shutting-down" : error ?? "unknown";
}

export function backoffType(reason: string): string {
  return BACKOFF_TYPES[reason] ?? reason;
}

/** The label of a region error, from its field in `errorpb.Error`. */
export function regionErrorType(field: string): string {
  return field === "isWitness" ? "peer_is_witness" : toSnakeCase(field);
}

function toSnakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

const TXN_TYPES: Readonly<Record<string, string>> = {
  get: "get",
  has: "get",
  batchGet: "batch_get",
  commit: "commit",
  rollback: "rollback",
  lock: "lock_keys",
  getForUpdate: "lock_keys",
  hasForUpdate: "lock_keys",
  batchGetForUpdate: "lock_keys",
  scanForUpdate: "lock_keys",
};

const RAW_TYPES: Readonly<Record<string, string>> = {
  scan: "raw_scan",
  checksum: "raw_checksum",
  compareAndSwap: "raw_compare_and_swap",
};

const BACKOFF_TYPES: Readonly<Record<string, string>> = {
  txnLockFast: "tikvLockFast",
  tikvServerBusy: "serverBusy",
};
