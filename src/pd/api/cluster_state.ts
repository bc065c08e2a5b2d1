// SPDX-License-Identifier: Apache-2.0
// What PD keeps for the whole cluster besides regions and stores.

import * as compact from "../../../gen/compact.ts";
import { EventType } from "../../../gen/pdpb_pb.ts";
import { type Timestamp, timestampOf } from "../../types.ts";
import { errorOfRefusal, isUnimplemented } from "../errors.ts";
import type { PdCall, PdLink } from "../connection/link.ts";
import type { Tso } from "../tso/tso.ts";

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
        const { timestamp } = await this.#link.call(compact.PD_GetMinTS, { header: this.#link.header }, call);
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

  /** The timestamp that an outside coordinator left; 0 when none did. */
  async externalTimestamp(call: PdCall): Promise<Timestamp> {
    const reply = await this.#link.call(compact.PD_GetExternalTimestamp, { header: this.#link.header }, call);
    return reply.timestamp as Timestamp;
  }

  /** Leaves a timestamp. PD refuses one before the present one, or after its own time. */
  async setExternalTimestamp(timestamp: Timestamp, call: PdCall): Promise<void> {
    const request = { header: this.#link.header, timestamp };
    await this.#link.call(compact.PD_SetExternalTimestamp, request, { ...call, isWrite: true });
  }

  /** Entries under a path: those named, or all. What is not there is left out. */
  async loadConfig(
    names: readonly string[] | undefined,
    path: string,
    call: PdCall,
  ): Promise<{ items: PdConfigItem[]; revision: bigint }> {
    const request = { names: [...names ?? []], configPath: path };
    const reply = await this.#link.call(compact.PD_LoadGlobalConfig, request, call);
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
    await this.#link.call(compact.PD_StoreGlobalConfig, request, { ...call, isWrite: true });
  }
}
