// SPDX-License-Identifier: Apache-2.0
// RPCs and fields that an older PD lacks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
import { type PdNetwork, pdNetwork, pdSetup } from "../../helpers/scripted_pd.ts";
import { Pd } from "../../../src/pd/client.ts";

async function connectTo(version: string): Promise<Pick<PdNetwork, "clock" | "cluster"> & { pd: Pd }> {
  const { clock, cluster, options } = pdNetwork();
  const original = cluster.membersResponse.bind(cluster);
  cluster.membersResponse = (scheme) => {
    const response = original(scheme);
    for (const member of response["members"] as { binaryVersion: string }[]) member.binaryVersion = version;
    return response;
  };
  return { clock, cluster, pd: await clock.run(Pd.connect(cluster.addresses, options)) };
}

test("the error for an RPC that PD does not implement includes the required and actual PD versions", async () => {
  const { clock, cluster, pd } = await connectTo("v7.5.7");
  cluster.on["Delete"] = () => ({ grpc: GRPC.UNIMPLEMENTED, text: "unknown method Delete" });
  const error = await rejectsKind(clock.run(pd.storage.delete("/app/a")), "unsupported");
  assert.match(error.message, /PD 8\.0 or later.*runs v7\.5\.7/);
  await clock.run(pd.close());
});

test("resource group fields that an older PD would ignore are rejected without an RPC", async () => {
  const { clock, cluster, pd } = await connectTo("v7.5.7");
  const { resourceGroups: groups } = pd;
  const calls = [
    [() => groups.add("a", { unitsPerSecond: 1, burst: "moderated" }), /PD 9\.0/],
    [() => groups.change("a", { burst: "moderated" }), /PD 9\.0/],
    [() => groups.get("a", { consumption: true }), /PD 7\.6/],
    [() => groups.list({ consumption: true }), /PD 7\.6/],
  ] as const;
  for (const [call, version] of calls) {
    assert.match((await rejectsKind(clock.run<unknown>(call()), "unsupported")).message, version);
  }
  assert.deepEqual(cluster.callsOf("GetResourceGroup"), []);
  await clock.run(pd.close());
});

test("pd.regions() loads buckets one region at a time if BatchScanRegions is unimplemented", async () => {
  const { clock, cluster, pd } = await pdSetup();
  const region = { id: 10n, regionEpoch: { confVer: 1n, version: 1n }, peers: [{ id: 11n, storeId: 1n }] };
  const buckets = { version: 5n, keys: ["", "c", ""].map((key) => utf8Encode(key)) };
  cluster.on["BatchScanRegions"] = () => ({ grpc: GRPC.UNIMPLEMENTED, text: "unknown method" });
  cluster.on["ScanRegions"] = () => ({ regions: [{ region }] });
  cluster.on["GetRegionByID"] = () => ({ region, buckets });
  const regions = await clock.run(Array.fromAsync(pd.regions({}, { withBuckets: true })));
  assert.deepEqual(regions.map((loadedRegion) => loadedRegion.buckets), [buckets]);
  await clock.run(pd.close());
});
