// SPDX-License-Identifier: Apache-2.0
// Written by `deno task gen`. Do not edit.

import type { DescEnum } from "@bufbuild/protobuf";
import { type DefineMessage, type DefineMethod, enumeration, list, map, messagesOf, methodsOf } from "./compact_descriptors.ts";
import type * as apipb from "./apipb_pb.ts";
import type * as cdcpb from "./cdcpb_pb.ts";
import type * as coprocessor from "./coprocessor_pb.ts";
import type * as deadlock from "./deadlock_pb.ts";
import type * as encryptionpb from "./encryptionpb_pb.ts";
import type * as errorpb from "./errorpb_pb.ts";
import type * as health from "./grpc/health/v1/health_pb.ts";
import type * as keyspacepb from "./keyspacepb_pb.ts";
import type * as kvrpcpb from "./kvrpcpb_pb.ts";
import type * as meta_storagepb from "./meta_storagepb_pb.ts";
import type * as metapb from "./metapb_pb.ts";
import type * as pdpb from "./pdpb_pb.ts";
import type * as resource_manager from "./resource_manager_pb.ts";
import type * as routerpb from "./routerpb_pb.ts";
import type * as tikvpb from "./tikvpb_pb.ts";
import type * as tracepb from "./tracepb_pb.ts";
import type * as tsopb from "./tsopb_pb.ts";

const cdcpbMessage: DefineMessage = /* @__PURE__ */ messagesOf("cdcpb");

const metapbMessage: DefineMessage = /* @__PURE__ */ messagesOf("metapb");

const errorpbMessage: DefineMessage = /* @__PURE__ */ messagesOf("errorpb");

const encryptionpbMessage: DefineMessage = /* @__PURE__ */ messagesOf("encryptionpb");

const ChangeDataMethod: DefineMethod = /* @__PURE__ */ methodsOf("cdcpb.ChangeData");

const pdpbMessage: DefineMessage = /* @__PURE__ */ messagesOf("pdpb");

const apipbMessage: DefineMessage = /* @__PURE__ */ messagesOf("apipb");

const keyspacepbMessage: DefineMessage = /* @__PURE__ */ messagesOf("keyspacepb");

const KeyspaceMethod: DefineMethod = /* @__PURE__ */ methodsOf("keyspacepb.Keyspace");

const meta_storagepbMessage: DefineMessage = /* @__PURE__ */ messagesOf("meta_storagepb");

const MetaStorageMethod: DefineMethod = /* @__PURE__ */ methodsOf("meta_storagepb.MetaStorage");

const PDMethod: DefineMethod = /* @__PURE__ */ methodsOf("pdpb.PD");

const resource_managerMessage: DefineMessage = /* @__PURE__ */ messagesOf("resource_manager");

const ResourceManagerMethod: DefineMethod = /* @__PURE__ */ methodsOf("resource_manager.ResourceManager");

const RouterMethod: DefineMethod = /* @__PURE__ */ methodsOf("routerpb.Router");

const tsopbMessage: DefineMessage = /* @__PURE__ */ messagesOf("tsopb");

const TSOMethod: DefineMethod = /* @__PURE__ */ methodsOf("tsopb.TSO");

const tracepbMessage: DefineMessage = /* @__PURE__ */ messagesOf("tracepb");

const kvrpcpbMessage: DefineMessage = /* @__PURE__ */ messagesOf("kvrpcpb");

const deadlockMessage: DefineMessage = /* @__PURE__ */ messagesOf("deadlock");

const TikvMethod: DefineMethod = /* @__PURE__ */ methodsOf("tikvpb.Tikv");

const coprocessorMessage: DefineMessage = /* @__PURE__ */ messagesOf("coprocessor");

const grpc_health_v1Message: DefineMessage = /* @__PURE__ */ messagesOf("grpc.health.v1");

const tikvpbMessage: DefineMessage = /* @__PURE__ */ messagesOf("tikvpb");

export const cdcpb_Header: typeof cdcpb.HeaderSchema = /* @__PURE__ */
  cdcpbMessage("Header", { cluster_id: 4, ticdc_version: 9 });

export const metapb_RegionEpoch: typeof metapb.RegionEpochSchema = /* @__PURE__ */
  metapbMessage("RegionEpoch", { conf_ver: 4, version: 4 });

const kvrpcpb_ExtraOp: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.ExtraOp", { Noop: 0, ReadOldValue: 1 });

export const cdcpb_ChangeDataRequest_Register: typeof cdcpb.ChangeDataRequest_RegisterSchema = /* @__PURE__ */
  cdcpbMessage("ChangeDataRequest.Register", {  });

export const cdcpb_ChangeDataRequest_Deregister: typeof cdcpb.ChangeDataRequest_DeregisterSchema = /* @__PURE__ */
  cdcpbMessage("ChangeDataRequest.Deregister", {  });

const cdcpb_ChangeDataRequest_KvAPI: DescEnum = /* @__PURE__ */
  enumeration("cdcpb.ChangeDataRequest.KvAPI", { TiDB: 0, RawKV: 1, TxnKV: 2 });

const cdcpb_ScanPriority: DescEnum = /* @__PURE__ */
  enumeration("cdcpb.ScanPriority", { SCAN_PRIORITY_UNKNOWN: 0, SCAN_PRIORITY_LOW: 1, SCAN_PRIORITY_HIGH: 2 }, "scan_priority_");

export const cdcpb_ChangeDataRequest: typeof cdcpb.ChangeDataRequestSchema = /* @__PURE__ */
  cdcpbMessage("ChangeDataRequest", { header: cdcpb_Header, region_id: 4, region_epoch: metapb_RegionEpoch, checkpoint_ts: 4, start_key: 12, end_key: 12, request_id: 4, extra_op: kvrpcpb_ExtraOp, register: [9, cdcpb_ChangeDataRequest_Register, "request"], deregister: [13, cdcpb_ChangeDataRequest_Deregister, "request"], kv_api: [11, cdcpb_ChangeDataRequest_KvAPI], filter_loop: 8, scan_priority: [14, cdcpb_ScanPriority] });

const cdcpb_Event_LogType: DescEnum = /* @__PURE__ */
  enumeration("cdcpb.Event.LogType", { UNKNOWN: 0, PREWRITE: 1, COMMIT: 2, ROLLBACK: 3, COMMITTED: 4, INITIALIZED: 5 });

const cdcpb_Event_Row_OpType: DescEnum = /* @__PURE__ */
  enumeration("cdcpb.Event.Row.OpType", { UNKNOWN: 0, PUT: 1, DELETE: 2 });

export const cdcpb_Event_Row: typeof cdcpb.Event_RowSchema = /* @__PURE__ */
  cdcpbMessage("Event.Row", { start_ts: 4, commit_ts: 4, type: cdcpb_Event_LogType, generation: [10, 4], op_type: [4, cdcpb_Event_Row_OpType], key: 12, value: 12, old_value: 12, expire_ts_unix_secs: 4, txn_source: 4 });

export const cdcpb_Event_Entries: typeof cdcpb.Event_EntriesSchema = /* @__PURE__ */
  cdcpbMessage("Event.Entries", () => ({ entries: list(cdcpb_Event_Row) }));

const metapb_PeerRole: DescEnum = /* @__PURE__ */
  enumeration("metapb.PeerRole", { Voter: 0, Learner: 1, IncomingVoter: 2, DemotingVoter: 3 });

export const metapb_Peer: typeof metapb.PeerSchema = /* @__PURE__ */
  metapbMessage("Peer", { id: 4, store_id: 4, role: metapb_PeerRole, is_witness: 8 });

export const errorpb_NotLeader: typeof errorpb.NotLeaderSchema = /* @__PURE__ */
  errorpbMessage("NotLeader", { region_id: 4, leader: metapb_Peer });

export const errorpb_RegionNotFound: typeof errorpb.RegionNotFoundSchema = /* @__PURE__ */
  errorpbMessage("RegionNotFound", { region_id: 4 });

export const encryptionpb_EncryptionMeta: typeof encryptionpb.EncryptionMetaSchema = /* @__PURE__ */
  encryptionpbMessage("EncryptionMeta", { key_id: 4, iv: 12 });

export const metapb_Region: typeof metapb.RegionSchema = /* @__PURE__ */
  metapbMessage("Region", () => ({ id: 4, start_key: 12, end_key: 12, region_epoch: metapb_RegionEpoch, peers: list(metapb_Peer), encryption_meta: encryptionpb_EncryptionMeta, is_in_flashback: 8, flashback_start_ts: 4 }));

export const errorpb_EpochNotMatch: typeof errorpb.EpochNotMatchSchema = /* @__PURE__ */
  errorpbMessage("EpochNotMatch", () => ({ current_regions: list(metapb_Region) }));

export const cdcpb_DuplicateRequest: typeof cdcpb.DuplicateRequestSchema = /* @__PURE__ */
  cdcpbMessage("DuplicateRequest", { region_id: 4 });

export const cdcpb_Compatibility: typeof cdcpb.CompatibilitySchema = /* @__PURE__ */
  cdcpbMessage("Compatibility", { required_version: 9 });

export const cdcpb_ClusterIDMismatch: typeof cdcpb.ClusterIDMismatchSchema = /* @__PURE__ */
  cdcpbMessage("ClusterIDMismatch", { current: 4, request: 4 });

export const errorpb_ServerIsBusy: typeof errorpb.ServerIsBusySchema = /* @__PURE__ */
  errorpbMessage("ServerIsBusy", { reason: 9, backoff_ms: 4, estimated_wait_ms: 13, applied_index: 4 });

export const cdcpb_Congested: typeof cdcpb.CongestedSchema = /* @__PURE__ */
  cdcpbMessage("Congested", { region_id: 4 });

export const cdcpb_Error: typeof cdcpb.ErrorSchema = /* @__PURE__ */
  cdcpbMessage("Error", { not_leader: errorpb_NotLeader, region_not_found: errorpb_RegionNotFound, epoch_not_match: errorpb_EpochNotMatch, duplicate_request: cdcpb_DuplicateRequest, compatibility: cdcpb_Compatibility, cluster_id_mismatch: cdcpb_ClusterIDMismatch, server_is_busy: errorpb_ServerIsBusy, congested: cdcpb_Congested });

export const cdcpb_TxnInfo: typeof cdcpb.TxnInfoSchema = /* @__PURE__ */
  cdcpbMessage("TxnInfo", { start_ts: 4, primary: 12 });

export const cdcpb_Event_LongTxn: typeof cdcpb.Event_LongTxnSchema = /* @__PURE__ */
  cdcpbMessage("Event.LongTxn", () => ({ txn_info: list(cdcpb_TxnInfo) }));

export const cdcpb_Event: typeof cdcpb.EventSchema = /* @__PURE__ */
  cdcpbMessage("Event", { region_id: 4, index: 4, request_id: [7, 4], entries: [3, cdcpb_Event_Entries, "event"], error: [5, cdcpb_Error, "event"], resolved_ts: [6, 4, "event"], long_txn: [8, cdcpb_Event_LongTxn, "event"] });

export const cdcpb_ResolvedTs: typeof cdcpb.ResolvedTsSchema = /* @__PURE__ */
  cdcpbMessage("ResolvedTs", () => ({ regions: list(4), ts: 4, request_id: 4 }));

export const cdcpb_ChangeDataEvent: typeof cdcpb.ChangeDataEventSchema = /* @__PURE__ */
  cdcpbMessage("ChangeDataEvent", () => ({ events: list(cdcpb_Event), resolved_ts: cdcpb_ResolvedTs }));

export const ChangeData_EventFeedV2: typeof cdcpb.ChangeData.method.eventFeedV2 = /* @__PURE__ */
  ChangeDataMethod("EventFeedV2", cdcpb_ChangeDataRequest, cdcpb_ChangeDataEvent, "bidi_streaming");

export const pdpb_RequestHeader: typeof pdpb.RequestHeaderSchema = /* @__PURE__ */
  pdpbMessage("RequestHeader", { cluster_id: 4, sender_id: 4, caller_id: 9, caller_component: 9 });

export const apipb_KeyspaceIdentity: typeof apipb.KeyspaceIdentitySchema = /* @__PURE__ */
  apipbMessage("KeyspaceIdentity", { namespace_id: 13, keyspace_id: 13 });

export const keyspacepb_NamespaceRef: typeof keyspacepb.NamespaceRefSchema = /* @__PURE__ */
  keyspacepbMessage("NamespaceRef", { namespace_id: [1, 13, "namespace"], namespace_name: [2, 9, "namespace"] });

export const keyspacepb_GetAllKeyspacesRequest: typeof keyspacepb.GetAllKeyspacesRequestSchema = /* @__PURE__ */
  keyspacepbMessage("GetAllKeyspacesRequest", { header: pdpb_RequestHeader, start_id: [2, 13, "start_keyspace"], start_keyspace_identity: [5, apipb_KeyspaceIdentity, "start_keyspace"], limit: [3, 13], namespace: keyspacepb_NamespaceRef });

const pdpb_ErrorType: DescEnum = /* @__PURE__ */
  enumeration("pdpb.ErrorType", { OK: 0, UNKNOWN: 1, NOT_BOOTSTRAPPED: 2, STORE_TOMBSTONE: 3, ALREADY_BOOTSTRAPPED: 4, INCOMPATIBLE_VERSION: 5, REGION_NOT_FOUND: 6, GLOBAL_CONFIG_NOT_FOUND: 7, DUPLICATED_ENTRY: 8, ENTRY_NOT_FOUND: 9, INVALID_VALUE: 10, DATA_COMPACTED: 11, REGIONS_NOT_CONTAIN_ALL_KEY_RANGE: 12 });

export const pdpb_Error: typeof pdpb.ErrorSchema = /* @__PURE__ */
  pdpbMessage("Error", { type: pdpb_ErrorType, message: 9 });

export const pdpb_ResponseHeader: typeof pdpb.ResponseHeaderSchema = /* @__PURE__ */
  pdpbMessage("ResponseHeader", { cluster_id: 4, error: pdpb_Error });

const keyspacepb_KeyspaceState: DescEnum = /* @__PURE__ */
  enumeration("keyspacepb.KeyspaceState", { ENABLED: 0, DISABLED: 1, ARCHIVED: 2, TOMBSTONE: 3 });

export const keyspacepb_KeyspaceMeta: typeof keyspacepb.KeyspaceMetaSchema = /* @__PURE__ */
  keyspacepbMessage("KeyspaceMeta", () => ({ id: [1, 13, "keyspace"], keyspace_identity: [8, apipb_KeyspaceIdentity, "keyspace"], name: [2, 9], state: keyspacepb_KeyspaceState, created_at: 3, state_changed_at: 3, config: [7, map(9, 9)] }));

export const keyspacepb_GetAllKeyspacesResponse: typeof keyspacepb.GetAllKeyspacesResponseSchema = /* @__PURE__ */
  keyspacepbMessage("GetAllKeyspacesResponse", () => ({ header: pdpb_ResponseHeader, keyspaces: list(keyspacepb_KeyspaceMeta) }));

export const Keyspace_GetAllKeyspaces: typeof keyspacepb.Keyspace.method.getAllKeyspaces = /* @__PURE__ */
  KeyspaceMethod("GetAllKeyspaces", keyspacepb_GetAllKeyspacesRequest, keyspacepb_GetAllKeyspacesResponse);

export const keyspacepb_LoadKeyspaceRequest: typeof keyspacepb.LoadKeyspaceRequestSchema = /* @__PURE__ */
  keyspacepbMessage("LoadKeyspaceRequest", { header: pdpb_RequestHeader, name: 9, namespace: keyspacepb_NamespaceRef });

export const keyspacepb_LoadKeyspaceResponse: typeof keyspacepb.LoadKeyspaceResponseSchema = /* @__PURE__ */
  keyspacepbMessage("LoadKeyspaceResponse", { header: pdpb_ResponseHeader, keyspace: keyspacepb_KeyspaceMeta });

export const Keyspace_LoadKeyspace: typeof keyspacepb.Keyspace.method.loadKeyspace = /* @__PURE__ */
  KeyspaceMethod("LoadKeyspace", keyspacepb_LoadKeyspaceRequest, keyspacepb_LoadKeyspaceResponse);

export const keyspacepb_LoadKeyspaceByIDRequest: typeof keyspacepb.LoadKeyspaceByIDRequestSchema = /* @__PURE__ */
  keyspacepbMessage("LoadKeyspaceByIDRequest", { header: pdpb_RequestHeader, id: [2, 13, "keyspace"], keyspace_identity: [3, apipb_KeyspaceIdentity, "keyspace"] });

export const Keyspace_LoadKeyspaceByID: typeof keyspacepb.Keyspace.method.loadKeyspaceByID = /* @__PURE__ */
  KeyspaceMethod("LoadKeyspaceByID", keyspacepb_LoadKeyspaceByIDRequest, keyspacepb_LoadKeyspaceResponse);

export const keyspacepb_UpdateKeyspaceStateRequest: typeof keyspacepb.UpdateKeyspaceStateRequestSchema = /* @__PURE__ */
  keyspacepbMessage("UpdateKeyspaceStateRequest", { header: pdpb_RequestHeader, id: [2, 13, "keyspace"], keyspace_identity: [4, apipb_KeyspaceIdentity, "keyspace"], state: [3, keyspacepb_KeyspaceState] });

export const keyspacepb_UpdateKeyspaceStateResponse: typeof keyspacepb.UpdateKeyspaceStateResponseSchema = /* @__PURE__ */
  keyspacepbMessage("UpdateKeyspaceStateResponse", { header: pdpb_ResponseHeader, keyspace: keyspacepb_KeyspaceMeta });

export const Keyspace_UpdateKeyspaceState: typeof keyspacepb.Keyspace.method.updateKeyspaceState = /* @__PURE__ */
  KeyspaceMethod("UpdateKeyspaceState", keyspacepb_UpdateKeyspaceStateRequest, keyspacepb_UpdateKeyspaceStateResponse);

export const meta_storagepb_RequestHeader: typeof meta_storagepb.RequestHeaderSchema = /* @__PURE__ */
  meta_storagepbMessage("RequestHeader", { cluster_id: 4, source: 9 });

export const meta_storagepb_DeleteRequest: typeof meta_storagepb.DeleteRequestSchema = /* @__PURE__ */
  meta_storagepbMessage("DeleteRequest", { header: meta_storagepb_RequestHeader, key: 12, range_end: 12, prev_kv: 8 });

const meta_storagepb_ErrorType: DescEnum = /* @__PURE__ */
  enumeration("meta_storagepb.ErrorType", { OK: 0, UNKNOWN: 1, DATA_COMPACTED: 2 });

export const meta_storagepb_Error: typeof meta_storagepb.ErrorSchema = /* @__PURE__ */
  meta_storagepbMessage("Error", { type: meta_storagepb_ErrorType, message: 9 });

export const meta_storagepb_ResponseHeader: typeof meta_storagepb.ResponseHeaderSchema = /* @__PURE__ */
  meta_storagepbMessage("ResponseHeader", { cluster_id: 4, error: meta_storagepb_Error, revision: 3 });

export const meta_storagepb_KeyValue: typeof meta_storagepb.KeyValueSchema = /* @__PURE__ */
  meta_storagepbMessage("KeyValue", { key: 12, create_revision: 3, mod_revision: 3, version: 3, value: 12, lease: 3 });

export const meta_storagepb_DeleteResponse: typeof meta_storagepb.DeleteResponseSchema = /* @__PURE__ */
  meta_storagepbMessage("DeleteResponse", () => ({ header: meta_storagepb_ResponseHeader, deleted: 3, prev_kvs: list(meta_storagepb_KeyValue) }));

export const MetaStorage_Delete: typeof meta_storagepb.MetaStorage.method.delete = /* @__PURE__ */
  MetaStorageMethod("Delete", meta_storagepb_DeleteRequest, meta_storagepb_DeleteResponse);

export const meta_storagepb_GetRequest: typeof meta_storagepb.GetRequestSchema = /* @__PURE__ */
  meta_storagepbMessage("GetRequest", { header: meta_storagepb_RequestHeader, key: 12, range_end: 12, limit: 3, revision: 3 });

export const meta_storagepb_GetResponse: typeof meta_storagepb.GetResponseSchema = /* @__PURE__ */
  meta_storagepbMessage("GetResponse", () => ({ header: meta_storagepb_ResponseHeader, kvs: list(meta_storagepb_KeyValue), more: 8, count: 3 }));

export const MetaStorage_Get: typeof meta_storagepb.MetaStorage.method.get = /* @__PURE__ */
  MetaStorageMethod("Get", meta_storagepb_GetRequest, meta_storagepb_GetResponse);

export const meta_storagepb_PutRequest: typeof meta_storagepb.PutRequestSchema = /* @__PURE__ */
  meta_storagepbMessage("PutRequest", { header: meta_storagepb_RequestHeader, key: 12, value: 12, lease: 3, prev_kv: 8 });

export const meta_storagepb_PutResponse: typeof meta_storagepb.PutResponseSchema = /* @__PURE__ */
  meta_storagepbMessage("PutResponse", { header: meta_storagepb_ResponseHeader, prev_kv: meta_storagepb_KeyValue });

export const MetaStorage_Put: typeof meta_storagepb.MetaStorage.method.put = /* @__PURE__ */
  MetaStorageMethod("Put", meta_storagepb_PutRequest, meta_storagepb_PutResponse);

export const meta_storagepb_WatchRequest: typeof meta_storagepb.WatchRequestSchema = /* @__PURE__ */
  meta_storagepbMessage("WatchRequest", { header: meta_storagepb_RequestHeader, key: 12, range_end: 12, start_revision: 3, prev_kv: 8 });

const meta_storagepb_Event_EventType: DescEnum = /* @__PURE__ */
  enumeration("meta_storagepb.Event.EventType", { PUT: 0, DELETE: 1 });

export const meta_storagepb_Event: typeof meta_storagepb.EventSchema = /* @__PURE__ */
  meta_storagepbMessage("Event", { type: meta_storagepb_Event_EventType, kv: meta_storagepb_KeyValue, prev_kv: meta_storagepb_KeyValue });

export const meta_storagepb_WatchResponse: typeof meta_storagepb.WatchResponseSchema = /* @__PURE__ */
  meta_storagepbMessage("WatchResponse", () => ({ header: meta_storagepb_ResponseHeader, compact_revision: 3, events: list(meta_storagepb_Event) }));

export const MetaStorage_Watch: typeof meta_storagepb.MetaStorage.method.watch = /* @__PURE__ */
  MetaStorageMethod("Watch", meta_storagepb_WatchRequest, meta_storagepb_WatchResponse, "server_streaming");

export const pdpb_KeyspaceScope: typeof pdpb.KeyspaceScopeSchema = /* @__PURE__ */
  pdpbMessage("KeyspaceScope", { keyspace_id: [1, 13, "keyspace"], keyspace_identity: [2, apipb_KeyspaceIdentity, "keyspace"] });

export const pdpb_AdvanceGCSafePointRequest: typeof pdpb.AdvanceGCSafePointRequestSchema = /* @__PURE__ */
  pdpbMessage("AdvanceGCSafePointRequest", { header: pdpb_RequestHeader, keyspace_scope: pdpb_KeyspaceScope, target: 4 });

export const pdpb_AdvanceGCSafePointResponse: typeof pdpb.AdvanceGCSafePointResponseSchema = /* @__PURE__ */
  pdpbMessage("AdvanceGCSafePointResponse", { header: pdpb_ResponseHeader, old_gc_safe_point: 4, new_gc_safe_point: 4 });

export const PD_AdvanceGCSafePoint: typeof pdpb.PD.method.advanceGCSafePoint = /* @__PURE__ */
  PDMethod("AdvanceGCSafePoint", pdpb_AdvanceGCSafePointRequest, pdpb_AdvanceGCSafePointResponse);

export const pdpb_AdvanceTxnSafePointRequest: typeof pdpb.AdvanceTxnSafePointRequestSchema = /* @__PURE__ */
  pdpbMessage("AdvanceTxnSafePointRequest", { header: pdpb_RequestHeader, keyspace_scope: pdpb_KeyspaceScope, target: 4 });

export const pdpb_AdvanceTxnSafePointResponse: typeof pdpb.AdvanceTxnSafePointResponseSchema = /* @__PURE__ */
  pdpbMessage("AdvanceTxnSafePointResponse", { header: pdpb_ResponseHeader, old_txn_safe_point: 4, new_txn_safe_point: 4, blocker_description: 9 });

export const PD_AdvanceTxnSafePoint: typeof pdpb.PD.method.advanceTxnSafePoint = /* @__PURE__ */
  PDMethod("AdvanceTxnSafePoint", pdpb_AdvanceTxnSafePointRequest, pdpb_AdvanceTxnSafePointResponse);

export const pdpb_KeyRange: typeof pdpb.KeyRangeSchema = /* @__PURE__ */
  pdpbMessage("KeyRange", { start_key: 12, end_key: 12 });

export const pdpb_BatchScanRegionsRequest: typeof pdpb.BatchScanRegionsRequestSchema = /* @__PURE__ */
  pdpbMessage("BatchScanRegionsRequest", () => ({ header: pdpb_RequestHeader, need_buckets: 8, ranges: list(pdpb_KeyRange), limit: 5, contain_all_key_range: 8 }));

export const pdpb_PeerStats: typeof pdpb.PeerStatsSchema = /* @__PURE__ */
  pdpbMessage("PeerStats", { peer: metapb_Peer, down_seconds: 4 });

export const metapb_BucketStats: typeof metapb.BucketStatsSchema = /* @__PURE__ */
  metapbMessage("BucketStats", () => ({ read_bytes: list(4), write_bytes: list(4), read_qps: list(4), write_qps: list(4), read_keys: list(4), write_keys: list(4) }));

export const metapb_Buckets: typeof metapb.BucketsSchema = /* @__PURE__ */
  metapbMessage("Buckets", () => ({ region_id: 4, version: 4, keys: list(12), stats: metapb_BucketStats, period_in_ms: 4 }));

export const pdpb_Region: typeof pdpb.RegionSchema = /* @__PURE__ */
  pdpbMessage("Region", () => ({ region: metapb_Region, leader: metapb_Peer, down_peers: list(pdpb_PeerStats), pending_peers: list(metapb_Peer), buckets: metapb_Buckets }));

export const pdpb_BatchScanRegionsResponse: typeof pdpb.BatchScanRegionsResponseSchema = /* @__PURE__ */
  pdpbMessage("BatchScanRegionsResponse", () => ({ header: pdpb_ResponseHeader, regions: list(pdpb_Region) }));

export const PD_BatchScanRegions: typeof pdpb.PD.method.batchScanRegions = /* @__PURE__ */
  PDMethod("BatchScanRegions", pdpb_BatchScanRegionsRequest, pdpb_BatchScanRegionsResponse);

export const pdpb_DeleteGCBarrierRequest: typeof pdpb.DeleteGCBarrierRequestSchema = /* @__PURE__ */
  pdpbMessage("DeleteGCBarrierRequest", { header: pdpb_RequestHeader, keyspace_scope: pdpb_KeyspaceScope, barrier_id: 9 });

export const pdpb_GCBarrierInfo: typeof pdpb.GCBarrierInfoSchema = /* @__PURE__ */
  pdpbMessage("GCBarrierInfo", { barrier_id: 9, barrier_ts: 4, ttl_seconds: 3 });

export const pdpb_DeleteGCBarrierResponse: typeof pdpb.DeleteGCBarrierResponseSchema = /* @__PURE__ */
  pdpbMessage("DeleteGCBarrierResponse", { header: pdpb_ResponseHeader, deleted_barrier_info: pdpb_GCBarrierInfo });

export const PD_DeleteGCBarrier: typeof pdpb.PD.method.deleteGCBarrier = /* @__PURE__ */
  PDMethod("DeleteGCBarrier", pdpb_DeleteGCBarrierRequest, pdpb_DeleteGCBarrierResponse);

export const pdpb_DeleteGlobalGCBarrierRequest: typeof pdpb.DeleteGlobalGCBarrierRequestSchema = /* @__PURE__ */
  pdpbMessage("DeleteGlobalGCBarrierRequest", { header: pdpb_RequestHeader, barrier_id: 9 });

export const pdpb_GlobalGCBarrierInfo: typeof pdpb.GlobalGCBarrierInfoSchema = /* @__PURE__ */
  pdpbMessage("GlobalGCBarrierInfo", { barrier_id: 9, barrier_ts: 4, ttl_seconds: 3 });

export const pdpb_DeleteGlobalGCBarrierResponse: typeof pdpb.DeleteGlobalGCBarrierResponseSchema = /* @__PURE__ */
  pdpbMessage("DeleteGlobalGCBarrierResponse", { header: pdpb_ResponseHeader, deleted_barrier_info: pdpb_GlobalGCBarrierInfo });

export const PD_DeleteGlobalGCBarrier: typeof pdpb.PD.method.deleteGlobalGCBarrier = /* @__PURE__ */
  PDMethod("DeleteGlobalGCBarrier", pdpb_DeleteGlobalGCBarrierRequest, pdpb_DeleteGlobalGCBarrierResponse);

export const pdpb_GetAllKeyspacesGCStatesRequest: typeof pdpb.GetAllKeyspacesGCStatesRequestSchema = /* @__PURE__ */
  pdpbMessage("GetAllKeyspacesGCStatesRequest", { header: pdpb_RequestHeader, exclude_gc_barriers: 8, exclude_global_gc_barriers: 8 });

export const pdpb_GCState: typeof pdpb.GCStateSchema = /* @__PURE__ */
  pdpbMessage("GCState", () => ({ keyspace_scope: pdpb_KeyspaceScope, is_keyspace_level_gc: 8, txn_safe_point: 4, gc_safe_point: 4, gc_barriers: list(pdpb_GCBarrierInfo) }));

export const pdpb_GetAllKeyspacesGCStatesResponse: typeof pdpb.GetAllKeyspacesGCStatesResponseSchema = /* @__PURE__ */
  pdpbMessage("GetAllKeyspacesGCStatesResponse", () => ({ header: pdpb_ResponseHeader, gc_states: list(pdpb_GCState), global_gc_barriers: list(pdpb_GlobalGCBarrierInfo) }));

export const PD_GetAllKeyspacesGCStates: typeof pdpb.PD.method.getAllKeyspacesGCStates = /* @__PURE__ */
  PDMethod("GetAllKeyspacesGCStates", pdpb_GetAllKeyspacesGCStatesRequest, pdpb_GetAllKeyspacesGCStatesResponse);

export const pdpb_GetAllStoresRequest: typeof pdpb.GetAllStoresRequestSchema = /* @__PURE__ */
  pdpbMessage("GetAllStoresRequest", { header: pdpb_RequestHeader, exclude_tombstone_stores: 8 });

const metapb_StoreState: DescEnum = /* @__PURE__ */
  enumeration("metapb.StoreState", { Up: 0, Offline: 1, Tombstone: 2 });

export const metapb_StoreLabel: typeof metapb.StoreLabelSchema = /* @__PURE__ */
  metapbMessage("StoreLabel", { key: 9, value: 9 });

const metapb_NodeState: DescEnum = /* @__PURE__ */
  enumeration("metapb.NodeState", { Preparing: 0, Serving: 1, Removing: 2, Removed: 3 });

export const metapb_Store: typeof metapb.StoreSchema = /* @__PURE__ */
  metapbMessage("Store", () => ({ id: 4, address: 9, state: metapb_StoreState, labels: list(metapb_StoreLabel), version: 9, peer_address: 9, status_address: 9, git_hash: 9, start_timestamp: 3, deploy_path: 9, last_heartbeat: 3, physically_destroyed: 8, node_state: metapb_NodeState }));

export const pdpb_GetAllStoresResponse: typeof pdpb.GetAllStoresResponseSchema = /* @__PURE__ */
  pdpbMessage("GetAllStoresResponse", () => ({ header: pdpb_ResponseHeader, stores: list(metapb_Store) }));

export const PD_GetAllStores: typeof pdpb.PD.method.getAllStores = /* @__PURE__ */
  PDMethod("GetAllStores", pdpb_GetAllStoresRequest, pdpb_GetAllStoresResponse);

export const pdpb_GetClusterInfoRequest: typeof pdpb.GetClusterInfoRequestSchema = /* @__PURE__ */
  pdpbMessage("GetClusterInfoRequest", { header: pdpb_ResponseHeader });

const pdpb_ServiceMode: DescEnum = /* @__PURE__ */
  enumeration("pdpb.ServiceMode", { UNKNOWN_SVC_MODE: 0, PD_SVC_MODE: 1, API_SVC_MODE: 2 });

export const pdpb_GetClusterInfoResponse: typeof pdpb.GetClusterInfoResponseSchema = /* @__PURE__ */
  pdpbMessage("GetClusterInfoResponse", () => ({ header: pdpb_ResponseHeader, serviceModes: list(pdpb_ServiceMode), tso_urls: list(9) }));

export const PD_GetClusterInfo: typeof pdpb.PD.method.getClusterInfo = /* @__PURE__ */
  PDMethod("GetClusterInfo", pdpb_GetClusterInfoRequest, pdpb_GetClusterInfoResponse);

export const pdpb_GetExternalTimestampRequest: typeof pdpb.GetExternalTimestampRequestSchema = /* @__PURE__ */
  pdpbMessage("GetExternalTimestampRequest", { header: pdpb_RequestHeader });

export const pdpb_GetExternalTimestampResponse: typeof pdpb.GetExternalTimestampResponseSchema = /* @__PURE__ */
  pdpbMessage("GetExternalTimestampResponse", { header: pdpb_ResponseHeader, timestamp: 4 });

export const PD_GetExternalTimestamp: typeof pdpb.PD.method.getExternalTimestamp = /* @__PURE__ */
  PDMethod("GetExternalTimestamp", pdpb_GetExternalTimestampRequest, pdpb_GetExternalTimestampResponse);

export const pdpb_GetGCSafePointRequest: typeof pdpb.GetGCSafePointRequestSchema = /* @__PURE__ */
  pdpbMessage("GetGCSafePointRequest", { header: pdpb_RequestHeader });

export const pdpb_GetGCSafePointResponse: typeof pdpb.GetGCSafePointResponseSchema = /* @__PURE__ */
  pdpbMessage("GetGCSafePointResponse", { header: pdpb_ResponseHeader, safe_point: 4 });

export const PD_GetGCSafePoint: typeof pdpb.PD.method.getGCSafePoint = /* @__PURE__ */
  PDMethod("GetGCSafePoint", pdpb_GetGCSafePointRequest, pdpb_GetGCSafePointResponse);

export const pdpb_GetGCStateRequest: typeof pdpb.GetGCStateRequestSchema = /* @__PURE__ */
  pdpbMessage("GetGCStateRequest", { header: pdpb_RequestHeader, keyspace_scope: pdpb_KeyspaceScope, exclude_gc_barriers: 8 });

export const pdpb_GetGCStateResponse: typeof pdpb.GetGCStateResponseSchema = /* @__PURE__ */
  pdpbMessage("GetGCStateResponse", { header: pdpb_ResponseHeader, gc_state: pdpb_GCState });

export const PD_GetGCState: typeof pdpb.PD.method.getGCState = /* @__PURE__ */
  PDMethod("GetGCState", pdpb_GetGCStateRequest, pdpb_GetGCStateResponse);

export const pdpb_GetMembersRequest: typeof pdpb.GetMembersRequestSchema = /* @__PURE__ */
  pdpbMessage("GetMembersRequest", { header: pdpb_RequestHeader });

export const pdpb_Member: typeof pdpb.MemberSchema = /* @__PURE__ */
  pdpbMessage("Member", () => ({ name: 9, member_id: 4, peer_urls: list(9), client_urls: list(9), leader_priority: 5, deploy_path: 9, binary_version: 9, git_hash: 9, dc_location: 9 }));

export const pdpb_GetMembersResponse: typeof pdpb.GetMembersResponseSchema = /* @__PURE__ */
  pdpbMessage("GetMembersResponse", () => ({ header: pdpb_ResponseHeader, members: list(pdpb_Member), leader: pdpb_Member, etcd_leader: pdpb_Member, tso_allocator_leaders: map(9, pdpb_Member) }));

export const PD_GetMembers: typeof pdpb.PD.method.getMembers = /* @__PURE__ */
  PDMethod("GetMembers", pdpb_GetMembersRequest, pdpb_GetMembersResponse);

export const pdpb_GetMinTSRequest: typeof pdpb.GetMinTSRequestSchema = /* @__PURE__ */
  pdpbMessage("GetMinTSRequest", { header: pdpb_RequestHeader });

export const pdpb_Timestamp: typeof pdpb.TimestampSchema = /* @__PURE__ */
  pdpbMessage("Timestamp", { physical: 3, logical: 3, suffix_bits: 13 });

export const pdpb_GetMinTSResponse: typeof pdpb.GetMinTSResponseSchema = /* @__PURE__ */
  pdpbMessage("GetMinTSResponse", { header: pdpb_ResponseHeader, timestamp: pdpb_Timestamp });

export const PD_GetMinTS: typeof pdpb.PD.method.getMinTS = /* @__PURE__ */
  PDMethod("GetMinTS", pdpb_GetMinTSRequest, pdpb_GetMinTSResponse);

export const pdpb_GetOperatorRequest: typeof pdpb.GetOperatorRequestSchema = /* @__PURE__ */
  pdpbMessage("GetOperatorRequest", { header: pdpb_RequestHeader, region_id: 4 });

const pdpb_OperatorStatus: DescEnum = /* @__PURE__ */
  enumeration("pdpb.OperatorStatus", { SUCCESS: 0, TIMEOUT: 1, CANCEL: 2, REPLACE: 3, RUNNING: 4 });

export const pdpb_GetOperatorResponse: typeof pdpb.GetOperatorResponseSchema = /* @__PURE__ */
  pdpbMessage("GetOperatorResponse", { header: pdpb_ResponseHeader, region_id: 4, desc: 12, status: pdpb_OperatorStatus, kind: 12 });

export const PD_GetOperator: typeof pdpb.PD.method.getOperator = /* @__PURE__ */
  PDMethod("GetOperator", pdpb_GetOperatorRequest, pdpb_GetOperatorResponse);

export const pdpb_GetRegionRequest: typeof pdpb.GetRegionRequestSchema = /* @__PURE__ */
  pdpbMessage("GetRegionRequest", { header: pdpb_RequestHeader, region_key: 12, need_buckets: 8 });

export const pdpb_GetRegionResponse: typeof pdpb.GetRegionResponseSchema = /* @__PURE__ */
  pdpbMessage("GetRegionResponse", () => ({ header: pdpb_ResponseHeader, region: metapb_Region, leader: metapb_Peer, down_peers: [5, list(pdpb_PeerStats)], pending_peers: list(metapb_Peer), buckets: metapb_Buckets }));

export const PD_GetPrevRegion: typeof pdpb.PD.method.getPrevRegion = /* @__PURE__ */
  PDMethod("GetPrevRegion", pdpb_GetRegionRequest, pdpb_GetRegionResponse);

export const PD_GetRegion: typeof pdpb.PD.method.getRegion = /* @__PURE__ */
  PDMethod("GetRegion", pdpb_GetRegionRequest, pdpb_GetRegionResponse);

export const pdpb_GetRegionByIDRequest: typeof pdpb.GetRegionByIDRequestSchema = /* @__PURE__ */
  pdpbMessage("GetRegionByIDRequest", { header: pdpb_RequestHeader, region_id: 4, need_buckets: 8 });

export const PD_GetRegionByID: typeof pdpb.PD.method.getRegionByID = /* @__PURE__ */
  PDMethod("GetRegionByID", pdpb_GetRegionByIDRequest, pdpb_GetRegionResponse);

export const pdpb_GetStoreRequest: typeof pdpb.GetStoreRequestSchema = /* @__PURE__ */
  pdpbMessage("GetStoreRequest", { header: pdpb_RequestHeader, store_id: 4 });

export const pdpb_TimeInterval: typeof pdpb.TimeIntervalSchema = /* @__PURE__ */
  pdpbMessage("TimeInterval", { start_timestamp: 4, end_timestamp: 4 });

export const pdpb_RecordPair: typeof pdpb.RecordPairSchema = /* @__PURE__ */
  pdpbMessage("RecordPair", { key: 9, value: 4 });

export const pdpb_QueryStats: typeof pdpb.QueryStatsSchema = /* @__PURE__ */
  pdpbMessage("QueryStats", { GC: 4, Get: 4, Scan: 4, Coprocessor: 4, Delete: 4, DeleteRange: 4, Put: 4, Prewrite: 4, AcquirePessimisticLock: 4, Commit: 4, Rollback: 4 });

export const pdpb_CPUStats: typeof pdpb.CPUStatsSchema = /* @__PURE__ */
  pdpbMessage("CPUStats", { UnifiedRead: 4, Scheduler: 4 });

export const pdpb_PeerStat: typeof pdpb.PeerStatSchema = /* @__PURE__ */
  pdpbMessage("PeerStat", { region_id: 4, read_keys: 4, read_bytes: 4, query_stats: pdpb_QueryStats, written_keys: 4, written_bytes: 4, cpu_stats: pdpb_CPUStats });

export const pdpb_SnapshotStat: typeof pdpb.SnapshotStatSchema = /* @__PURE__ */
  pdpbMessage("SnapshotStat", { region_id: 4, generate_duration_sec: 4, send_duration_sec: 4, total_duration_sec: 4, transport_size: 4 });

export const pdpb_SlowTrend: typeof pdpb.SlowTrendSchema = /* @__PURE__ */
  pdpbMessage("SlowTrend", { cause_value: 1, cause_rate: 1, result_value: 1, result_rate: 1 });

export const pdpb_DfsStatScope: typeof pdpb.DfsStatScopeSchema = /* @__PURE__ */
  pdpbMessage("DfsStatScope", () => ({ is_global: 8, keyspace_id: 13, component: 9, keyspace_identities: list(apipb_KeyspaceIdentity) }));

export const pdpb_DfsStatItem: typeof pdpb.DfsStatItemSchema = /* @__PURE__ */
  pdpbMessage("DfsStatItem", { scope: pdpb_DfsStatScope, written_bytes: 4, write_requests: 4 });

export const pdpb_StoreStats: typeof pdpb.StoreStatsSchema = /* @__PURE__ */
  pdpbMessage("StoreStats", () => ({ store_id: 4, capacity: 4, available: 4, region_count: 13, sending_snap_count: 13, receiving_snap_count: 13, start_time: 13, applying_snap_count: 13, is_busy: 8, used_size: 4, bytes_written: 4, keys_written: 4, bytes_read: 4, keys_read: 4, interval: pdpb_TimeInterval, cpu_usages: list(pdpb_RecordPair), read_io_rates: list(pdpb_RecordPair), write_io_rates: list(pdpb_RecordPair), op_latencies: list(pdpb_RecordPair), peer_stats: list(pdpb_PeerStat), query_stats: pdpb_QueryStats, slow_score: 4, damaged_regions_id: list(4), is_apply_busy: 8, snapshot_stats: list(pdpb_SnapshotStat), slow_trend: pdpb_SlowTrend, is_grpc_paused: 8, total_memory: 4, used_memory: 4, network_slow_scores: map(4, 4), dfs: list(pdpb_DfsStatItem), is_stopping: 8 }));

export const pdpb_GetStoreResponse: typeof pdpb.GetStoreResponseSchema = /* @__PURE__ */
  pdpbMessage("GetStoreResponse", { header: pdpb_ResponseHeader, store: metapb_Store, stats: pdpb_StoreStats });

export const PD_GetStore: typeof pdpb.PD.method.getStore = /* @__PURE__ */
  PDMethod("GetStore", pdpb_GetStoreRequest, pdpb_GetStoreResponse);

export const pdpb_LoadGlobalConfigRequest: typeof pdpb.LoadGlobalConfigRequestSchema = /* @__PURE__ */
  pdpbMessage("LoadGlobalConfigRequest", () => ({ names: list(9), config_path: 9 }));

const pdpb_EventType: DescEnum = /* @__PURE__ */
  enumeration("pdpb.EventType", { PUT: 0, DELETE: 1 });

export const pdpb_GlobalConfigItem: typeof pdpb.GlobalConfigItemSchema = /* @__PURE__ */
  pdpbMessage("GlobalConfigItem", { name: 9, value: 9, error: pdpb_Error, kind: pdpb_EventType, payload: 12 });

export const pdpb_LoadGlobalConfigResponse: typeof pdpb.LoadGlobalConfigResponseSchema = /* @__PURE__ */
  pdpbMessage("LoadGlobalConfigResponse", () => ({ items: list(pdpb_GlobalConfigItem), revision: 3 }));

export const PD_LoadGlobalConfig: typeof pdpb.PD.method.loadGlobalConfig = /* @__PURE__ */
  PDMethod("LoadGlobalConfig", pdpb_LoadGlobalConfigRequest, pdpb_LoadGlobalConfigResponse);

export const pdpb_QueryRegionRequest: typeof pdpb.QueryRegionRequestSchema = /* @__PURE__ */
  pdpbMessage("QueryRegionRequest", () => ({ header: pdpb_RequestHeader, need_buckets: 8, ids: list(4), keys: list(12), prev_keys: list(12) }));

export const pdpb_RegionResponse: typeof pdpb.RegionResponseSchema = /* @__PURE__ */
  pdpbMessage("RegionResponse", () => ({ region: metapb_Region, leader: metapb_Peer, down_peers: list(pdpb_PeerStats), pending_peers: list(metapb_Peer), buckets: metapb_Buckets }));

export const pdpb_QueryRegionResponse: typeof pdpb.QueryRegionResponseSchema = /* @__PURE__ */
  pdpbMessage("QueryRegionResponse", () => ({ header: pdpb_ResponseHeader, key_id_map: list(4), prev_key_id_map: list(4), regions_by_id: map(4, pdpb_RegionResponse) }));

export const PD_QueryRegion: typeof pdpb.PD.method.queryRegion = /* @__PURE__ */
  PDMethod("QueryRegion", pdpb_QueryRegionRequest, pdpb_QueryRegionResponse, "bidi_streaming");

export const pdpb_ScanRegionsRequest: typeof pdpb.ScanRegionsRequestSchema = /* @__PURE__ */
  pdpbMessage("ScanRegionsRequest", { header: pdpb_RequestHeader, start_key: 12, limit: 5, end_key: 12 });

export const pdpb_ScanRegionsResponse: typeof pdpb.ScanRegionsResponseSchema = /* @__PURE__ */
  pdpbMessage("ScanRegionsResponse", () => ({ header: pdpb_ResponseHeader, region_metas: list(metapb_Region), leaders: list(metapb_Peer), regions: list(pdpb_Region) }));

export const PD_ScanRegions: typeof pdpb.PD.method.scanRegions = /* @__PURE__ */
  PDMethod("ScanRegions", pdpb_ScanRegionsRequest, pdpb_ScanRegionsResponse);

export const pdpb_ScatterRegionRequest: typeof pdpb.ScatterRegionRequestSchema = /* @__PURE__ */
  pdpbMessage("ScatterRegionRequest", () => ({ header: pdpb_RequestHeader, region_id: 4, region: metapb_Region, leader: metapb_Peer, group: 9, regions_id: list(4), retry_limit: 4, skip_store_limit: 8 }));

export const pdpb_ScatterRegionResponse: typeof pdpb.ScatterRegionResponseSchema = /* @__PURE__ */
  pdpbMessage("ScatterRegionResponse", () => ({ header: pdpb_ResponseHeader, finished_percentage: 4, failed_regions_id: list(4) }));

export const PD_ScatterRegion: typeof pdpb.PD.method.scatterRegion = /* @__PURE__ */
  PDMethod("ScatterRegion", pdpb_ScatterRegionRequest, pdpb_ScatterRegionResponse);

export const pdpb_SetExternalTimestampRequest: typeof pdpb.SetExternalTimestampRequestSchema = /* @__PURE__ */
  pdpbMessage("SetExternalTimestampRequest", { header: pdpb_RequestHeader, timestamp: 4 });

export const pdpb_SetExternalTimestampResponse: typeof pdpb.SetExternalTimestampResponseSchema = /* @__PURE__ */
  pdpbMessage("SetExternalTimestampResponse", { header: pdpb_ResponseHeader });

export const PD_SetExternalTimestamp: typeof pdpb.PD.method.setExternalTimestamp = /* @__PURE__ */
  PDMethod("SetExternalTimestamp", pdpb_SetExternalTimestampRequest, pdpb_SetExternalTimestampResponse);

export const pdpb_SetGCBarrierRequest: typeof pdpb.SetGCBarrierRequestSchema = /* @__PURE__ */
  pdpbMessage("SetGCBarrierRequest", { header: pdpb_RequestHeader, keyspace_scope: pdpb_KeyspaceScope, barrier_id: 9, barrier_ts: 4, ttl_seconds: 3 });

export const pdpb_SetGCBarrierResponse: typeof pdpb.SetGCBarrierResponseSchema = /* @__PURE__ */
  pdpbMessage("SetGCBarrierResponse", { header: pdpb_ResponseHeader, new_barrier_info: pdpb_GCBarrierInfo });

export const PD_SetGCBarrier: typeof pdpb.PD.method.setGCBarrier = /* @__PURE__ */
  PDMethod("SetGCBarrier", pdpb_SetGCBarrierRequest, pdpb_SetGCBarrierResponse);

export const pdpb_SetGlobalGCBarrierRequest: typeof pdpb.SetGlobalGCBarrierRequestSchema = /* @__PURE__ */
  pdpbMessage("SetGlobalGCBarrierRequest", { header: pdpb_RequestHeader, barrier_id: 9, barrier_ts: 4, ttl_seconds: 3 });

export const pdpb_SetGlobalGCBarrierResponse: typeof pdpb.SetGlobalGCBarrierResponseSchema = /* @__PURE__ */
  pdpbMessage("SetGlobalGCBarrierResponse", { header: pdpb_ResponseHeader, new_barrier_info: pdpb_GlobalGCBarrierInfo });

export const PD_SetGlobalGCBarrier: typeof pdpb.PD.method.setGlobalGCBarrier = /* @__PURE__ */
  PDMethod("SetGlobalGCBarrier", pdpb_SetGlobalGCBarrierRequest, pdpb_SetGlobalGCBarrierResponse);

export const pdpb_SplitAndScatterRegionsRequest: typeof pdpb.SplitAndScatterRegionsRequestSchema = /* @__PURE__ */
  pdpbMessage("SplitAndScatterRegionsRequest", () => ({ header: pdpb_RequestHeader, split_keys: list(12), group: 9, retry_limit: 4 }));

export const pdpb_SplitAndScatterRegionsResponse: typeof pdpb.SplitAndScatterRegionsResponseSchema = /* @__PURE__ */
  pdpbMessage("SplitAndScatterRegionsResponse", () => ({ header: pdpb_ResponseHeader, split_finished_percentage: 4, scatter_finished_percentage: 4, regions_id: list(4) }));

export const PD_SplitAndScatterRegions: typeof pdpb.PD.method.splitAndScatterRegions = /* @__PURE__ */
  PDMethod("SplitAndScatterRegions", pdpb_SplitAndScatterRegionsRequest, pdpb_SplitAndScatterRegionsResponse);

export const pdpb_SplitRegionsRequest: typeof pdpb.SplitRegionsRequestSchema = /* @__PURE__ */
  pdpbMessage("SplitRegionsRequest", () => ({ header: pdpb_RequestHeader, split_keys: list(12), retry_limit: 4 }));

export const pdpb_SplitRegionsResponse: typeof pdpb.SplitRegionsResponseSchema = /* @__PURE__ */
  pdpbMessage("SplitRegionsResponse", () => ({ header: pdpb_ResponseHeader, finished_percentage: 4, regions_id: list(4) }));

export const PD_SplitRegions: typeof pdpb.PD.method.splitRegions = /* @__PURE__ */
  PDMethod("SplitRegions", pdpb_SplitRegionsRequest, pdpb_SplitRegionsResponse);

export const pdpb_StoreGlobalConfigRequest: typeof pdpb.StoreGlobalConfigRequestSchema = /* @__PURE__ */
  pdpbMessage("StoreGlobalConfigRequest", () => ({ changes: list(pdpb_GlobalConfigItem), config_path: 9 }));

export const pdpb_StoreGlobalConfigResponse: typeof pdpb.StoreGlobalConfigResponseSchema = /* @__PURE__ */
  pdpbMessage("StoreGlobalConfigResponse", { error: pdpb_Error });

export const PD_StoreGlobalConfig: typeof pdpb.PD.method.storeGlobalConfig = /* @__PURE__ */
  PDMethod("StoreGlobalConfig", pdpb_StoreGlobalConfigRequest, pdpb_StoreGlobalConfigResponse);

export const pdpb_TsoRequest: typeof pdpb.TsoRequestSchema = /* @__PURE__ */
  pdpbMessage("TsoRequest", { header: pdpb_RequestHeader, count: 13, dc_location: 9 });

export const pdpb_TsoResponse: typeof pdpb.TsoResponseSchema = /* @__PURE__ */
  pdpbMessage("TsoResponse", { header: pdpb_ResponseHeader, count: 13, timestamp: pdpb_Timestamp });

export const PD_Tso: typeof pdpb.PD.method.tso = /* @__PURE__ */
  PDMethod("Tso", pdpb_TsoRequest, pdpb_TsoResponse, "bidi_streaming");

export const pdpb_UpdateGCSafePointRequest: typeof pdpb.UpdateGCSafePointRequestSchema = /* @__PURE__ */
  pdpbMessage("UpdateGCSafePointRequest", { header: pdpb_RequestHeader, safe_point: 4 });

export const pdpb_UpdateGCSafePointResponse: typeof pdpb.UpdateGCSafePointResponseSchema = /* @__PURE__ */
  pdpbMessage("UpdateGCSafePointResponse", { header: pdpb_ResponseHeader, new_safe_point: 4 });

export const PD_UpdateGCSafePoint: typeof pdpb.PD.method.updateGCSafePoint = /* @__PURE__ */
  PDMethod("UpdateGCSafePoint", pdpb_UpdateGCSafePointRequest, pdpb_UpdateGCSafePointResponse);

export const pdpb_UpdateServiceGCSafePointRequest: typeof pdpb.UpdateServiceGCSafePointRequestSchema = /* @__PURE__ */
  pdpbMessage("UpdateServiceGCSafePointRequest", { header: pdpb_RequestHeader, service_id: 12, TTL: 3, safe_point: 4 });

export const pdpb_UpdateServiceGCSafePointResponse: typeof pdpb.UpdateServiceGCSafePointResponseSchema = /* @__PURE__ */
  pdpbMessage("UpdateServiceGCSafePointResponse", { header: pdpb_ResponseHeader, service_id: 12, TTL: 3, min_safe_point: 4 });

export const PD_UpdateServiceGCSafePoint: typeof pdpb.PD.method.updateServiceGCSafePoint = /* @__PURE__ */
  PDMethod("UpdateServiceGCSafePoint", pdpb_UpdateServiceGCSafePointRequest, pdpb_UpdateServiceGCSafePointResponse);

const resource_manager_RequestUnitType: DescEnum = /* @__PURE__ */
  enumeration("resource_manager.RequestUnitType", { RU: 0 });

export const resource_manager_RequestUnitItem: typeof resource_manager.RequestUnitItemSchema = /* @__PURE__ */
  resource_managerMessage("RequestUnitItem", { type: resource_manager_RequestUnitType, value: 1 });

export const resource_manager_TokenBucketRequest_RequestRU: typeof resource_manager.TokenBucketRequest_RequestRUSchema = /* @__PURE__ */
  resource_managerMessage("TokenBucketRequest.RequestRU", () => ({ request_r_u: list(resource_manager_RequestUnitItem) }));

const resource_manager_RawResourceType: DescEnum = /* @__PURE__ */
  enumeration("resource_manager.RawResourceType", { CPU: 0, IOReadFlow: 1, IOWriteFlow: 2 });

export const resource_manager_RawResourceItem: typeof resource_manager.RawResourceItemSchema = /* @__PURE__ */
  resource_managerMessage("RawResourceItem", { type: resource_manager_RawResourceType, value: 1 });

export const resource_manager_TokenBucketRequest_RequestRawResource: typeof resource_manager.TokenBucketRequest_RequestRawResourceSchema = /* @__PURE__ */
  resource_managerMessage("TokenBucketRequest.RequestRawResource", () => ({ request_raw_resource: list(resource_manager_RawResourceItem) }));

export const resource_manager_Consumption: typeof resource_manager.ConsumptionSchema = /* @__PURE__ */
  resource_managerMessage("Consumption", { r_r_u: 1, w_r_u: 1, read_bytes: 1, write_bytes: 1, total_cpu_time_ms: 1, sql_layer_cpu_time_ms: 1, kv_read_rpc_count: 1, kv_write_rpc_count: 1, read_cross_az_traffic_bytes: 4, write_cross_az_traffic_bytes: 4, tikv_r_u_v2: 1, tidb_r_u_v2: 1, tiflash_r_u_v2: 1 });

export const resource_manager_KeyspaceIDValue: typeof resource_manager.KeyspaceIDValueSchema = /* @__PURE__ */
  resource_managerMessage("KeyspaceIDValue", { value: [1, 13, "keyspace"], keyspace_identity: [2, apipb_KeyspaceIdentity, "keyspace"] });

export const resource_manager_TokenBucketRequest: typeof resource_manager.TokenBucketRequestSchema = /* @__PURE__ */
  resource_managerMessage("TokenBucketRequest", { resource_group_name: 9, ru_items: [2, resource_manager_TokenBucketRequest_RequestRU, "request"], raw_resource_items: [3, resource_manager_TokenBucketRequest_RequestRawResource, "request"], consumption_since_last_request: resource_manager_Consumption, is_background: 8, is_tiflash: 8, keyspace_id: resource_manager_KeyspaceIDValue });

export const resource_manager_TokenBucketsRequest: typeof resource_manager.TokenBucketsRequestSchema = /* @__PURE__ */
  resource_managerMessage("TokenBucketsRequest", () => ({ requests: list(resource_manager_TokenBucketRequest), target_request_period_ms: 4, client_unique_id: 4 }));

export const resource_manager_Error: typeof resource_manager.ErrorSchema = /* @__PURE__ */
  resource_managerMessage("Error", { message: 9 });

export const resource_manager_TokenLimitSettings: typeof resource_manager.TokenLimitSettingsSchema = /* @__PURE__ */
  resource_managerMessage("TokenLimitSettings", { fill_rate: 4, burst_limit: 3, max_tokens: 1 });

export const resource_manager_TokenBucket: typeof resource_manager.TokenBucketSchema = /* @__PURE__ */
  resource_managerMessage("TokenBucket", { settings: resource_manager_TokenLimitSettings, tokens: 1 });

export const resource_manager_GrantedRUTokenBucket: typeof resource_manager.GrantedRUTokenBucketSchema = /* @__PURE__ */
  resource_managerMessage("GrantedRUTokenBucket", { type: resource_manager_RequestUnitType, granted_tokens: resource_manager_TokenBucket, trickle_time_ms: 3 });

export const resource_manager_GrantedRawResourceTokenBucket: typeof resource_manager.GrantedRawResourceTokenBucketSchema = /* @__PURE__ */
  resource_managerMessage("GrantedRawResourceTokenBucket", { type: resource_manager_RawResourceType, granted_tokens: resource_manager_TokenBucket, trickle_time_ms: 3 });

export const resource_manager_TokenBucketResponse: typeof resource_manager.TokenBucketResponseSchema = /* @__PURE__ */
  resource_managerMessage("TokenBucketResponse", () => ({ resource_group_name: 9, granted_r_u_tokens: list(resource_manager_GrantedRUTokenBucket), granted_resource_tokens: list(resource_manager_GrantedRawResourceTokenBucket), keyspace_id: resource_manager_KeyspaceIDValue }));

export const resource_manager_TokenBucketsResponse: typeof resource_manager.TokenBucketsResponseSchema = /* @__PURE__ */
  resource_managerMessage("TokenBucketsResponse", () => ({ error: resource_manager_Error, responses: list(resource_manager_TokenBucketResponse) }));

export const ResourceManager_AcquireTokenBuckets: typeof resource_manager.ResourceManager.method.acquireTokenBuckets = /* @__PURE__ */
  ResourceManagerMethod("AcquireTokenBuckets", resource_manager_TokenBucketsRequest, resource_manager_TokenBucketsResponse, "bidi_streaming");

const resource_manager_GroupMode: DescEnum = /* @__PURE__ */
  enumeration("resource_manager.GroupMode", { Unknown: 0, RUMode: 1, RawMode: 2 });

export const resource_manager_GroupRequestUnitSettings: typeof resource_manager.GroupRequestUnitSettingsSchema = /* @__PURE__ */
  resource_managerMessage("GroupRequestUnitSettings", { r_u: resource_manager_TokenBucket });

export const resource_manager_GroupRawResourceSettings: typeof resource_manager.GroupRawResourceSettingsSchema = /* @__PURE__ */
  resource_managerMessage("GroupRawResourceSettings", { cpu: resource_manager_TokenBucket, io_read: resource_manager_TokenBucket, io_write: resource_manager_TokenBucket });

export const resource_manager_RunawayRule: typeof resource_manager.RunawayRuleSchema = /* @__PURE__ */
  resource_managerMessage("RunawayRule", { exec_elapsed_time_ms: 4, processed_keys: 3, request_unit: 3 });

const resource_manager_RunawayAction: DescEnum = /* @__PURE__ */
  enumeration("resource_manager.RunawayAction", { NoneAction: 0, DryRun: 1, CoolDown: 2, Kill: 3, SwitchGroup: 4 });

const resource_manager_RunawayWatchType: DescEnum = /* @__PURE__ */
  enumeration("resource_manager.RunawayWatchType", { NoneWatch: 0, Exact: 1, Similar: 2, Plan: 3 });

export const resource_manager_RunawayWatch: typeof resource_manager.RunawayWatchSchema = /* @__PURE__ */
  resource_managerMessage("RunawayWatch", { lasting_duration_ms: 3, type: resource_manager_RunawayWatchType });

export const resource_manager_RunawaySettings: typeof resource_manager.RunawaySettingsSchema = /* @__PURE__ */
  resource_managerMessage("RunawaySettings", { rule: resource_manager_RunawayRule, action: resource_manager_RunawayAction, watch: resource_manager_RunawayWatch, switch_group_name: 9 });

export const resource_manager_BackgroundSettings: typeof resource_manager.BackgroundSettingsSchema = /* @__PURE__ */
  resource_managerMessage("BackgroundSettings", () => ({ job_types: list(9), utilization_limit: 4 }));

export const resource_manager_ResourceGroup: typeof resource_manager.ResourceGroupSchema = /* @__PURE__ */
  resource_managerMessage("ResourceGroup", { name: 9, mode: resource_manager_GroupMode, r_u_settings: resource_manager_GroupRequestUnitSettings, raw_resource_settings: resource_manager_GroupRawResourceSettings, priority: 13, runaway_settings: resource_manager_RunawaySettings, background_settings: resource_manager_BackgroundSettings, RUStats: resource_manager_Consumption, keyspace_id: resource_manager_KeyspaceIDValue });

export const resource_manager_PutResourceGroupRequest: typeof resource_manager.PutResourceGroupRequestSchema = /* @__PURE__ */
  resource_managerMessage("PutResourceGroupRequest", { group: resource_manager_ResourceGroup });

export const resource_manager_PutResourceGroupResponse: typeof resource_manager.PutResourceGroupResponseSchema = /* @__PURE__ */
  resource_managerMessage("PutResourceGroupResponse", { error: resource_manager_Error, body: 9 });

export const ResourceManager_AddResourceGroup: typeof resource_manager.ResourceManager.method.addResourceGroup = /* @__PURE__ */
  ResourceManagerMethod("AddResourceGroup", resource_manager_PutResourceGroupRequest, resource_manager_PutResourceGroupResponse);

export const resource_manager_DeleteResourceGroupRequest: typeof resource_manager.DeleteResourceGroupRequestSchema = /* @__PURE__ */
  resource_managerMessage("DeleteResourceGroupRequest", { resource_group_name: 9, keyspace_id: resource_manager_KeyspaceIDValue });

export const resource_manager_DeleteResourceGroupResponse: typeof resource_manager.DeleteResourceGroupResponseSchema = /* @__PURE__ */
  resource_managerMessage("DeleteResourceGroupResponse", { error: resource_manager_Error, body: 9 });

export const ResourceManager_DeleteResourceGroup: typeof resource_manager.ResourceManager.method.deleteResourceGroup = /* @__PURE__ */
  ResourceManagerMethod("DeleteResourceGroup", resource_manager_DeleteResourceGroupRequest, resource_manager_DeleteResourceGroupResponse);

export const resource_manager_GetResourceGroupRequest: typeof resource_manager.GetResourceGroupRequestSchema = /* @__PURE__ */
  resource_managerMessage("GetResourceGroupRequest", { resource_group_name: 9, with_ru_stats: 8, keyspace_id: resource_manager_KeyspaceIDValue });

export const resource_manager_GetResourceGroupResponse: typeof resource_manager.GetResourceGroupResponseSchema = /* @__PURE__ */
  resource_managerMessage("GetResourceGroupResponse", { error: resource_manager_Error, group: resource_manager_ResourceGroup });

export const ResourceManager_GetResourceGroup: typeof resource_manager.ResourceManager.method.getResourceGroup = /* @__PURE__ */
  ResourceManagerMethod("GetResourceGroup", resource_manager_GetResourceGroupRequest, resource_manager_GetResourceGroupResponse);

export const resource_manager_ListResourceGroupsRequest: typeof resource_manager.ListResourceGroupsRequestSchema = /* @__PURE__ */
  resource_managerMessage("ListResourceGroupsRequest", { with_ru_stats: 8, keyspace_id: resource_manager_KeyspaceIDValue });

export const resource_manager_ListResourceGroupsResponse: typeof resource_manager.ListResourceGroupsResponseSchema = /* @__PURE__ */
  resource_managerMessage("ListResourceGroupsResponse", () => ({ error: resource_manager_Error, groups: list(resource_manager_ResourceGroup) }));

export const ResourceManager_ListResourceGroups: typeof resource_manager.ResourceManager.method.listResourceGroups = /* @__PURE__ */
  ResourceManagerMethod("ListResourceGroups", resource_manager_ListResourceGroupsRequest, resource_manager_ListResourceGroupsResponse);

export const ResourceManager_ModifyResourceGroup: typeof resource_manager.ResourceManager.method.modifyResourceGroup = /* @__PURE__ */
  ResourceManagerMethod("ModifyResourceGroup", resource_manager_PutResourceGroupRequest, resource_manager_PutResourceGroupResponse);

export const Router_BatchScanRegions: typeof routerpb.Router.method.batchScanRegions = /* @__PURE__ */
  RouterMethod("BatchScanRegions", pdpb_BatchScanRegionsRequest, pdpb_BatchScanRegionsResponse);

export const Router_GetPrevRegion: typeof routerpb.Router.method.getPrevRegion = /* @__PURE__ */
  RouterMethod("GetPrevRegion", pdpb_GetRegionRequest, pdpb_GetRegionResponse);

export const Router_GetRegion: typeof routerpb.Router.method.getRegion = /* @__PURE__ */
  RouterMethod("GetRegion", pdpb_GetRegionRequest, pdpb_GetRegionResponse);

export const Router_GetRegionByID: typeof routerpb.Router.method.getRegionByID = /* @__PURE__ */
  RouterMethod("GetRegionByID", pdpb_GetRegionByIDRequest, pdpb_GetRegionResponse);

export const Router_QueryRegion: typeof routerpb.Router.method.queryRegion = /* @__PURE__ */
  RouterMethod("QueryRegion", pdpb_QueryRegionRequest, pdpb_QueryRegionResponse, "bidi_streaming");

export const tsopb_RequestHeader: typeof tsopb.RequestHeaderSchema = /* @__PURE__ */
  tsopbMessage("RequestHeader", { cluster_id: 4, sender_id: 4, keyspace_id: [3, 13, "keyspace"], keyspace_identity: [6, apipb_KeyspaceIdentity, "keyspace"], keyspace_group_id: [4, 13], callee_id: 9 });

export const tsopb_FindGroupByKeyspaceIDRequest: typeof tsopb.FindGroupByKeyspaceIDRequestSchema = /* @__PURE__ */
  tsopbMessage("FindGroupByKeyspaceIDRequest", { header: tsopb_RequestHeader, keyspace_id: [2, 13, "keyspace"], keyspace_identity: [4, apipb_KeyspaceIdentity, "keyspace"], mod_revision: [3, 4] });

const tsopb_ErrorType: DescEnum = /* @__PURE__ */
  enumeration("tsopb.ErrorType", { OK: 0, UNKNOWN: 1, NOT_BOOTSTRAPPED: 2, ALREADY_BOOTSTRAPPED: 3, INVALID_VALUE: 4, CLUSTER_MISMATCHED: 5 });

export const tsopb_Error: typeof tsopb.ErrorSchema = /* @__PURE__ */
  tsopbMessage("Error", { type: tsopb_ErrorType, message: 9 });

export const tsopb_ResponseHeader: typeof tsopb.ResponseHeaderSchema = /* @__PURE__ */
  tsopbMessage("ResponseHeader", { cluster_id: 4, error: tsopb_Error, keyspace_id: [3, 13, "keyspace"], keyspace_identity: [5, apipb_KeyspaceIdentity, "keyspace"], keyspace_group_id: [4, 13] });

export const tsopb_SplitState: typeof tsopb.SplitStateSchema = /* @__PURE__ */
  tsopbMessage("SplitState", { split_source: 13 });

export const tsopb_KeyspaceGroupMember: typeof tsopb.KeyspaceGroupMemberSchema = /* @__PURE__ */
  tsopbMessage("KeyspaceGroupMember", { address: 9, is_primary: 8 });

export const tsopb_KeyspaceGroup: typeof tsopb.KeyspaceGroupSchema = /* @__PURE__ */
  tsopbMessage("KeyspaceGroup", () => ({ id: 13, user_kind: 9, split_state: tsopb_SplitState, members: list(tsopb_KeyspaceGroupMember) }));

export const tsopb_FindGroupByKeyspaceIDResponse: typeof tsopb.FindGroupByKeyspaceIDResponseSchema = /* @__PURE__ */
  tsopbMessage("FindGroupByKeyspaceIDResponse", { header: tsopb_ResponseHeader, keyspace_group: tsopb_KeyspaceGroup, mod_revision: 4 });

export const TSO_FindGroupByKeyspaceID: typeof tsopb.TSO.method.findGroupByKeyspaceID = /* @__PURE__ */
  TSOMethod("FindGroupByKeyspaceID", tsopb_FindGroupByKeyspaceIDRequest, tsopb_FindGroupByKeyspaceIDResponse);

export const tsopb_TsoRequest: typeof tsopb.TsoRequestSchema = /* @__PURE__ */
  tsopbMessage("TsoRequest", { header: tsopb_RequestHeader, count: 13, dc_location: 9 });

export const tsopb_TsoResponse: typeof tsopb.TsoResponseSchema = /* @__PURE__ */
  tsopbMessage("TsoResponse", { header: tsopb_ResponseHeader, count: 13, timestamp: pdpb_Timestamp });

export const TSO_Tso: typeof tsopb.TSO.method.tso = /* @__PURE__ */
  TSOMethod("Tso", tsopb_TsoRequest, tsopb_TsoResponse, "bidi_streaming");

const kvrpcpb_CommandPri: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.CommandPri", { Normal: 0, Low: 1, High: 2 });

const kvrpcpb_IsolationLevel: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.IsolationLevel", { SI: 0, RC: 1, RCCheckTS: 2 });

const kvrpcpb_DiskFullOpt: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.DiskFullOpt", { NotAllowedOnFull: 0, AllowedOnAlmostFull: 1, AllowedOnAlreadyFull: 2 });

const kvrpcpb_APIVersion: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.APIVersion", { V1: 0, V1TTL: 1, V2: 2, V3: 3 });

export const tracepb_RemoteParentSpan: typeof tracepb.RemoteParentSpanSchema = /* @__PURE__ */
  tracepbMessage("RemoteParentSpan", { trace_id: 4, span_id: 4 });

export const tracepb_TraceContext: typeof tracepb.TraceContextSchema = /* @__PURE__ */
  tracepbMessage("TraceContext", () => ({ remote_parent_spans: list(tracepb_RemoteParentSpan), duration_threshold_ms: 13 }));

export const kvrpcpb_ResourceControlContext: typeof kvrpcpb.ResourceControlContextSchema = /* @__PURE__ */
  kvrpcpbMessage("ResourceControlContext", { resource_group_name: 9, penalty: resource_manager_Consumption, override_priority: 4 });

const kvrpcpb_RequestOrigin: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.RequestOrigin", { RequestOriginUnknown: 0, RequestOriginTiDB: 1 });

export const kvrpcpb_SourceStmt: typeof kvrpcpb.SourceStmtSchema = /* @__PURE__ */
  kvrpcpbMessage("SourceStmt", { start_ts: 4, connection_id: 4, stmt_id: 4, session_alias: 9 });

export const kvrpcpb_Context: typeof kvrpcpb.ContextSchema = /* @__PURE__ */
  kvrpcpbMessage("Context", () => ({ region_id: 4, region_epoch: metapb_RegionEpoch, peer: metapb_Peer, term: [5, 4], priority: kvrpcpb_CommandPri, isolation_level: kvrpcpb_IsolationLevel, not_fill_cache: 8, sync_log: 8, record_time_stat: 8, record_scan_stat: 8, replica_read: 8, resolved_locks: list(4), max_execution_duration_ms: 4, applied_index: 4, task_id: 4, stale_read: 8, resource_group_tag: 12, disk_full_opt: kvrpcpb_DiskFullOpt, is_retry_request: 8, api_version: kvrpcpb_APIVersion, committed_locks: list(4), trace_context: tracepb_TraceContext, request_source: 9, txn_source: 4, busy_threshold_ms: [27, 13], resource_control_context: kvrpcpb_ResourceControlContext, request_origin: kvrpcpb_RequestOrigin, keyspace_name: [31, 9], keyspace_id: [32, 13, "keyspace"], keyspace_identity: [38, apipb_KeyspaceIdentity, "keyspace"], buckets_version: [33, 4], source_stmt: kvrpcpb_SourceStmt, cluster_id: 4, trace_id: 12, trace_control_flags: 4 }));

export const kvrpcpb_ScanRequest: typeof kvrpcpb.ScanRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("ScanRequest", { context: kvrpcpb_Context, start_key: 12, limit: 13, version: 4, key_only: 8, reverse: 8, end_key: 12, sample_step: 13 });

export const errorpb_KeyNotInRegion: typeof errorpb.KeyNotInRegionSchema = /* @__PURE__ */
  errorpbMessage("KeyNotInRegion", { key: 12, region_id: 4, start_key: 12, end_key: 12 });

export const errorpb_StaleCommand: typeof errorpb.StaleCommandSchema = /* @__PURE__ */
  errorpbMessage("StaleCommand", {  });

export const errorpb_StoreNotMatch: typeof errorpb.StoreNotMatchSchema = /* @__PURE__ */
  errorpbMessage("StoreNotMatch", { request_store_id: 4, actual_store_id: 4 });

export const errorpb_RaftEntryTooLarge: typeof errorpb.RaftEntryTooLargeSchema = /* @__PURE__ */
  errorpbMessage("RaftEntryTooLarge", { region_id: 4, entry_size: 4 });

export const errorpb_MaxTimestampNotSynced: typeof errorpb.MaxTimestampNotSyncedSchema = /* @__PURE__ */
  errorpbMessage("MaxTimestampNotSynced", {  });

export const errorpb_ReadIndexNotReady: typeof errorpb.ReadIndexNotReadySchema = /* @__PURE__ */
  errorpbMessage("ReadIndexNotReady", { reason: 9, region_id: 4 });

export const errorpb_ProposalInMergingMode: typeof errorpb.ProposalInMergingModeSchema = /* @__PURE__ */
  errorpbMessage("ProposalInMergingMode", { region_id: 4 });

export const errorpb_DataIsNotReady: typeof errorpb.DataIsNotReadySchema = /* @__PURE__ */
  errorpbMessage("DataIsNotReady", { region_id: 4, peer_id: 4, safe_ts: 4 });

export const errorpb_RegionNotInitialized: typeof errorpb.RegionNotInitializedSchema = /* @__PURE__ */
  errorpbMessage("RegionNotInitialized", { region_id: 4 });

export const errorpb_DiskFull: typeof errorpb.DiskFullSchema = /* @__PURE__ */
  errorpbMessage("DiskFull", () => ({ store_id: list(4), reason: 9 }));

export const errorpb_RecoveryInProgress: typeof errorpb.RecoveryInProgressSchema = /* @__PURE__ */
  errorpbMessage("RecoveryInProgress", { region_id: 4 });

export const errorpb_FlashbackInProgress: typeof errorpb.FlashbackInProgressSchema = /* @__PURE__ */
  errorpbMessage("FlashbackInProgress", { region_id: 4, flashback_start_ts: 4 });

export const errorpb_FlashbackNotPrepared: typeof errorpb.FlashbackNotPreparedSchema = /* @__PURE__ */
  errorpbMessage("FlashbackNotPrepared", { region_id: 4 });

export const errorpb_IsWitness: typeof errorpb.IsWitnessSchema = /* @__PURE__ */
  errorpbMessage("IsWitness", { region_id: 4 });

export const errorpb_MismatchPeerId: typeof errorpb.MismatchPeerIdSchema = /* @__PURE__ */
  errorpbMessage("MismatchPeerId", { request_peer_id: 4, store_peer_id: 4 });

export const errorpb_BucketVersionNotMatch: typeof errorpb.BucketVersionNotMatchSchema = /* @__PURE__ */
  errorpbMessage("BucketVersionNotMatch", () => ({ version: 4, keys: list(12) }));

export const errorpb_UndeterminedResult: typeof errorpb.UndeterminedResultSchema = /* @__PURE__ */
  errorpbMessage("UndeterminedResult", { message: 9 });

export const errorpb_Error: typeof errorpb.ErrorSchema = /* @__PURE__ */
  errorpbMessage("Error", { message: 9, not_leader: errorpb_NotLeader, region_not_found: errorpb_RegionNotFound, key_not_in_region: errorpb_KeyNotInRegion, epoch_not_match: errorpb_EpochNotMatch, server_is_busy: errorpb_ServerIsBusy, stale_command: errorpb_StaleCommand, store_not_match: errorpb_StoreNotMatch, raft_entry_too_large: errorpb_RaftEntryTooLarge, max_timestamp_not_synced: errorpb_MaxTimestampNotSynced, read_index_not_ready: errorpb_ReadIndexNotReady, proposal_in_merging_mode: errorpb_ProposalInMergingMode, data_is_not_ready: errorpb_DataIsNotReady, region_not_initialized: errorpb_RegionNotInitialized, disk_full: errorpb_DiskFull, RecoveryInProgress: errorpb_RecoveryInProgress, FlashbackInProgress: errorpb_FlashbackInProgress, FlashbackNotPrepared: errorpb_FlashbackNotPrepared, is_witness: errorpb_IsWitness, mismatch_peer_id: errorpb_MismatchPeerId, bucket_version_not_match: errorpb_BucketVersionNotMatch, undetermined_result: errorpb_UndeterminedResult });

const kvrpcpb_Op: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.Op", { Put: 0, Del: 1, Lock: 2, Rollback: 3, Insert: 4, PessimisticLock: 5, CheckNotExists: 6, SharedLock: 7, SharedPessimisticLock: 8 });

export const kvrpcpb_LockInfo: typeof kvrpcpb.LockInfoSchema = /* @__PURE__ */
  kvrpcpbMessage("LockInfo", () => ({ primary_lock: 12, lock_version: 4, key: 12, lock_ttl: 4, txn_size: 4, lock_type: kvrpcpb_Op, lock_for_update_ts: 4, use_async_commit: 8, min_commit_ts: 4, secondaries: list(12), duration_to_last_update_ms: 4, shared_lock_infos: list(kvrpcpb_LockInfo), is_txn_file: [100, 8] }));

const kvrpcpb_WriteConflict_Reason: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.WriteConflict.Reason", { Unknown: 0, Optimistic: 1, PessimisticRetry: 2, SelfRolledBack: 3, RcCheckTs: 4, LazyUniquenessCheck: 5, NotLockedKeyConflict: 6 });

export const kvrpcpb_WriteConflict: typeof kvrpcpb.WriteConflictSchema = /* @__PURE__ */
  kvrpcpbMessage("WriteConflict", { start_ts: 4, conflict_ts: 4, key: 12, primary: 12, conflict_commit_ts: 4, reason: kvrpcpb_WriteConflict_Reason });

export const kvrpcpb_AlreadyExist: typeof kvrpcpb.AlreadyExistSchema = /* @__PURE__ */
  kvrpcpbMessage("AlreadyExist", { key: 12 });

export const deadlock_WaitForEntry: typeof deadlock.WaitForEntrySchema = /* @__PURE__ */
  deadlockMessage("WaitForEntry", { txn: 4, wait_for_txn: 4, key_hash: 4, key: 12, resource_group_tag: 12, wait_time: 4 });

export const kvrpcpb_Deadlock: typeof kvrpcpb.DeadlockSchema = /* @__PURE__ */
  kvrpcpbMessage("Deadlock", () => ({ lock_ts: 4, lock_key: 12, deadlock_key_hash: 4, wait_chain: list(deadlock_WaitForEntry), deadlock_key: 12 }));

export const kvrpcpb_CommitTsExpired: typeof kvrpcpb.CommitTsExpiredSchema = /* @__PURE__ */
  kvrpcpbMessage("CommitTsExpired", { start_ts: 4, attempted_commit_ts: 4, key: 12, min_commit_ts: 4 });

export const kvrpcpb_TxnNotFound: typeof kvrpcpb.TxnNotFoundSchema = /* @__PURE__ */
  kvrpcpbMessage("TxnNotFound", { start_ts: 4, primary_key: 12 });

export const kvrpcpb_CommitTsTooLarge: typeof kvrpcpb.CommitTsTooLargeSchema = /* @__PURE__ */
  kvrpcpbMessage("CommitTsTooLarge", { commit_ts: 4 });

const kvrpcpb_Assertion: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.Assertion", { None: 0, Exist: 1, NotExist: 2 });

export const kvrpcpb_AssertionFailed: typeof kvrpcpb.AssertionFailedSchema = /* @__PURE__ */
  kvrpcpbMessage("AssertionFailed", { start_ts: 4, key: 12, assertion: kvrpcpb_Assertion, existing_start_ts: 4, existing_commit_ts: 4 });

export const kvrpcpb_PrimaryMismatch: typeof kvrpcpb.PrimaryMismatchSchema = /* @__PURE__ */
  kvrpcpbMessage("PrimaryMismatch", { lock_info: kvrpcpb_LockInfo });

export const kvrpcpb_TxnLockNotFound: typeof kvrpcpb.TxnLockNotFoundSchema = /* @__PURE__ */
  kvrpcpbMessage("TxnLockNotFound", { key: 12 });

export const kvrpcpb_MvccLock: typeof kvrpcpb.MvccLockSchema = /* @__PURE__ */
  kvrpcpbMessage("MvccLock", () => ({ type: kvrpcpb_Op, start_ts: 4, primary: 12, short_value: 12, ttl: 4, for_update_ts: 4, txn_size: 4, use_async_commit: 8, secondaries: list(12), rollback_ts: list(4), last_change_ts: 4, versions_to_last_change: 4 }));

export const kvrpcpb_MvccWrite: typeof kvrpcpb.MvccWriteSchema = /* @__PURE__ */
  kvrpcpbMessage("MvccWrite", { type: kvrpcpb_Op, start_ts: 4, commit_ts: 4, short_value: 12, has_overlapped_rollback: 8, has_gc_fence: 8, gc_fence: 4, last_change_ts: 4, versions_to_last_change: 4 });

export const kvrpcpb_MvccValue: typeof kvrpcpb.MvccValueSchema = /* @__PURE__ */
  kvrpcpbMessage("MvccValue", { start_ts: 4, value: 12 });

export const kvrpcpb_MvccInfo: typeof kvrpcpb.MvccInfoSchema = /* @__PURE__ */
  kvrpcpbMessage("MvccInfo", () => ({ lock: kvrpcpb_MvccLock, writes: list(kvrpcpb_MvccWrite), values: list(kvrpcpb_MvccValue) }));

export const kvrpcpb_MvccDebugInfo: typeof kvrpcpb.MvccDebugInfoSchema = /* @__PURE__ */
  kvrpcpbMessage("MvccDebugInfo", { key: 12, mvcc: kvrpcpb_MvccInfo });

export const kvrpcpb_DebugInfo: typeof kvrpcpb.DebugInfoSchema = /* @__PURE__ */
  kvrpcpbMessage("DebugInfo", () => ({ mvcc_info: list(kvrpcpb_MvccDebugInfo) }));

export const kvrpcpb_KeyError: typeof kvrpcpb.KeyErrorSchema = /* @__PURE__ */
  kvrpcpbMessage("KeyError", { locked: kvrpcpb_LockInfo, retryable: 9, abort: 9, conflict: kvrpcpb_WriteConflict, already_exist: kvrpcpb_AlreadyExist, deadlock: kvrpcpb_Deadlock, commit_ts_expired: kvrpcpb_CommitTsExpired, txn_not_found: kvrpcpb_TxnNotFound, commit_ts_too_large: kvrpcpb_CommitTsTooLarge, assertion_failed: kvrpcpb_AssertionFailed, primary_mismatch: kvrpcpb_PrimaryMismatch, txn_lock_not_found: kvrpcpb_TxnLockNotFound, debug_info: [100, kvrpcpb_DebugInfo] });

export const kvrpcpb_KvPair: typeof kvrpcpb.KvPairSchema = /* @__PURE__ */
  kvrpcpbMessage("KvPair", { error: kvrpcpb_KeyError, key: 12, value: 12, commit_ts: 4 });

export const kvrpcpb_ScanResponse: typeof kvrpcpb.ScanResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("ScanResponse", () => ({ region_error: errorpb_Error, pairs: list(kvrpcpb_KvPair), error: kvrpcpb_KeyError }));

export const Tikv_KvScan: typeof tikvpb.Tikv.method.kvScan = /* @__PURE__ */
  TikvMethod("KvScan", kvrpcpb_ScanRequest, kvrpcpb_ScanResponse);

export const coprocessor_KeyRange: typeof coprocessor.KeyRangeSchema = /* @__PURE__ */
  coprocessorMessage("KeyRange", { start: 12, end: 12 });

export const coprocessor_VersionedKeyRange: typeof coprocessor.VersionedKeyRangeSchema = /* @__PURE__ */
  coprocessorMessage("VersionedKeyRange", { range: coprocessor_KeyRange, read_ts: 4 });

export const coprocessor_StoreBatchTask: typeof coprocessor.StoreBatchTaskSchema = /* @__PURE__ */
  coprocessorMessage("StoreBatchTask", () => ({ region_id: 4, region_epoch: metapb_RegionEpoch, peer: metapb_Peer, ranges: list(coprocessor_KeyRange), task_id: 4, versioned_ranges: list(coprocessor_VersionedKeyRange), buckets_version: 4 }));

export const coprocessor_ShardInfo: typeof coprocessor.ShardInfoSchema = /* @__PURE__ */
  coprocessorMessage("ShardInfo", () => ({ shard_id: 4, shard_epoch: 4, ranges: list(coprocessor_KeyRange) }));

export const coprocessor_TableShardInfos: typeof coprocessor.TableShardInfosSchema = /* @__PURE__ */
  coprocessorMessage("TableShardInfos", () => ({ executor_id: 9, shard_infos: list(coprocessor_ShardInfo) }));

export const coprocessor_Request: typeof coprocessor.RequestSchema = /* @__PURE__ */
  coprocessorMessage("Request", () => ({ context: kvrpcpb_Context, tp: 3, data: 12, start_ts: [7, 4], ranges: [4, list(coprocessor_KeyRange)], is_cache_enabled: 8, cache_if_match_version: 4, schema_ver: [8, 3], is_trace_enabled: 8, paging_size: 4, tasks: list(coprocessor_StoreBatchTask), connection_id: 4, connection_alias: 9, table_shard_infos: list(coprocessor_TableShardInfos), versioned_ranges: list(coprocessor_VersionedKeyRange), max_keys_read: 4, paging_size_bytes: 4 }));

export const kvrpcpb_TimeDetail: typeof kvrpcpb.TimeDetailSchema = /* @__PURE__ */
  kvrpcpbMessage("TimeDetail", { wait_wall_time_ms: 4, process_wall_time_ms: 4, kv_read_wall_time_ms: 4, total_rpc_wall_time_ns: 4 });

export const kvrpcpb_ScanInfo: typeof kvrpcpb.ScanInfoSchema = /* @__PURE__ */
  kvrpcpbMessage("ScanInfo", { total: 3, processed: 3, read_bytes: 3 });

export const kvrpcpb_ScanDetail: typeof kvrpcpb.ScanDetailSchema = /* @__PURE__ */
  kvrpcpbMessage("ScanDetail", { write: kvrpcpb_ScanInfo, lock: kvrpcpb_ScanInfo, data: kvrpcpb_ScanInfo });

export const kvrpcpb_ExecDetails: typeof kvrpcpb.ExecDetailsSchema = /* @__PURE__ */
  kvrpcpbMessage("ExecDetails", { time_detail: kvrpcpb_TimeDetail, scan_detail: kvrpcpb_ScanDetail });

export const kvrpcpb_ScanDetailV2: typeof kvrpcpb.ScanDetailV2Schema = /* @__PURE__ */
  kvrpcpbMessage("ScanDetailV2", { processed_versions: 4, processed_versions_size: [8, 4], total_versions: [2, 4], rocksdb_delete_skipped_count: 4, rocksdb_key_skipped_count: 4, rocksdb_block_cache_hit_count: 4, rocksdb_block_read_count: 4, rocksdb_block_read_byte: 4, rocksdb_block_read_nanos: [9, 4], get_snapshot_nanos: 4, read_index_propose_wait_nanos: 4, read_index_confirm_wait_nanos: 4, read_pool_schedule_wait_nanos: 4, total_versions_size: 4, ia_cache_hit_count: 4, ia_remote_read_segment_count: 4, ia_remote_read_segment_bytes: 4, ia_remote_read_segment_nanos: 4 });

export const kvrpcpb_WriteDetail: typeof kvrpcpb.WriteDetailSchema = /* @__PURE__ */
  kvrpcpbMessage("WriteDetail", { store_batch_wait_nanos: 4, propose_send_wait_nanos: 4, persist_log_nanos: 4, raft_db_write_leader_wait_nanos: 4, raft_db_sync_log_nanos: 4, raft_db_write_memtable_nanos: 4, commit_log_nanos: 4, apply_batch_wait_nanos: 4, apply_log_nanos: 4, apply_mutex_lock_nanos: 4, apply_write_leader_wait_nanos: 4, apply_write_wal_nanos: 4, apply_write_memtable_nanos: 4, latch_wait_nanos: 4, process_nanos: 4, throttle_nanos: 4, pessimistic_lock_wait_nanos: 4 });

export const kvrpcpb_TimeDetailV2: typeof kvrpcpb.TimeDetailV2Schema = /* @__PURE__ */
  kvrpcpbMessage("TimeDetailV2", { wait_wall_time_ns: 4, process_wall_time_ns: 4, process_suspend_wall_time_ns: 4, kv_read_wall_time_ns: 4, total_rpc_wall_time_ns: 4, kv_grpc_process_time_ns: 4, kv_grpc_wait_time_ns: 4 });

export const kvrpcpb_ExecutorInputs: typeof kvrpcpb.ExecutorInputsSchema = /* @__PURE__ */
  kvrpcpbMessage("ExecutorInputs", { tikv_coprocessor_executor_work_total_batch_index_scan: 4, tikv_coprocessor_executor_work_total_batch_table_scan: 4, tikv_coprocessor_executor_work_total_batch_selection: 4, tikv_coprocessor_executor_work_total_batch_top_n: 4, tikv_coprocessor_executor_work_total_batch_limit: 4, tikv_coprocessor_executor_work_total_batch_simple_aggr: 4, tikv_coprocessor_executor_work_total_batch_fast_hash_aggr: 4 });

export const kvrpcpb_RUV2: typeof kvrpcpb.RUV2Schema = /* @__PURE__ */
  kvrpcpbMessage("RUV2", { kv_engine_cache_miss: 4, executor_inputs: kvrpcpb_ExecutorInputs, coprocessor_executor_iterations: 4, coprocessor_response_bytes: 4, raftstore_store_write_trigger_wb_bytes: 4, storage_processed_keys_batch_get: 4, storage_processed_keys_get: 4, read_rpc_count: 4, write_rpc_count: 4 });

export const kvrpcpb_PoolTaskDetails: typeof kvrpcpb.PoolTaskDetailsSchema = /* @__PURE__ */
  kvrpcpbMessage("PoolTaskDetails", { poll_count: 4, dispatch_count: 4, total_wall_nanos: 4, total_queue_wait_nanos: 4, max_queue_wait_nanos: 4, min_queue_wait_nanos: 4, total_wake_wait_nanos: 4, max_wake_wait_nanos: 4, min_wake_wait_nanos: 4, fair_queue_enabled: 8, total_fair_queue_waited_task_slices: 4, max_fair_queue_waited_task_slices: 4, min_fair_queue_waited_task_slices: 4, poll_cpu_nanos: 4, max_poll_cpu_nanos: 4, min_poll_cpu_nanos: 4, poll_wall_nanos: 4, min_poll_wall_nanos: 4, max_poll_wall_nanos: 4 });

export const kvrpcpb_ExecDetailsV2: typeof kvrpcpb.ExecDetailsV2Schema = /* @__PURE__ */
  kvrpcpbMessage("ExecDetailsV2", { time_detail: kvrpcpb_TimeDetail, scan_detail_v2: kvrpcpb_ScanDetailV2, write_detail: kvrpcpb_WriteDetail, time_detail_v2: kvrpcpb_TimeDetailV2, ru_v2: kvrpcpb_RUV2, read_pool_task_details: kvrpcpb_PoolTaskDetails });

export const coprocessor_StoreBatchTaskResponse: typeof coprocessor.StoreBatchTaskResponseSchema = /* @__PURE__ */
  coprocessorMessage("StoreBatchTaskResponse", { data: 12, region_error: errorpb_Error, locked: kvrpcpb_LockInfo, other_error: 9, task_id: 4, exec_details_v2: kvrpcpb_ExecDetailsV2 });

export const coprocessor_Response: typeof coprocessor.ResponseSchema = /* @__PURE__ */
  coprocessorMessage("Response", () => ({ data: 12, region_error: errorpb_Error, locked: kvrpcpb_LockInfo, other_error: 9, range: coprocessor_KeyRange, exec_details: kvrpcpb_ExecDetails, exec_details_v2: [11, kvrpcpb_ExecDetailsV2], is_cache_hit: [7, 8], cache_last_version: 4, can_be_cached: 8, latest_buckets_version: [12, 4], batch_responses: list(coprocessor_StoreBatchTaskResponse) }));

const grpc_health_v1_HealthCheckResponse_ServingStatus: DescEnum = /* @__PURE__ */
  enumeration("grpc.health.v1.HealthCheckResponse.ServingStatus", { UNKNOWN: 0, SERVING: 1, NOT_SERVING: 2, SERVICE_UNKNOWN: 3 });

export const grpc_health_v1_HealthCheckResponse: typeof health.HealthCheckResponseSchema = /* @__PURE__ */
  grpc_health_v1Message("HealthCheckResponse", { status: grpc_health_v1_HealthCheckResponse_ServingStatus });

export const kvrpcpb_BatchRollbackRequest: typeof kvrpcpb.BatchRollbackRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("BatchRollbackRequest", () => ({ context: kvrpcpb_Context, start_version: 4, keys: list(12), is_txn_file: [100, 8] }));

export const kvrpcpb_BatchRollbackResponse: typeof kvrpcpb.BatchRollbackResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("BatchRollbackResponse", { region_error: errorpb_Error, error: kvrpcpb_KeyError, exec_details_v2: kvrpcpb_ExecDetailsV2 });

export const kvrpcpb_TxnStatus: typeof kvrpcpb.TxnStatusSchema = /* @__PURE__ */
  kvrpcpbMessage("TxnStatus", { start_ts: 4, min_commit_ts: 4, commit_ts: 4, rolled_back: 8, is_completed: 8 });

export const kvrpcpb_BroadcastTxnStatusRequest: typeof kvrpcpb.BroadcastTxnStatusRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("BroadcastTxnStatusRequest", () => ({ context: kvrpcpb_Context, txn_status: list(kvrpcpb_TxnStatus) }));

export const kvrpcpb_BroadcastTxnStatusResponse: typeof kvrpcpb.BroadcastTxnStatusResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("BroadcastTxnStatusResponse", {  });

export const kvrpcpb_BufferBatchGetRequest: typeof kvrpcpb.BufferBatchGetRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("BufferBatchGetRequest", () => ({ context: kvrpcpb_Context, keys: list(12), version: 4 }));

export const kvrpcpb_BufferBatchGetResponse: typeof kvrpcpb.BufferBatchGetResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("BufferBatchGetResponse", () => ({ region_error: errorpb_Error, error: kvrpcpb_KeyError, pairs: list(kvrpcpb_KvPair), exec_details_v2: kvrpcpb_ExecDetailsV2 }));

export const kvrpcpb_CheckLockObserverRequest: typeof kvrpcpb.CheckLockObserverRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("CheckLockObserverRequest", { context: kvrpcpb_Context, max_ts: 4 });

export const kvrpcpb_CheckLockObserverResponse: typeof kvrpcpb.CheckLockObserverResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("CheckLockObserverResponse", () => ({ error: 9, is_clean: 8, locks: list(kvrpcpb_LockInfo) }));

export const kvrpcpb_CheckSecondaryLocksRequest: typeof kvrpcpb.CheckSecondaryLocksRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("CheckSecondaryLocksRequest", () => ({ context: kvrpcpb_Context, keys: list(12), start_version: 4 }));

export const kvrpcpb_CheckSecondaryLocksResponse: typeof kvrpcpb.CheckSecondaryLocksResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("CheckSecondaryLocksResponse", () => ({ region_error: errorpb_Error, error: kvrpcpb_KeyError, locks: list(kvrpcpb_LockInfo), commit_ts: 4, exec_details_v2: kvrpcpb_ExecDetailsV2 }));

export const kvrpcpb_CheckTxnStatusRequest: typeof kvrpcpb.CheckTxnStatusRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("CheckTxnStatusRequest", { context: kvrpcpb_Context, primary_key: 12, lock_ts: 4, caller_start_ts: 4, current_ts: 4, rollback_if_not_exist: 8, force_sync_commit: 8, resolving_pessimistic_lock: 8, verify_is_primary: 8, is_txn_file: [100, 8] });

const kvrpcpb_Action: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.Action", { NoAction: 0, TTLExpireRollback: 1, LockNotExistRollback: 2, MinCommitTSPushed: 3, TTLExpirePessimisticRollback: 4, LockNotExistDoNothing: 5 });

export const kvrpcpb_CheckTxnStatusResponse: typeof kvrpcpb.CheckTxnStatusResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("CheckTxnStatusResponse", { region_error: errorpb_Error, error: kvrpcpb_KeyError, lock_ttl: 4, commit_version: 4, action: kvrpcpb_Action, lock_info: kvrpcpb_LockInfo, exec_details_v2: kvrpcpb_ExecDetailsV2 });

export const kvrpcpb_CleanupRequest: typeof kvrpcpb.CleanupRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("CleanupRequest", { context: kvrpcpb_Context, key: 12, start_version: 4, current_ts: 4 });

export const kvrpcpb_CleanupResponse: typeof kvrpcpb.CleanupResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("CleanupResponse", { region_error: errorpb_Error, error: kvrpcpb_KeyError, commit_version: 4 });

export const kvrpcpb_CompactRequest: typeof kvrpcpb.CompactRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("CompactRequest", { start_key: 12, physical_table_id: 3, logical_table_id: 3, api_version: [7, kvrpcpb_APIVersion], keyspace_id: [8, 13, "keyspace"], keyspace_identity: [9, apipb_KeyspaceIdentity, "keyspace"] });

export const kvrpcpb_CompactErrorInvalidStartKey: typeof kvrpcpb.CompactErrorInvalidStartKeySchema = /* @__PURE__ */
  kvrpcpbMessage("CompactErrorInvalidStartKey", {  });

export const kvrpcpb_CompactErrorPhysicalTableNotExist: typeof kvrpcpb.CompactErrorPhysicalTableNotExistSchema = /* @__PURE__ */
  kvrpcpbMessage("CompactErrorPhysicalTableNotExist", {  });

export const kvrpcpb_CompactErrorCompactInProgress: typeof kvrpcpb.CompactErrorCompactInProgressSchema = /* @__PURE__ */
  kvrpcpbMessage("CompactErrorCompactInProgress", {  });

export const kvrpcpb_CompactErrorTooManyPendingTasks: typeof kvrpcpb.CompactErrorTooManyPendingTasksSchema = /* @__PURE__ */
  kvrpcpbMessage("CompactErrorTooManyPendingTasks", {  });

export const kvrpcpb_CompactError: typeof kvrpcpb.CompactErrorSchema = /* @__PURE__ */
  kvrpcpbMessage("CompactError", { err_invalid_start_key: [1, kvrpcpb_CompactErrorInvalidStartKey, "error"], err_physical_table_not_exist: [2, kvrpcpb_CompactErrorPhysicalTableNotExist, "error"], err_compact_in_progress: [3, kvrpcpb_CompactErrorCompactInProgress, "error"], err_too_many_pending_tasks: [4, kvrpcpb_CompactErrorTooManyPendingTasks, "error"] });

export const kvrpcpb_CompactResponse: typeof kvrpcpb.CompactResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("CompactResponse", { error: kvrpcpb_CompactError, has_remaining: 8, compacted_start_key: 12, compacted_end_key: 12 });

export const kvrpcpb_DeleteRangeRequest: typeof kvrpcpb.DeleteRangeRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("DeleteRangeRequest", { context: kvrpcpb_Context, start_key: 12, end_key: 12, notify_only: 8 });

export const kvrpcpb_DeleteRangeResponse: typeof kvrpcpb.DeleteRangeResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("DeleteRangeResponse", { region_error: errorpb_Error, error: 9 });

export const kvrpcpb_FlashbackToVersionRequest: typeof kvrpcpb.FlashbackToVersionRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("FlashbackToVersionRequest", { context: kvrpcpb_Context, version: 4, start_key: 12, end_key: 12, start_ts: 4, commit_ts: 4 });

export const kvrpcpb_FlashbackToVersionResponse: typeof kvrpcpb.FlashbackToVersionResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("FlashbackToVersionResponse", { region_error: errorpb_Error, error: 9 });

export const kvrpcpb_Mutation: typeof kvrpcpb.MutationSchema = /* @__PURE__ */
  kvrpcpbMessage("Mutation", { op: kvrpcpb_Op, key: 12, value: 12, assertion: kvrpcpb_Assertion });

const kvrpcpb_AssertionLevel: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.AssertionLevel", { Off: 0, Fast: 1, Strict: 2 });

export const kvrpcpb_FlushRequest: typeof kvrpcpb.FlushRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("FlushRequest", () => ({ context: kvrpcpb_Context, mutations: list(kvrpcpb_Mutation), primary_key: 12, start_ts: 4, min_commit_ts: 4, generation: 4, lock_ttl: 4, assertion_level: kvrpcpb_AssertionLevel }));

export const kvrpcpb_FlushResponse: typeof kvrpcpb.FlushResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("FlushResponse", () => ({ region_error: errorpb_Error, errors: list(kvrpcpb_KeyError), exec_details_v2: kvrpcpb_ExecDetailsV2 }));

export const kvrpcpb_GCRequest: typeof kvrpcpb.GCRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("GCRequest", { context: kvrpcpb_Context, safe_point: 4 });

export const kvrpcpb_GCResponse: typeof kvrpcpb.GCResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("GCResponse", { region_error: errorpb_Error, error: kvrpcpb_KeyError });

export const kvrpcpb_GetHealthFeedbackRequest: typeof kvrpcpb.GetHealthFeedbackRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("GetHealthFeedbackRequest", { context: kvrpcpb_Context });

export const kvrpcpb_HealthFeedback: typeof kvrpcpb.HealthFeedbackSchema = /* @__PURE__ */
  kvrpcpbMessage("HealthFeedback", { store_id: 4, feedback_seq_no: 4, slow_score: 5 });

export const kvrpcpb_GetHealthFeedbackResponse: typeof kvrpcpb.GetHealthFeedbackResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("GetHealthFeedbackResponse", { region_error: errorpb_Error, health_feedback: kvrpcpb_HealthFeedback });

export const kvrpcpb_GetLockWaitInfoRequest: typeof kvrpcpb.GetLockWaitInfoRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("GetLockWaitInfoRequest", { context: kvrpcpb_Context });

export const kvrpcpb_GetLockWaitInfoResponse: typeof kvrpcpb.GetLockWaitInfoResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("GetLockWaitInfoResponse", () => ({ region_error: errorpb_Error, error: 9, entries: list(deadlock_WaitForEntry) }));

export const kvrpcpb_MvccGetByKeyRequest: typeof kvrpcpb.MvccGetByKeyRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("MvccGetByKeyRequest", { context: kvrpcpb_Context, key: 12 });

export const kvrpcpb_MvccGetByKeyResponse: typeof kvrpcpb.MvccGetByKeyResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("MvccGetByKeyResponse", { region_error: errorpb_Error, error: 9, info: kvrpcpb_MvccInfo });

export const kvrpcpb_MvccGetByStartTsRequest: typeof kvrpcpb.MvccGetByStartTsRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("MvccGetByStartTsRequest", { context: kvrpcpb_Context, start_ts: 4 });

export const kvrpcpb_MvccGetByStartTsResponse: typeof kvrpcpb.MvccGetByStartTsResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("MvccGetByStartTsResponse", { region_error: errorpb_Error, error: 9, key: 12, info: kvrpcpb_MvccInfo });

export const kvrpcpb_PessimisticRollbackRequest: typeof kvrpcpb.PessimisticRollbackRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("PessimisticRollbackRequest", () => ({ context: kvrpcpb_Context, start_version: 4, for_update_ts: 4, keys: list(12) }));

export const kvrpcpb_PessimisticRollbackResponse: typeof kvrpcpb.PessimisticRollbackResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("PessimisticRollbackResponse", () => ({ region_error: errorpb_Error, errors: list(kvrpcpb_KeyError), exec_details_v2: kvrpcpb_ExecDetailsV2 }));

export const kvrpcpb_PhysicalScanLockRequest: typeof kvrpcpb.PhysicalScanLockRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("PhysicalScanLockRequest", { context: kvrpcpb_Context, max_ts: 4, start_key: 12, limit: 13 });

export const kvrpcpb_PhysicalScanLockResponse: typeof kvrpcpb.PhysicalScanLockResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("PhysicalScanLockResponse", () => ({ error: 9, locks: list(kvrpcpb_LockInfo) }));

export const kvrpcpb_PrepareFlashbackToVersionRequest: typeof kvrpcpb.PrepareFlashbackToVersionRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("PrepareFlashbackToVersionRequest", { context: kvrpcpb_Context, start_key: 12, end_key: 12, start_ts: 4, version: 4 });

export const kvrpcpb_PrepareFlashbackToVersionResponse: typeof kvrpcpb.PrepareFlashbackToVersionResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("PrepareFlashbackToVersionResponse", { region_error: errorpb_Error, error: 9 });

export const kvrpcpb_KeyRange: typeof kvrpcpb.KeyRangeSchema = /* @__PURE__ */
  kvrpcpbMessage("KeyRange", { start_key: 12, end_key: 12 });

export const kvrpcpb_RawBatchScanRequest: typeof kvrpcpb.RawBatchScanRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("RawBatchScanRequest", () => ({ context: kvrpcpb_Context, ranges: list(kvrpcpb_KeyRange), each_limit: 13, key_only: 8, cf: 9, reverse: 8 }));

export const kvrpcpb_RawBatchScanResponse: typeof kvrpcpb.RawBatchScanResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("RawBatchScanResponse", () => ({ region_error: errorpb_Error, kvs: list(kvrpcpb_KvPair) }));

export const kvrpcpb_RawCASRequest: typeof kvrpcpb.RawCASRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("RawCASRequest", { context: kvrpcpb_Context, key: 12, value: 12, previous_not_exist: 8, previous_value: 12, cf: 9, ttl: 4, delete: 8 });

export const kvrpcpb_RawCASResponse: typeof kvrpcpb.RawCASResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("RawCASResponse", { region_error: errorpb_Error, error: 9, succeed: 8, previous_not_exist: 8, previous_value: 12 });

const kvrpcpb_ChecksumAlgorithm: DescEnum = /* @__PURE__ */
  enumeration("kvrpcpb.ChecksumAlgorithm", { Crc64_Xor: 0 });

export const kvrpcpb_RawChecksumRequest: typeof kvrpcpb.RawChecksumRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("RawChecksumRequest", () => ({ context: kvrpcpb_Context, algorithm: kvrpcpb_ChecksumAlgorithm, ranges: list(kvrpcpb_KeyRange) }));

export const kvrpcpb_RawChecksumResponse: typeof kvrpcpb.RawChecksumResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("RawChecksumResponse", { region_error: errorpb_Error, error: 9, checksum: 4, total_kvs: 4, total_bytes: 4 });

export const kvrpcpb_RawCoprocessorRequest: typeof kvrpcpb.RawCoprocessorRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("RawCoprocessorRequest", () => ({ context: kvrpcpb_Context, copr_name: 9, copr_version_req: 9, ranges: list(kvrpcpb_KeyRange), data: 12 }));

export const kvrpcpb_RawCoprocessorResponse: typeof kvrpcpb.RawCoprocessorResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("RawCoprocessorResponse", { region_error: errorpb_Error, error: 9, data: 12 });

export const kvrpcpb_RawDeleteRangeRequest: typeof kvrpcpb.RawDeleteRangeRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("RawDeleteRangeRequest", { context: kvrpcpb_Context, start_key: 12, end_key: 12, cf: 9 });

export const kvrpcpb_RawDeleteRangeResponse: typeof kvrpcpb.RawDeleteRangeResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("RawDeleteRangeResponse", { region_error: errorpb_Error, error: 9 });

export const kvrpcpb_RawGetKeyTTLRequest: typeof kvrpcpb.RawGetKeyTTLRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("RawGetKeyTTLRequest", { context: kvrpcpb_Context, key: 12, cf: 9 });

export const kvrpcpb_RawGetKeyTTLResponse: typeof kvrpcpb.RawGetKeyTTLResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("RawGetKeyTTLResponse", { region_error: errorpb_Error, error: 9, ttl: 4, not_found: 8 });

export const kvrpcpb_RegisterLockObserverRequest: typeof kvrpcpb.RegisterLockObserverRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("RegisterLockObserverRequest", { context: kvrpcpb_Context, max_ts: 4 });

export const kvrpcpb_RegisterLockObserverResponse: typeof kvrpcpb.RegisterLockObserverResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("RegisterLockObserverResponse", { error: 9 });

export const kvrpcpb_RemoveLockObserverRequest: typeof kvrpcpb.RemoveLockObserverRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("RemoveLockObserverRequest", { context: kvrpcpb_Context, max_ts: 4 });

export const kvrpcpb_RemoveLockObserverResponse: typeof kvrpcpb.RemoveLockObserverResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("RemoveLockObserverResponse", { error: 9 });

export const kvrpcpb_TxnInfo: typeof kvrpcpb.TxnInfoSchema = /* @__PURE__ */
  kvrpcpbMessage("TxnInfo", { txn: 4, status: 4, is_txn_file: [100, 8] });

export const kvrpcpb_ResolveLockRequest: typeof kvrpcpb.ResolveLockRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("ResolveLockRequest", () => ({ context: kvrpcpb_Context, start_version: 4, commit_version: 4, txn_infos: list(kvrpcpb_TxnInfo), keys: list(12), is_async: 8, is_txn_file: [100, 8] }));

export const kvrpcpb_ResolveLockResponse: typeof kvrpcpb.ResolveLockResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("ResolveLockResponse", { region_error: errorpb_Error, error: kvrpcpb_KeyError, exec_details_v2: kvrpcpb_ExecDetailsV2 });

export const kvrpcpb_ScanLockRequest: typeof kvrpcpb.ScanLockRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("ScanLockRequest", { context: kvrpcpb_Context, max_version: 4, start_key: 12, limit: 13, end_key: 12 });

export const kvrpcpb_ScanLockResponse: typeof kvrpcpb.ScanLockResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("ScanLockResponse", () => ({ region_error: errorpb_Error, error: kvrpcpb_KeyError, locks: list(kvrpcpb_LockInfo), exec_details_v2: kvrpcpb_ExecDetailsV2 }));

export const kvrpcpb_SplitRegionRequest: typeof kvrpcpb.SplitRegionRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("SplitRegionRequest", () => ({ context: kvrpcpb_Context, split_key: 12, split_keys: list(12), is_raw_kv: 8 }));

export const kvrpcpb_SplitRegionResponse: typeof kvrpcpb.SplitRegionResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("SplitRegionResponse", () => ({ region_error: errorpb_Error, left: metapb_Region, right: metapb_Region, regions: list(metapb_Region), errors: [100, list(kvrpcpb_KeyError)] }));

export const kvrpcpb_StoreSafeTSRequest: typeof kvrpcpb.StoreSafeTSRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("StoreSafeTSRequest", { key_range: kvrpcpb_KeyRange });

export const kvrpcpb_StoreSafeTSResponse: typeof kvrpcpb.StoreSafeTSResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("StoreSafeTSResponse", { safe_ts: 4 });

export const kvrpcpb_TxnHeartBeatRequest: typeof kvrpcpb.TxnHeartBeatRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("TxnHeartBeatRequest", { context: kvrpcpb_Context, primary_lock: 12, start_version: 4, advise_lock_ttl: 4, min_commit_ts: 4, is_txn_file: [100, 8] });

export const kvrpcpb_TxnHeartBeatResponse: typeof kvrpcpb.TxnHeartBeatResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("TxnHeartBeatResponse", { region_error: errorpb_Error, error: kvrpcpb_KeyError, lock_ttl: 4, exec_details_v2: kvrpcpb_ExecDetailsV2 });

export const kvrpcpb_UnsafeDestroyRangeRequest: typeof kvrpcpb.UnsafeDestroyRangeRequestSchema = /* @__PURE__ */
  kvrpcpbMessage("UnsafeDestroyRangeRequest", { context: kvrpcpb_Context, start_key: 12, end_key: 12 });

export const kvrpcpb_UnsafeDestroyRangeResponse: typeof kvrpcpb.UnsafeDestroyRangeResponseSchema = /* @__PURE__ */
  kvrpcpbMessage("UnsafeDestroyRangeResponse", { region_error: errorpb_Error, error: 9 });

export const resource_manager_Participant: typeof resource_manager.ParticipantSchema = /* @__PURE__ */
  resource_managerMessage("Participant", () => ({ name: 9, id: 4, listen_urls: list(9) }));

export const tikvpb_BatchCommandsEmptyRequest: typeof tikvpb.BatchCommandsEmptyRequestSchema = /* @__PURE__ */
  tikvpbMessage("BatchCommandsEmptyRequest", { test_id: 4, delay_time: 4 });

export const tikvpb_BatchCommandsEmptyResponse: typeof tikvpb.BatchCommandsEmptyResponseSchema = /* @__PURE__ */
  tikvpbMessage("BatchCommandsEmptyResponse", { test_id: 4 });
