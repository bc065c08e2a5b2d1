// SPDX-License-Identifier: Apache-2.0
// The MetaStorage service and the global config RPCs, both backed by PD's etcd.

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  DeleteResponseSchema,
  ErrorType as MetaErrorType,
  Event_EventType,
  type EventSchema,
  GetResponseSchema,
  type KeyValueSchema,
  MetaStorage as MetaStorageService,
  PutResponseSchema,
  WatchResponseSchema,
} from "../../../gen/meta_storagepb_pb.ts";
import {
  ErrorType,
  EventType,
  type GlobalConfigItemSchema,
  LoadGlobalConfigResponseSchema,
  PD,
  StoreGlobalConfigResponseSchema,
  WatchGlobalConfigResponseSchema,
} from "../../../gen/pdpb_pb.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { prefixEnd } from "../../bytes/key_range.ts";
import { utf8Encode } from "../../bytes/utf8.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import { GrpcStatusError, type ServiceTable } from "../service/table.ts";
import { type MetaEvent, type MetaKeyValue, metaRange, type MetaStorage } from "../state/meta_storage.ts";
import { okHeader, type PdHandlerContext, pdUnary } from "./call.ts";

export function addMetaMethods(table: ServiceTable, scope: PdHandlerContext): void {
  const { cluster } = scope;
  const { meta } = cluster;
  const { method } = MetaStorageService;
  const header = () => ({ clusterId: cluster.clusterId, revision: meta.revision });

  // This service checks leadership but not the cluster ID. It returns etcd errors in the response header. Get
  // returns only keys and values, without revisions.
  const errorResponse = (message: string) => ({
    header: { clusterId: cluster.clusterId, error: { type: MetaErrorType.UNKNOWN, message } },
  });

  pdUnary(table, scope, method.get, {
    role: "leader-of-any-cluster",
    handler: ({ key, rangeEnd, limit, revision }) => {
      if (key.length === 0) return create(GetResponseSchema, errorResponse(NO_KEY));
      if (revision > meta.revision) return create(GetResponseSchema, errorResponse(FUTURE_REVISION));
      if (revision !== 0n && revision < meta.compactRevision) {
        return create(GetResponseSchema, errorResponse(COMPACTED));
      }
      const entries = meta.range(metaRange(key, rangeEnd), revision === 0n ? undefined : revision);
      const limitedEntries = limit > 0n ? entries.slice(0, Number(limit)) : entries;
      return create(GetResponseSchema, {
        header: header(),
        kvs: limitedEntries.map(({ key, value }) => ({ key, value })),
        more: limitedEntries.length < entries.length,
        count: BigInt(entries.length),
      });
    },
  });
  pdUnary(table, scope, method.put, {
    role: "leader-of-any-cluster",
    handler: ({ key, value, lease, prevKv }) => {
      if (key.length === 0) return create(PutResponseSchema, errorResponse(NO_KEY));
      // Leases are not emulated, so no lease ID is valid.
      if (lease !== 0n) return create(PutResponseSchema, errorResponse(NO_LEASE));
      const [event] = meta.write([{ key, value }]);
      const previous = event?.previous;
      return create(PutResponseSchema, {
        header: header(),
        ...(prevKv && previous !== undefined ? { prevKv: { key, value: previous.value } } : {}),
      });
    },
  });
  pdUnary(table, scope, method.delete, {
    role: "leader-of-any-cluster",
    handler: ({ key, prevKv }) => {
      if (key.length === 0) return create(DeleteResponseSchema, errorResponse(NO_KEY));
      // PD ignores `range_end`, and does not return the deleted count.
      const events = meta.write([{ key }]);
      const prevKvs = prevKv ? events.map(({ previous }) => ({ key, value: previous?.value ?? EMPTY })) : [];
      return create(DeleteResponseSchema, { header: header(), prevKvs });
    },
  });
  table.serverStream(method.watch, (request, stream) => {
    cluster.counts.add("Watch", scope.member.name);
    if (cluster.leader !== scope.member) throw new GrpcStatusError(GRPC.UNAVAILABLE, "not leader");
    const { startRevision } = request;
    if (startRevision !== 0n && startRevision < meta.compactRevision) {
      const compactRevision = meta.compactRevision;
      const error = { type: MetaErrorType.DATA_COMPACTED, message: compactedMessage(startRevision, meta) };
      stream.send(create(WatchResponseSchema, { header: { ...header(), error }, compactRevision }));
      throw new GrpcStatusError(GRPC.UNKNOWN, COMPACTED);
    }
    const cancelWatch = meta.watch(metaRange(request.key, request.rangeEnd), startRevision, (events) => {
      stream.send(create(WatchResponseSchema, {
        header: header(),
        events: events.map((event) => eventMessage(event, request.prevKv)),
      }));
    });
    stream.call.signal.addEventListener("abort", cancelWatch, { once: true });
  });
  addGlobalConfig(table, scope);
}

function addGlobalConfig(table: ServiceTable, scope: PdHandlerContext): void {
  const { cluster } = scope;
  const { meta } = cluster;
  const { method } = PD;

  pdUnary(table, scope, method.storeGlobalConfig, {
    role: "any",
    handler: ({ changes, configPath }) => {
      const configDir = configDirOf(configPath);
      meta.write(changes.map(({ name, kind, payload, value }) => {
        const key = utf8Encode(`${configDir}/${name}`);
        if (kind === EventType.DELETE) return { key };
        return { key, value: value === "" ? payload : utf8Encode(value) };
      }));
      return create(StoreGlobalConfigResponseSchema);
    },
  });
  pdUnary(table, scope, method.loadGlobalConfig, {
    role: "any",
    handler: ({ names, configPath }) => {
      const configDir = configDirOf(configPath);
      if (names.length === 0) {
        const items = meta.range(configDirRange(configDir)).map((entry) => toConfigItem(entry));
        return create(LoadGlobalConfigResponseSchema, { items, revision: meta.revision });
      }
      const items = names.map((name) => {
        const entry = meta.get(utf8Encode(`${configDir}/${name}`));
        return entry === undefined ? missingItem(name) : toConfigItem(entry, name);
      });
      return create(LoadGlobalConfigResponseSchema, { items });
    },
  });
  table.serverStream(method.watchGlobalConfig, ({ configPath, revision }, stream) => {
    cluster.counts.add(method.watchGlobalConfig.name, scope.member.name);
    const configDir = configDirOf(configPath);
    if (revision !== 0n && revision < meta.compactRevision) {
      const error = { type: ErrorType.DATA_COMPACTED, message: compactedMessage(revision, meta) };
      stream.send(create(WatchGlobalConfigResponseSchema, { header: { ...okHeader(cluster), error } }));
      throw new GrpcStatusError(GRPC.UNKNOWN, COMPACTED);
    }
    const cancelWatch = meta.watch(configDirRange(configDir), revision, (events) => {
      const changes = events.flatMap(({ entry, previous }) => {
        if (entry !== undefined) return [toConfigItem(entry)];
        return previous === undefined ? [] : [{ ...toConfigItem(previous), kind: EventType.DELETE }];
      });
      stream.send(create(WatchGlobalConfigResponseSchema, {
        changes,
        revision: meta.revision,
      }));
    });
    stream.call.signal.addEventListener("abort", cancelWatch, { once: true });
  });
}

// etcd's error messages.
const NO_KEY = "etcdserver: key is not provided";
const NO_LEASE = "etcdserver: requested lease not found";
const FUTURE_REVISION = "etcdserver: mvcc: required revision is a future revision";
const COMPACTED = "etcdserver: mvcc: required revision has been compacted";

function compactedMessage(revision: bigint, { compactRevision }: MetaStorage): string {
  return `required watch revision: ${revision} is smaller than current compact/min revision ${compactRevision}.`;
}

/** The default config path (`globalConfigPath`). */
const DEFAULT_CONFIG_PATH = "/global/config";

function configDirOf(configPath: string): string {
  if (configPath === "") return DEFAULT_CONFIG_PATH;
  if (!configPath.startsWith("/")) {
    throw new GrpcStatusError(GRPC.INVALID_ARGUMENT, `global config path "${configPath}" is not allowed`);
  }
  return configPath.replace(/\/+$/, "");
}

function configDirRange(configDir: string): { readonly start: Uint8Array; readonly end: Uint8Array } {
  const start = utf8Encode(`${configDir}/`);
  return { start, end: prefixEnd(start) };
}

/** When listing a whole path, PD uses the full key as the name. */
function toConfigItem(
  entry: MetaKeyValue,
  name: string = new TextDecoder().decode(entry.key),
): MessageInitShape<typeof GlobalConfigItemSchema> & { readonly $typeName?: never } {
  return { name, kind: EventType.PUT, payload: entry.value };
}

function missingItem(name: string): MessageInitShape<typeof GlobalConfigItemSchema> {
  const message = `key ${name} not found`;
  return { name, error: { type: ErrorType.GLOBAL_CONFIG_NOT_FOUND, message } };
}

function entryMessage(entry: MetaKeyValue): MessageInitShape<typeof KeyValueSchema> {
  const { key, value, createRevision, modRevision, version } = entry;
  return { key, value, createRevision, modRevision, version };
}

function eventMessage(
  { key, revision, entry, previous }: MetaEvent,
  includesPrevKv: boolean,
): MessageInitShape<typeof EventSchema> {
  return {
    type: entry === undefined ? Event_EventType.DELETE : Event_EventType.PUT,
    kv: entry === undefined ? { key, modRevision: revision } : entryMessage(entry),
    ...(includesPrevKv && previous !== undefined ? { prevKv: { key, value: previous.value } } : {}),
  };
}
