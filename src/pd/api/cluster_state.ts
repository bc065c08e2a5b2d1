// SPDX-License-Identifier: Apache-2.0
// Cluster-wide state in PD: the global configuration, and the minimum and external timestamps.

import * as compact from "../../../gen/compact.ts";
import { EventType } from "../../../gen/pdpb_pb.ts";
import { type Timestamp, timestampOf } from "../../types.ts";
import { errorOfHeader, isUnimplemented } from "../errors.ts";
import type { PdCall, PdLink } from "../connection/link.ts";
import type { Tso } from "../tso/tso.ts";

/** One entry of the global configuration. */
export interface PdConfigItem {
  /** The name, without the path. */
  readonly name: string;
  /** The stored bytes. */
  readonly value: Uint8Array;
}

/** A change to the global configuration. Omitting `value` deletes the entry. */
export interface PdConfigChange {
  /** The name, without the path. */
  readonly name: string;
  /** The new value. */
  readonly value?: Uint8Array | undefined;
}

/** The RPCs for cluster-wide state. */
export class ClusterState {
  readonly #link: PdLink;
  #hasMinTs = true;

  constructor(link: PdLink) {
    this.#link = link;
  }

  /**
   * Returns the minimum timestamp across TSO services. Falls back to an ordinary timestamp if PD lacks
   * `GetMinTS`.
   */
  async minTimestamp(tso: Tso, call: PdCall): Promise<Timestamp> {
    if (this.#hasMinTs) {
      try {
        const { timestamp } = await this.#link.call(compact.PD_GetMinTS, { header: this.#link.header }, call);
        // PD returns a zero timestamp if it failed to allocate one (`server/grpc_service.go` at a186e0cc).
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

  /** Returns the timestamp set by an external coordinator, or 0. */
  async externalTimestamp(call: PdCall): Promise<Timestamp> {
    const reply = await this.#link.call(compact.PD_GetExternalTimestamp, { header: this.#link.header }, call);
    return reply.timestamp as Timestamp;
  }

  /** PD rejects a value below the current external timestamp or ahead of its TSO. */
  async setExternalTimestamp(timestamp: Timestamp, call: PdCall): Promise<void> {
    const request = { header: this.#link.header, timestamp };
    await this.#link.call(compact.PD_SetExternalTimestamp, request, { ...call, isWrite: true });
  }

  /** Loads the named entries under a path, or all of them. Missing entries are omitted. */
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
      const error = errorOfHeader(item.error, { method: "LoadGlobalConfig", address: "PD" });
      if (error?.code === "GLOBAL_CONFIG_NOT_FOUND") continue;
      if (error !== undefined) throw error;
      // When loading a whole path, PD returns full keys as names.
      const name = item.name.slice(item.name.startsWith(folder) ? folder.length : 0);
      items.push({
        name,
        value: item.payload.length > 0 ? item.payload.slice() : new TextEncoder().encode(item.value),
      });
    }
    return { items, revision: reply.revision };
  }

  /** Applies the changes atomically. */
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
