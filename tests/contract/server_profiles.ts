// SPDX-License-Identifier: Apache-2.0
// What well-known servers lack, for TIKV_SERVER_PROFILE. The latest TiKV and PD need no profile.

import type { Capability } from "./backend.ts";

/** What each kind of server lacks, with the reason. */
export const SERVER_PROFILES: Readonly<Record<string, Readonly<Partial<Record<Capability, string>>>>> = {
  "v8.5": { "new-pd": "PD 8.5 has no GC states", "api-v3": "TiKV 8.5 rejects it as an invalid enum value" },
  // A real placement driver, and a store for tests over an engine without Raft.
  unistore: {
    "no-ttl": "its raw engine keeps a TTL in every API version",
    "strict-api": "it asks neither for the API version nor for the prefix of keys nor for the column family",
    "size-limits": "it takes keys and values of any size",
    "cluster-checks": "its stores do not ask which cluster is meant; its PD does",
    "stored-keys": "it tells of keys as they were sent",
    "conflict-keys": "it leaves the key of such a conflict empty",
    "split-checks": "it drops split keys that are outside the region, and says so in a text only",
    "range-checks": "it does not ask whether a range that is deleted is in the region",
    "pair-errors": "it refuses a whole batch for one key that is not in the region",
    "new-pd": "its PD is of version 8.1",
    "batch-scan": "its PD is of version 8.1",
    "reverse-snapshots": "its scans from the end show what is newest, whatever timestamp is asked for",
    "memory-locks":
      "while it commits in one phase, or prewrites an async commit, readers and conflicts pass unseen",
    "secondary-checks": "who finds a key of an async commit missing leaves no trace of it",
    "lock-records": "it finds no conflict with a key that was only locked",
    "flushed-keys": "an insert looks at what is committed only, and not at earlier flushes",
    "shared-locks": "it takes a shared lock for an exclusive one",
    "missing-keys": "it has no empty values, and tells of a key that is not there as if it had one",
    "txn-size": "its locks do not record the size of their transaction",
    "txn-checksum": "its coprocessor returns a constant checksum",
    "change-feed": "it does not tell of changes",
    "commit-ts": "it does not tell when a value was committed",
    "peer-checks": "its replicas are one engine: it serves any of them, and refuses every other epoch",
  },
};
