// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { PD } from "../../../gen/pdpb_pb.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { bytes, text, unary } from "../../helpers/gen_client.ts";

const clock = new ManualClock();

/** Encodes a short length-delimited protobuf field. */
function field(fieldNumber: number, value: Uint8Array): number[] {
  return [fieldNumber << 3 | 2, value.length, ...value];
}

async function call(cluster: Playground, method: string, ...fields: number[][]): Promise<string> {
  const { transport, pd: [address = ""] } = cluster.connectOptions();
  const path = `/etcdserverpb.${method}`;
  const options = { deadline: Deadline.never(clock) };
  const response = await transport.unary(
    { address, kind: "pd" },
    path,
    Uint8Array.from(fields.flat()),
    options,
  );
  return text(response.message);
}

test("etcd MemberList returns every PD member and its URL", async () => {
  await using cluster = await Playground.start({ pdMembers: 3, clock });
  const members = await call(cluster, "Cluster/MemberList");
  for (const { name, url } of cluster.members()) assert.ok(members.includes(name) && members.includes(url));
});

test("etcd Range returns stored keys by exact key or by range", async () => {
  await using cluster = await Playground.start({ clock });
  for (const key of ["/a/1", "/a/2", "/b"]) {
    await call(cluster, "KV/Put", field(1, bytes(key)), field(2, bytes(`value${key}`)));
  }
  const singleKeyResponse = await call(cluster, "KV/Range", field(1, bytes("/a/1")));
  assert.ok(singleKeyResponse.includes("value/a/1") && !singleKeyResponse.includes("value/a/2"));
  const prefixResponse = await call(cluster, "KV/Range", field(1, bytes("/a/")), field(2, bytes("/a0")));
  assert.ok(prefixResponse.includes("value/a/2") && !prefixResponse.includes("value/b"));
  const unboundedResponse = await call(
    cluster,
    "KV/Range",
    field(1, bytes("/a/2")),
    field(2, new Uint8Array(1)),
  );
  assert.ok(unboundedResponse.includes("value/b") && !unboundedResponse.includes("value/a/1"));
  await assert.rejects(call(cluster, "KV/Txn"), { code: 12 });
});

test("etcd exposes the unified and the keyspace-level transaction safe points", async () => {
  await using cluster = await Playground.start({ apiVersion: "v2", clock });
  const keyspace = cluster.createKeyspace("own", { config: { gc_management_type: "keyspace_level" } });
  const { transport, pd: [address = ""] } = cluster.connectOptions();
  const advance = (keyspaceId: number, target: bigint) =>
    unary(transport, address, PD.method.advanceTxnSafePoint, {
      header: { clusterId: cluster.clusterId },
      keyspaceScope: { keyspace: { case: "keyspaceId", value: keyspaceId } },
      target,
    });
  await advance(0xffff_ffff, 4711n);
  await advance(keyspace.id, 815n);
  const path = "/tidb/store/gcworker/saved_safe_point";
  const unifiedSafePoint = await call(cluster, "KV/Range", field(1, bytes(path)));
  assert.ok(unifiedSafePoint.endsWith("4711 \u0001"), JSON.stringify(unifiedSafePoint));
  const keyspaceSafePoint = await call(
    cluster,
    "KV/Range",
    field(1, bytes(`/keyspaces/tidb/${keyspace.id}${path}`)),
  );
  assert.ok(keyspaceSafePoint.endsWith("815 \u0001"), JSON.stringify(keyspaceSafePoint));
});
