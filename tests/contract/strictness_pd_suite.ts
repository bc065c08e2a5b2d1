// SPDX-License-Identifier: Apache-2.0
// Invalid PD requests. `deno task cluster test` sends them to a real PD, which verifies the emulator.

import assert from "node:assert/strict";
import type { DescMethodUnary } from "@bufbuild/protobuf";
import { Keyspace } from "../../gen/keyspacepb_pb.ts";
import { MetaStorage } from "../../gen/meta_storagepb_pb.ts";
import { ErrorType, PD } from "../../gen/pdpb_pb.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { GRPC, RpcError } from "../../src/rpc/grpc_status.ts";
import { type Backend, type Capability, contract } from "./backend.ts";
import { type DirectCalls, directCalls } from "./direct_calls.ts";

type Method = DescMethodUnary;

/** The expected result: a gRPC status, an error in the response header, or an empty response. */
type Rejection =
  | { readonly grpc: number; readonly text: RegExp }
  | { readonly type: number; readonly text: RegExp }
  | { readonly response: Record<string, unknown> };

interface Row {
  readonly description: string;
  readonly method: Method;
  readonly needs?: readonly Capability[];
  readonly request: object;
  readonly expected: Rejection;
}

const UNKNOWN_ID = 987_654_321n;
const FUTURE_TS = 1n << 62n;
const EMPTY = new Uint8Array();
const GC_WORKER_ID = utf8Encode("gc_worker");

const pd = PD.method;
const meta = MetaStorage.method;
const NEEDS_NEW_PD: readonly Capability[] = ["new-pd"];

const ROWS: readonly Row[] = [
  {
    description: "GetStore for an unknown store",
    method: pd.getStore,
    request: { storeId: UNKNOWN_ID },
    expected: { type: ErrorType.UNKNOWN, text: /invalid store ID 987654321, not found/ },
  },
  {
    description: "GetRegionByID for an unknown region, with an empty response",
    method: pd.getRegionByID,
    request: { regionId: UNKNOWN_ID },
    expected: { response: { region: undefined, leader: undefined } },
  },
  {
    description: "GetPrevRegion for the first region, with an empty response",
    method: pd.getPrevRegion,
    request: { regionKey: EMPTY },
    expected: { response: { region: undefined, leader: undefined } },
  },
  {
    description: "SplitRegions without keys",
    method: pd.splitRegions,
    request: { splitKeys: [] },
    expected: { response: { finishedPercentage: 0n, regionsId: [] } },
  },
  {
    description: "SplitAndScatterRegions without keys",
    method: pd.splitAndScatterRegions,
    request: { splitKeys: [] },
    expected: { grpc: GRPC.UNKNOWN, text: /empty region/ },
  },
  {
    description: "ScatterRegion for one unknown region",
    method: pd.scatterRegion,
    request: { regionsId: [UNKNOWN_ID] },
    expected: { grpc: GRPC.UNKNOWN, text: /region (%v )?not found/ },
  },
  {
    description: "ScatterRegion for only unknown regions",
    method: pd.scatterRegion,
    request: { regionsId: [UNKNOWN_ID, UNKNOWN_ID + 1n] },
    expected: { grpc: GRPC.UNKNOWN, text: /empty region/ },
  },
  {
    description: "ScatterRegion for an unknown region in the legacy field",
    method: pd.scatterRegion,
    request: { regionId: UNKNOWN_ID },
    expected: { type: ErrorType.REGION_NOT_FOUND, text: /not found/ },
  },
  {
    description: "GetOperator for an unknown region",
    method: pd.getOperator,
    request: { regionId: UNKNOWN_ID },
    expected: { type: ErrorType.REGION_NOT_FOUND, text: /Not Found/ },
  },
  {
    description: "an external timestamp in the future",
    method: pd.setExternalTimestamp,
    request: { timestamp: FUTURE_TS },
    expected: { type: ErrorType.INVALID_VALUE, text: /should not be larger than global ts/ },
  },
  {
    description: "an external timestamp that does not advance",
    method: pd.setExternalTimestamp,
    request: { timestamp: 0n },
    expected: { type: ErrorType.INVALID_VALUE, text: /should be larger than current external timestamp/ },
  },
  {
    description: "a second Bootstrap",
    method: pd.bootstrap,
    request: { store: { id: 1n, address: "nowhere:1" }, region: { id: 2n } },
    expected: { type: ErrorType.ALREADY_BOOTSTRAPPED, text: /already bootstrapped/ },
  },
  {
    description: "a service safe point without a service ID",
    method: pd.updateServiceGCSafePoint,
    request: { serviceId: EMPTY, TTL: 100n, safePoint: 1000n },
    // In newer PD versions, the message ends with the (empty) barrier ID.
    expected: { grpc: GRPC.UNKNOWN, text: /empty|invalid argument for barrierID: $/ },
  },
  {
    description: "a finite TTL for the gc_worker safe point",
    method: pd.updateServiceGCSafePoint,
    request: { serviceId: GC_WORKER_ID, TTL: 10n, safePoint: 1000n },
    expected: { grpc: GRPC.UNKNOWN, text: /must be infinity/ },
  },
  {
    description: "removing the gc_worker safe point",
    method: pd.updateServiceGCSafePoint,
    request: { serviceId: GC_WORKER_ID, TTL: -1n, safePoint: 1000n },
    expected: { grpc: GRPC.UNKNOWN, text: /gc_worker/ },
  },
  {
    description: "LoadKeyspace for an unknown name",
    method: Keyspace.method.loadKeyspace,
    request: { name: "nowhere" },
    expected: { type: ErrorType.ENTRY_NOT_FOUND, text: /keyspace does not exist/ },
  },
  {
    description: "LoadKeyspaceByID for an unknown ID",
    method: Keyspace.method.loadKeyspaceByID,
    needs: NEEDS_NEW_PD,
    request: { keyspace: { case: "id", value: 424_242 } },
    expected: { type: ErrorType.ENTRY_NOT_FOUND, text: /keyspace does not exist/ },
  },
  {
    description: "a state change of an unknown keyspace",
    method: Keyspace.method.updateKeyspaceState,
    request: { keyspace: { case: "id", value: 424_242 }, state: 1 },
    expected: { type: ErrorType.ENTRY_NOT_FOUND, text: /keyspace does not exist/ },
  },
  {
    description: "a state change of the default keyspace",
    method: Keyspace.method.updateKeyspaceState,
    request: { keyspace: { case: "id", value: 0 }, state: 1 },
    expected: { type: ErrorType.UNKNOWN, text: /keyspace/ },
  },
  {
    description: "a meta storage Get without a key",
    method: meta.get,
    request: { key: EMPTY },
    expected: { type: 1, text: /key is not provided/ },
  },
  {
    description: "a meta storage Put without a key",
    method: meta.put,
    request: { key: EMPTY, value: EMPTY },
    expected: { type: 1, text: /key is not provided/ },
  },
  {
    description: "a meta storage Delete without a key",
    method: meta.delete,
    request: { key: EMPTY },
    expected: { type: 1, text: /key is not provided/ },
  },
  {
    description: "a meta storage Put with an unknown lease",
    method: meta.put,
    request: { key: utf8Encode("/strictness"), value: EMPTY, lease: 77n },
    expected: { type: 1, text: /requested lease not found/ },
  },
  {
    description: "a meta storage Get at a future revision",
    method: meta.get,
    request: { key: utf8Encode("/strictness"), revision: 1n << 50n },
    expected: { type: 1, text: /required revision is a future revision/ },
  },
  {
    description: "unknown global config items individually",
    method: pd.loadGlobalConfig,
    request: { names: ["nowhere"], configPath: "/global/config/strictness" },
    expected: {
      response: {
        revision: 0n,
        items: [{
          $typeName: "pdpb.GlobalConfigItem",
          name: "nowhere",
          value: "",
          kind: 0,
          payload: EMPTY,
          error: {
            $typeName: "pdpb.Error",
            type: ErrorType.GLOBAL_CONFIG_NOT_FOUND,
            message: "key nowhere not found",
          },
        }],
      },
    },
  },
];

/** RPCs that validate the cluster ID. */
const CHECKS_CLUSTER_ID: readonly {
  readonly methods: readonly Method[];
  readonly needs?: readonly Capability[];
}[] = [
  {
    methods: [
      pd.allocID,
      pd.bootstrap,
      pd.getAllStores,
      pd.getClusterConfig,
      pd.getExternalTimestamp,
      pd.getGCSafePoint,
      pd.getMinTS,
      pd.getOperator,
      pd.getPrevRegion,
      pd.getRegion,
      pd.getRegionByID,
      pd.getStore,
      pd.isBootstrapped,
      pd.scanRegions,
      pd.scatterRegion,
      pd.setExternalTimestamp,
      pd.splitAndScatterRegions,
      pd.splitRegions,
      pd.updateGCSafePoint,
      pd.updateServiceGCSafePoint,
      Keyspace.method.getAllKeyspaces,
      Keyspace.method.loadKeyspace,
      Keyspace.method.updateKeyspaceState,
    ],
  },
  { needs: ["batch-scan"], methods: [pd.batchScanRegions] },
  {
    needs: NEEDS_NEW_PD,
    methods: [
      pd.advanceGCSafePoint,
      pd.advanceTxnSafePoint,
      pd.deleteGCBarrier,
      pd.deleteGlobalGCBarrier,
      pd.getAllKeyspacesGCStates,
      pd.getGCState,
      pd.setGCBarrier,
      pd.setGlobalGCBarrier,
      Keyspace.method.loadKeyspaceByID,
    ],
  },
];

/** RPCs that ignore the cluster ID. */
const IGNORES_CLUSTER_ID: readonly Method[] = [
  pd.getMembers,
  pd.getClusterInfo,
  pd.isSnapshotRecovering,
  pd.loadGlobalConfig,
  pd.storeGlobalConfig,
];

async function withCalls(
  fixture: { readonly cluster: Parameters<typeof directCalls>[0] },
  body: (calls: DirectCalls) => Promise<void>,
): Promise<void> {
  const calls = await directCalls(fixture.cluster);
  try {
    await body(calls);
  } finally {
    await calls.close();
  }
}

function hasCode(code: number, text: RegExp, description: string): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof RpcError, `${description}: ${error}`);
    assert.equal(error.code, code, description);
    assert.match(error.message, text, description);
    return true;
  };
}

/** Returns another cluster's ID and 0 (unset). */
function wrongIds({ clusterId }: DirectCalls): readonly bigint[] {
  return [clusterId + 1n, 0n];
}

export function strictnessPdSuite(backend: Backend): void {
  for (const { description, method, needs = [], request, expected } of ROWS) {
    contract(backend, `PD rejects ${description}`, { needs }, async (fixture) => {
      await withCalls(fixture, async (calls) => {
        const sent = { header: { clusterId: calls.clusterId }, ...request } as never;
        const pending = calls.unary(calls.pdAddress, method, sent);
        if ("grpc" in expected) {
          return await assert.rejects(pending, hasCode(expected.grpc, expected.text, description));
        }
        const response = await pending as unknown as Record<string, unknown>;
        if ("response" in expected) {
          const actual = Object.fromEntries(
            Object.keys(expected.response).map((name) => [name, response[name]]),
          );
          return assert.deepEqual(actual, expected.response);
        }
        const { error } = response["header"] as { error?: { type: number; message: string } };
        assert.equal(error?.type, expected.type);
        assert.match(error?.message ?? "", expected.text);
      });
    });
  }

  for (const { methods, needs = [] } of CHECKS_CLUSTER_ID) {
    const name = needs.length === 0
      ? "PD rejects RPCs with a wrong cluster ID"
      : `PD rejects ${needs} RPCs with a wrong cluster ID`;
    contract(backend, name, { needs }, async (fixture) => {
      await withCalls(fixture, async (calls) => {
        for (const method of methods) {
          for (const clusterId of wrongIds(calls)) {
            const sent = { header: { clusterId } } as never;
            const isExpected = hasCode(
              GRPC.FAILED_PRECONDITION,
              new RegExp(`mismatch cluster id, need ${calls.clusterId} but got ${clusterId}`),
              method.name,
            );
            await assert.rejects(calls.unary(calls.pdAddress, method, sent), isExpected);
          }
        }
      });
    });
  }

  contract(backend, "PD serves discovery and global config RPCs with any cluster ID", {}, async (fixture) => {
    await withCalls(fixture, async (calls) => {
      for (const method of IGNORES_CLUSTER_ID) {
        for (const clusterId of wrongIds(calls)) {
          await calls.unary(calls.pdAddress, method, { header: { clusterId } } as never);
        }
      }
    });
  });

  contract(backend, "PD fails a TSO stream with a wrong cluster ID or a zero count", {}, async (fixture) => {
    await withCalls(fixture, async (calls) => {
      for (const clusterId of wrongIds(calls)) {
        const isExpected = hasCode(GRPC.FAILED_PRECONDITION, /mismatch cluster id/, "Tso");
        await assert.rejects(
          calls.first(calls.pdAddress, pd.tso, { header: { clusterId }, count: 1 }),
          isExpected,
        );
      }
      const header = { clusterId: calls.clusterId };
      const isExpected = hasCode(GRPC.UNKNOWN, /tso count should be positive/, "Tso");
      await assert.rejects(calls.first(calls.pdAddress, pd.tso, { header, count: 0 }), isExpected);
      assert.equal((await calls.first(calls.pdAddress, pd.tso, { header, count: 3 })).count, 3);
    });
  });

  contract(backend, "AllocID echoes the requested count", { needs: NEEDS_NEW_PD }, async (fixture) => {
    await withCalls(fixture, async (calls) => {
      const header = { clusterId: calls.clusterId };
      assert.equal((await calls.unary(calls.pdAddress, pd.allocID, { header })).count, 0);
      assert.equal((await calls.unary(calls.pdAddress, pd.allocID, { header, count: 3 })).count, 3);
    });
  });
}
