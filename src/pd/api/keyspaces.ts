// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import { type KeyspaceMeta, KeyspaceState } from "../../../gen/keyspacepb_pb.ts";
import { TikvError } from "../../errors.ts";
import { hasPdMessage, isUnimplemented, PdError } from "../errors.ts";
import type { PdCall, PdConnection, PdOperationRunner } from "../connection/connection.ts";
import { checkNumber } from "../../config/checks.ts";
import type { CallOptions } from "../../types.ts";
import { MAX_KEYSPACE_ID } from "../../codec/keyspace.ts";

/** The state of a keyspace. It advances one state at a time, and can return from `"disabled"` to `"enabled"`. */
export type PdKeyspaceState = "enabled" | "disabled" | "archived" | "tombstone";

/** Keyspace metadata from PD. */
export interface PdKeyspace {
  /** The keyspace ID: the last three bytes of its key prefix. */
  readonly id: number;
  /** Unique in the cluster. */
  readonly name: string;
  /** Only an enabled keyspace can be used. */
  readonly state: PdKeyspaceState;
  /** Creation time, in Unix seconds. */
  readonly createdAtSeconds: number;
  /** Time of the last state change, in Unix seconds. */
  readonly stateChangedAtSeconds: number;
  /** The keyspace's configuration. */
  readonly config: ReadonlyMap<string, string>;
  /** Whether it uses keyspace-level GC instead of unified GC. */
  readonly hasOwnGc: boolean;
}

export class KeyspaceClient {
  readonly conn: PdConnection;
  #supportsLoadById = true;

  constructor(conn: PdConnection) {
    this.conn = conn;
  }

  /** Loads a keyspace in any state; undefined if it does not exist. */
  async byId(id: number, call: PdCall): Promise<PdKeyspace | undefined> {
    if (this.#supportsLoadById) {
      const keyspace = { case: "id", value: id } as const;
      const request = { header: this.conn.header, keyspace };
      try {
        return await loadIfExists(() => this.conn.call(compact.Keyspace_LoadKeyspaceByID, request, call));
      } catch (error) {
        // PD 8.1 lacks this RPC, but can list keyspaces starting at an ID.
        if (!isUnimplemented(error)) throw error;
        this.#supportsLoadById = false;
      }
    }
    const [first] = await this.page(id, 1, call);
    return first?.id === id ? first : undefined;
  }

  /** Lists up to `limit` keyspaces in ID order, starting at `startId`. */
  async page(startId: number, limit: number, call: PdCall): Promise<PdKeyspace[]> {
    const startKeyspace = { case: "startId", value: startId } as const;
    const request = { header: this.conn.header, startKeyspace, limit };
    const response = await this.conn.call(compact.Keyspace_GetAllKeyspaces, request, call);
    return response.keyspaces.map(keyspaceFromProto);
  }

  async update(id: number, state: PdKeyspaceState, call: PdCall): Promise<PdKeyspace> {
    const request = {
      header: this.conn.header,
      keyspace: { case: "id", value: id } as const,
      state: STATES.indexOf(state) as KeyspaceState,
    };
    const updated = await loadIfExists(() =>
      this.conn.call(compact.Keyspace_UpdateKeyspaceState, request, { ...call, isWrite: true })
    );
    if (updated !== undefined) return updated;
    throw new TikvError("keyspace-not-found", `Keyspace ${id} does not exist`);
  }
}

/**
 * Loads an enabled keyspace, or fails with `keyspace-not-found`. Not a method, so that `connect()` does not
 * bundle the class.
 */
export async function loadEnabledKeyspace(
  conn: PdConnection,
  name: string,
  call: PdCall,
): Promise<PdKeyspace> {
  const keyspace = await keyspaceByName(conn, name, call);
  if (keyspace?.state === "enabled") return keyspace;
  const detail = keyspace === undefined
    ? "it does not exist"
    : `its state is "${keyspace.state}", expected "enabled"`;
  throw new TikvError("keyspace-not-found", `Cannot use keyspace "${name}": ${detail}`);
}

function keyspaceByName(conn: PdConnection, name: string, call: PdCall): Promise<PdKeyspace | undefined> {
  return loadIfExists(() => conn.call(compact.Keyspace_LoadKeyspace, { header: conn.header, name }, call));
}

async function loadIfExists(
  load: () => Promise<{ readonly keyspace?: KeyspaceMeta | undefined }>,
): Promise<PdKeyspace | undefined> {
  try {
    const { keyspace } = await load();
    return keyspace === undefined ? undefined : keyspaceFromProto(keyspace);
  } catch (error) {
    const isNotFound = error instanceof PdError && error.code === "ENTRY_NOT_FOUND";
    if (isNotFound || hasPdMessage(error, "keyspace-not-found")) return undefined;
    throw error;
  }
}

function keyspaceFromProto(meta: KeyspaceMeta): PdKeyspace {
  // API V3 identifies keyspaces by a structure instead of a number.
  if (meta.keyspace.case === "keyspaceIdentity") {
    throw new TikvError(
      "unsupported",
      `Cannot use keyspace "${meta.name}": it has an identity of API version 3`,
    );
  }
  return {
    // Older PD versions have a plain `id` field instead of the oneof, and omit ID 0 (the "DEFAULT" keyspace).
    id: meta.keyspace.value ?? 0,
    name: meta.name,
    state: STATES[meta.state] ?? "tombstone",
    createdAtSeconds: Number(meta.createdAt),
    stateChangedAtSeconds: Number(meta.stateChangedAt),
    config: new Map(Object.entries(meta.config)),
    hasOwnGc: hasOwnGc(meta.config),
  };
}

/** The legacy `safe_point_version` applies only if `gc_management_type` is absent. */
function hasOwnGc(
  { gc_management_type: type, safe_point_version: legacyVersion }: Record<string, string>,
): boolean {
  return type === undefined ? legacyVersion === "v2" : type === "keyspace_level";
}

/**
 * The keyspaces of an API V2 cluster. On a cluster without keyspaces, calls fail with `unsupported`
 * or a `server` error.
 */
export class PdKeyspaces {
  readonly #client: KeyspaceClient;
  readonly #run: PdOperationRunner;

  /** @internal */
  constructor(client: KeyspaceClient, run: PdOperationRunner) {
    this.#client = client;
    this.#run = run;
  }

  /** Looks up a keyspace by name, in any state; undefined if it does not exist. */
  get(name: string, options: CallOptions = {}): Promise<PdKeyspace | undefined> {
    return this.#run("pd.keyspaces.get", options, (call) => keyspaceByName(this.#client.conn, name, call));
  }

  /** Looks up a keyspace by ID, in any state; undefined if it does not exist. */
  getById(id: number, options: CallOptions = {}): Promise<PdKeyspace | undefined> {
    return this.#run("pd.keyspaces.getById", options, (call) => this.#client.byId(checkKeyspaceId(id), call));
  }

  /** Looks up an enabled keyspace; fails with `keyspace-not-found` if it is missing or in another state. */
  getEnabled(name: string, options: CallOptions = {}): Promise<PdKeyspace> {
    return this.#run(
      "pd.keyspaces.getEnabled",
      options,
      (call) => loadEnabledKeyspace(this.#client.conn, name, call),
    );
  }

  /** Lists all keyspaces in ID order, with one request per page; `timeoutMs` applies per page. */
  async *list(options: CallOptions = {}): AsyncGenerator<PdKeyspace, void> {
    for (let startId = 0; startId <= MAX_KEYSPACE_ID;) {
      const pageStartId = startId;
      const page = await this.#run(
        "pd.keyspaces.list",
        options,
        (call) => this.#client.page(pageStartId, PAGE_SIZE, call),
      );
      yield* page;
      const last = page.at(-1);
      if (last === undefined || page.length < PAGE_SIZE) return;
      startId = last.id + 1;
    }
  }

  /** Changes a keyspace's state; PD rejects invalid transitions. */
  setState(id: number, state: PdKeyspaceState, options: CallOptions = {}): Promise<PdKeyspace> {
    return this.#run("pd.keyspaces.setState", options, (call) => {
      if (!STATES.includes(state)) {
        throw new RangeError(`Cannot use "${state}" as a state: expected one of ${STATES.join(", ")}`);
      }
      return this.#client.update(checkKeyspaceId(id), state, call);
    });
  }
}

function checkKeyspaceId(id: number): number {
  return checkNumber("id", id, { min: 0, max: MAX_KEYSPACE_ID, isWhole: true });
}

const PAGE_SIZE = 100;

/** In the order of `keyspacepb.KeyspaceState`. */
const STATES: readonly PdKeyspaceState[] = ["enabled", "disabled", "archived", "tombstone"];
