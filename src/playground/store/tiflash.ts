// SPDX-License-Identifier: Apache-2.0
// TiFlash stores, which PD lists alongside TiKV's and which hold learners. They expose the Tikv service but
// implement almost none of it (`dbms/src/Flash/FlashService.h` of TiFlash).

import { create, toBinary } from "@bufbuild/protobuf";
import { IsAliveResponseSchema } from "../../../gen/mpp_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import type { Service } from "../../rpc/server.ts";
import type { Cluster } from "../state/cluster.ts";

export function isTiFlash(labels: ReadonlyMap<string, string> | undefined): boolean {
  const engine = labels?.get("engine");
  return engine === "tiflash" || engine === "tiflash_compute";
}

/** Serves only IsAlive and the health service; analytical queries are not emulated. */
export function createTiFlashService(cluster: Cluster, storeId: bigint, health: Service): Service {
  const { name, parent, output } = Tikv.method.isAlive;
  return (call) => {
    const [, service = "", method = ""] = call.path.split("/");
    if (service !== parent.typeName) return health(call);
    cluster.counts.add(method, `store-${storeId}`);
    if (method !== name) {
      call.end({ code: GRPC.UNIMPLEMENTED, message: "" });
      return { onMessage: () => {} };
    }
    return {
      onMessage: () => {},
      onEnd: () => {
        call.send(toBinary(output, create(IsAliveResponseSchema, { available: true })));
        call.end();
      },
    };
  };
}
