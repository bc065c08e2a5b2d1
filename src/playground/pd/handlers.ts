// SPDX-License-Identifier: Apache-2.0

import type { Service } from "../../rpc/server.ts";
import { addHealth } from "../service/health.ts";
import { ServiceTable } from "../service/table.ts";
import type { ServiceKind } from "../state/services.ts";
import type { PdHandlerContext } from "./call.ts";
import { addClusterMethods } from "./cluster.ts";
import { withEtcd } from "./etcd.ts";
import { addGcMethods } from "./gc.ts";
import { CLUSTER_ROUTES } from "./http/cluster.ts";
import { REGION_ROUTES } from "./http/regions.ts";
import { type ApiRoutes, withHttpApi } from "./http/router.ts";
import { RULE_ROUTES } from "./http/rules.ts";
import { SCHEDULE_ROUTES } from "./http/schedule.ts";
import { addKeyspaceMethods } from "./keyspaces.ts";
import { addMetaMethods } from "./meta_storage.ts";
import { addRegionMethods, addRouterMethods } from "./regions.ts";
import { addResourceManagerMethods } from "./resource_manager.ts";
import { createTsoService } from "./tso_service.ts";

/** The gRPC and HTTP services of one PD member. */
export function createPdService(scope: PdHandlerContext): Service {
  const table = new ServiceTable();
  addClusterMethods(table, scope);
  addRegionMethods(table, scope);
  addKeyspaceMethods(table, scope);
  addGcMethods(table, scope);
  addMetaMethods(table, scope);
  addResourceManagerMethods(table, scope);
  addHealth(table, scope.cluster, {
    storeId: undefined,
    member: scope.member.name,
    disconnect: () => scope.disconnect(),
  });
  return withHttpApi(scope, ROUTES, withEtcd(scope.cluster, table.service()));
}

export function createMicroservice(kind: ServiceKind, scope: PdHandlerContext): Service {
  if (kind === "tso") return createTsoService(scope);
  const table = new ServiceTable();
  if (kind === "router") addRouterMethods(table, scope);
  else addResourceManagerMethods(table, scope, { isService: true });
  addHealth(table, scope.cluster, {
    storeId: undefined,
    member: scope.member.name,
    disconnect: () => scope.disconnect(),
  });
  return table.service();
}

const ROUTES: ApiRoutes = { ...CLUSTER_ROUTES, ...REGION_ROUTES, ...RULE_ROUTES, ...SCHEDULE_ROUTES };
