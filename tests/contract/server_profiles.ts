// SPDX-License-Identifier: Apache-2.0

import type { Capability } from "./backend.ts";

/** Missing capabilities by TIKV_SERVER_PROFILE. The latest TiKV and PD need no profile. */
export const SERVER_PROFILES: Readonly<Record<string, Readonly<Partial<Record<Capability, string>>>>> = {
  "v8.5": { "new-pd": "PD 8.5 has no GC states", "api-v3": "TiKV 8.5 rejects it as an invalid enum value" },
  // A real PD with TiDB's test store, which has no Raft.
  unistore: {
    "no-ttl": "its raw engine supports TTL in every API version",
    "strict-api": "it does not check the API version, key prefix or column family",
    "size-limits": "it accepts keys and values of any size",
    "cluster-checks": "only its PD checks the cluster ID",
    "stored-keys": "it reports keys as they were sent",
    "conflict-keys": "it leaves the key of such a conflict empty",
    "split-checks": "it drops split keys outside the region and reports that only in a message",
    "range-checks": "it does not check that a deleted range is in the region",
    "pair-errors": "it rejects a whole batch if one key is outside the region",
    "new-pd": "its PD is of version 8.1",
    "batch-scan": "its PD is of version 8.1",
    "reverse-snapshots": "its reverse scans ignore the timestamp and return the latest data",
    "memory-locks": "it has no in-memory locks for 1PC and async commit",
    "secondary-checks": "its CheckSecondaryLocks writes no rollback record",
    "lock-records": "its Lock records cause no write conflicts",
    "flushed-keys": "an insert checks only committed data, not earlier flushes",
    "shared-locks": "it treats a shared lock as exclusive",
    "missing-keys": "it reports a missing key as an empty value",
    "txn-size": "its locks do not record the size of their transaction",
    "txn-checksum": "its coprocessor returns a constant checksum",
    "change-feed": "it has no CDC",
    "commit-ts": "its reads do not return the commit timestamp",
    "peer-checks": "its replicas share one engine: it accepts any peer and rejects any epoch mismatch",
  },
};
