// SPDX-License-Identifier: Apache-2.0
// What PD keeps for the whole cluster besides regions and stores.

import { EventType, PD } from "../../gen/pdpb_pb.ts";
import { type Timestamp, timestampOf } from "../types.ts";
import { SHARED_SCOPE } from "./gc_calls.ts";
import { errorOfRefusal, isUnimplemented } from "./pd_error.ts";
import type { PdCall, PdLink } from "./pd_link.ts";
import type { Tso } from "./tso.ts";

/** What must not be read any more. */
export interface SnapshotBound {
  /** Snapshots before it must not be read. */
  readonly ts: Timestamp;
  /**
   * It is the one of garbage collection itself, which removes what is before it from this moment on;
   * else it is the one that stands a while before that.
   */
  readonly isCollecting: boolean;
}

/** One entry of the global configuration. */
export interface PdConfigItem {
  /** Without the path. */
  readonly name: string;
  /** As it was stored. */
  readonly value: Uint8Array;
}

/** A change of the global configuration; without a value it is removed. */
export interface PdConfigChange {
  /** Without the path. */
  readonly name: string;
  /** The new value. */
  readonly value?: Uint8Array | undefined;
}

/** Calls about the state of the cluster. */
export class ClusterState {
  readonly #link: PdLink;
  #hasMinTs = true;
  #hasGcStates = true;

  constructor(link: PdLink) {
    this.#link = link;
  }

  /**
   * A timestamp that no service which hands them out is behind of. PD-040: where PD hands them out
   * itself, also a PD that does not have the call, it is an ordinary one.
   */
  async minTimestamp(tso: Tso, call: PdCall): Promise<Timestamp> {
    if (this.#hasMinTs) {
      try {
        const { timestamp } = await this.#link.call(PD.method.getMinTS, { header: this.#link.header }, call);
        // PD answers so when it could not make one (`server/grpc_service.go` at a186e0cc).
        if (timestamp !== undefined && timestamp.physical > 0n) {
          return timestampOf(timestamp.physical, timestamp.logical);
        }
      } catch (error) {
        if (!isUnimplemented(error)) throw error;
        this.#hasMinTs = false;
      }
    }
    return await tso.timestamp(call.deadline, call.operation);
  }

  /**
   * The timestamp before which snapshots of a keyspace must not be read any more. A PD that does not
   * know it knows the one that garbage is collected up to: what is before that may be gone already,
   * and what is between the two need not be all there for long.
   */
  async txnSafePoint(keyspaceId: number, call: PdCall): Promise<SnapshotBound> {
    const { header } = this.#link;
    if (this.#hasGcStates) {
      try {
        const keyspaceScope = { keyspace: { case: "keyspaceId", value: keyspaceId } } as const;
        const request = { header, keyspaceScope, excludeGcBarriers: true };
        const { gcState } = await this.#link.call(PD.method.getGCState, request, call);
        const own = { ts: (gcState?.txnSafePoint ?? 0n) as Timestamp, isCollecting: false };
        if (!gcState?.isKeyspaceLevelGc || keyspaceId === SHARED_SCOPE.keyspaceId) return own;
        // TiKV applies the shared safe point to every keyspace.
        const shared = await this.txnSafePoint(SHARED_SCOPE.keyspaceId, call);
        return shared.ts > own.ts ? shared : own;
      } catch (error) {
        if (!isUnimplemented(error)) throw error;
        this.#hasGcStates = false;
      }
    }
    const { safePoint } = await this.#link.call(PD.method.getGCSafePoint, { header }, call);
    return { ts: safePoint as Timestamp, isCollecting: true };
  }

  /** The timestamp that an outside coordinator left; 0 when none did. */
  async externalTimestamp(call: PdCall): Promise<Timestamp> {
    const reply = await this.#link.call(PD.method.getExternalTimestamp, { header: this.#link.header }, call);
    return reply.timestamp as Timestamp;
  }

  /** Leaves a timestamp. PD refuses one before the present one, or after its own time. */
  async setExternalTimestamp(timestamp: Timestamp, call: PdCall): Promise<void> {
    const request = { header: this.#link.header, timestamp };
    await this.#link.call(PD.method.setExternalTimestamp, request, { ...call, isWrite: true });
  }

  /** Entries under a path: those named, or all. What is not there is left out. */
  async loadConfig(
    names: readonly string[] | undefined,
    path: string,
    call: PdCall,
  ): Promise<{ items: PdConfigItem[]; revision: bigint }> {
    const request = { names: [...names ?? []], configPath: path };
    const reply = await this.#link.call(PD.method.loadGlobalConfig, request, call);
    const folder = `${path.replace(/\/+$/, "")}/`;
    const items: PdConfigItem[] = [];
    for (const item of reply.items) {
      const error = errorOfRefusal(item.error, { method: "LoadGlobalConfig", address: "PD" });
      if (error?.code === "GLOBAL_CONFIG_NOT_FOUND") continue;
      if (error !== undefined) throw error;
      // PD names an entry of a whole path by its full key.
      const name = item.name.slice(item.name.startsWith(folder) ? folder.length : 0);
      items.push({
        name,
        value: item.payload.length > 0 ? item.payload.slice() : new TextEncoder().encode(item.value),
      });
    }
    return { items, revision: reply.revision };
  }

  /** Changes entries under a path, all or none. */
  async storeConfig(changes: readonly PdConfigChange[], path: string, call: PdCall): Promise<void> {
    const request = {
      configPath: path,
      changes: changes.map(({ name, value }) =>
        value === undefined ? { name, kind: EventType.DELETE } : { name, kind: EventType.PUT, payload: value }
      ),
    };
    await this.#link.call(PD.method.storeGlobalConfig, request, { ...call, isWrite: true });
  }
}
