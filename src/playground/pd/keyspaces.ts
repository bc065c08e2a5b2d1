// SPDX-License-Identifier: Apache-2.0

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  GetAllKeyspacesResponseSchema,
  Keyspace as KeyspaceService,
  type KeyspaceMetaSchema,
  LoadKeyspaceResponseSchema,
  UpdateKeyspaceStateResponseSchema,
} from "../../../gen/keyspacepb_pb.ts";
import { ErrorType } from "../../../gen/pdpb_pb.ts";
import type { ServiceTable } from "../service/table.ts";
import type { Keyspace } from "../state/keyspaces.ts";
import { errorHeader, okHeader, type PdHandlerContext, pdUnary } from "./call.ts";

export function addKeyspaceMethods(table: ServiceTable, scope: PdHandlerContext): void {
  const { cluster } = scope;
  const { keyspaces, pdLag } = cluster;
  const { method } = KeyspaceService;
  const notFoundResponse = () => ({ header: errorHeader(cluster, ErrorType.ENTRY_NOT_FOUND, NOT_FOUND) });
  const keyspaceResponse = (keyspace: Keyspace | undefined) =>
    keyspace === undefined
      ? notFoundResponse()
      : { header: okHeader(cluster), keyspace: keyspaceMessage(keyspace) };

  pdUnary(table, scope, method.loadKeyspace, {
    role: "leader",
    handler: ({ name }) => {
      const keyspace = pdLag.view(keyspaces.byName(name));
      const isHidden = keyspace !== undefined && cluster.hidesKeyspace(keyspace.id);
      return create(LoadKeyspaceResponseSchema, keyspaceResponse(isHidden ? undefined : keyspace));
    },
  });
  if (cluster.version !== "8.5") {
    pdUnary(table, scope, method.loadKeyspaceByID, {
      role: "leader",
      handler: ({ keyspace }) =>
        create(
          LoadKeyspaceResponseSchema,
          keyspaceResponse(pdLag.view(keyspaces.byId(keyspace.case === "id" ? keyspace.value : 0))),
        ),
    });
  }
  pdUnary(table, scope, method.getAllKeyspaces, {
    role: "leader",
    handler: ({ startKeyspace, limit }) => {
      const startId = startKeyspace.case === "startId" ? startKeyspace.value : 0;
      const list = keyspaces.list(startId, limit).flatMap((keyspace) => pdLag.view(keyspace) ?? []).map(
        keyspaceMessage,
      );
      return create(GetAllKeyspacesResponseSchema, { header: okHeader(cluster), keyspaces: list });
    },
  });
  pdUnary(table, scope, method.updateKeyspaceState, {
    role: "leader",
    handler: ({ keyspace, state }) => {
      const id = keyspace.case === "id" ? keyspace.value : 0;
      if (keyspaces.byId(id) === undefined) {
        return create(UpdateKeyspaceStateResponseSchema, notFoundResponse());
      }
      const updatedKeyspace = keyspaces.setState(id, state);
      if (updatedKeyspace === undefined) {
        const message = id === 0
          ? "this keyspace is protected and not allowed to be updated"
          : `keyspace ${id} cannot go to state ${state}`;
        return create(UpdateKeyspaceStateResponseSchema, {
          header: errorHeader(cluster, ErrorType.UNKNOWN, message),
        });
      }
      return create(UpdateKeyspaceStateResponseSchema, keyspaceResponse(updatedKeyspace));
    },
  });
}

/** The message of PD's `ErrKeyspaceNotFound`. */
const NOT_FOUND = "keyspace does not exist";

function keyspaceMessage(keyspace: Keyspace): MessageInitShape<typeof KeyspaceMetaSchema> {
  return {
    keyspace: { case: "id", value: keyspace.id },
    name: keyspace.name,
    state: keyspace.state,
    createdAt: keyspace.createdAt,
    stateChangedAt: keyspace.stateChangedAt,
    config: keyspace.config,
  };
}
