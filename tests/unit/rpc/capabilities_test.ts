// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { CAPABILITY_BY_RPC } from "../../../src/pd/connection/rpc_versions.ts";
import { REGION_ROLLBACK, SHARED_LOCKS } from "../../../src/rpc/capabilities.ts";
import { COMMANDS } from "../../../src/rpc/commands/table.ts";
import { describeRequirement, supports } from "../../../src/rpc/server_version.ts";

test("supports() compares versions numerically and handles backports per major version", () => {
  const supportedVersions = [
    "8.5.6",
    "v8.5.7",
    "8.5.10",
    "8.5.6-20260228-28890b9",
    "8.5.6+build",
    "8.10.0",
    "9.0.0",
  ];
  const laterVersions = [
    "9.0.0-beta.2",
    "v9.0.0-beta.2.pre-12-gabc",
    "9.0.0-beta.10",
    "9.0.0-rc.1",
    "10.0.0-alpha",
  ];
  const unsupportedVersions = [
    "6.5.12",
    "7.5.7",
    "8.1.2",
    "8.5.5",
    "8.5.6-alpha",
    "9.0.0-alpha",
    "9.0.0-beta.1",
  ];
  const actual = [...supportedVersions, ...laterVersions, ...unsupportedVersions].filter((version) =>
    supports(version, SHARED_LOCKS)
  );
  assert.deepEqual(actual, [...supportedVersions, ...laterVersions]);
});

test("an unknown version is assumed to support every capability except those whose requests crash older stores", () => {
  for (const version of [undefined, "", "None"]) {
    assert.deepEqual([supports(version, SHARED_LOCKS), supports(version, REGION_ROLLBACK)], [true, false]);
  }
});

test("describeRequirement() reports the minimum version for the server's major version", () => {
  assert.deepEqual(
    ["7.5.1", "8.5.5", "9.0.0-beta.1"].map((version) =>
      describeRequirement(SHARED_LOCKS, { node: "store 4", version })
    ),
    [
      "TiKV 8.5.6 or later is required for shared locks, but store 4 runs 7.5.1",
      "TiKV 8.5.6 or later is required for shared locks, but store 4 runs 8.5.5",
      "TiKV 9.0.0-beta.2 or later is required for shared locks, but store 4 runs 9.0.0-beta.1",
    ],
  );
});

test("the store RPCs that TiKV 7.5 lacks, and no others, have a minimum version", () => {
  const minVersions = Object.values(COMMANDS).flatMap(({ name, since }) =>
    since === undefined ? [] : [[name, since]]
  );
  assert.deepEqual(Object.fromEntries(minVersions), {
    BroadcastTxnStatus: "8.4",
    GetHealthFeedback: "8.2",
    KvBufferBatchGet: "8.1",
    KvFlush: "8.1",
  });
});

test("every PD RPC that the client calls is either in PD 7.5 or has a minimum version", () => {
  const source = fileURLToPath(new URL("../../../src", import.meta.url));
  const calledRpcs = readdirSync(source, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts") && !file.startsWith("playground"))
    .flatMap((file) =>
      [...readFileSync(join(source, file), "utf8").matchAll(PD_RPC)].map(([, name]) => name)
    );
  assert.deepEqual([...new Set(calledRpcs)].sort(), [...IN_PD_7_5, ...Object.keys(CAPABILITY_BY_RPC)].sort());
});

const PD_RPC = /compact\.(?:PD|Keyspace|MetaStorage|ResourceManager|TSO)_(\w+)/g;

/** Add an RPC here only after finding its handler in the source of PD v7.5.0. */
const IN_PD_7_5 =
  `AcquireTokenBuckets AddResourceGroup DeleteResourceGroup FindGroupByKeyspaceID Get GetAllKeyspaces
  GetAllStores GetClusterInfo GetExternalTimestamp GetGCSafePoint GetMembers GetMinTS GetOperator GetPrevRegion
  GetRegion GetRegionByID GetResourceGroup GetStore ListResourceGroups LoadGlobalConfig LoadKeyspace
  ModifyResourceGroup Put ScanRegions ScatterRegion SetExternalTimestamp SplitAndScatterRegions SplitRegions
  StoreGlobalConfig Tso UpdateGCSafePoint UpdateKeyspaceState UpdateServiceGCSafePoint Watch`.split(/\s+/);
