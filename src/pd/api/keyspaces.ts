// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import { type KeyspaceMeta, KeyspaceState } from "../../../gen/keyspacepb_pb.ts";
import { TikvError } from "../../errors.ts";
import { hasPdMessage, isUnimplemented, PdError, waitBeforeRetry } from "../errors.ts";
import type { PdCall, PdConnection, PdOperationCall, PdOperationRunner } from "../connection/connection.ts";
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
    const [first] = await loadPage(this.conn, { startId: id, limit: 1 }, call);
    return first?.id === id ? first : undefined;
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
  call: PdOperationCall,
): Promise<PdKeyspace> {
  const keyspace = await keyspaceByName(conn, { name, waitsForCreation: true }, call);
  if (keyspace?.state === "enabled") return keyspace;
  const detail = keyspace === undefined
    ? "it does not exist"
    : `its state is "${keyspace.state}", expected "enabled"`;
  throw new TikvError("keyspace-not-found", `Cannot use keyspace "${name}": ${detail}`);
}

/**
 * Looks up a keyspace by name. "Not found" from `LoadKeyspace` is not final (PD at a186e0cc):
 *
 * - PD creates the default and pre-allocated keyspaces when the first store bootstraps the cluster
 *   (`bootstrapCluster` in `server/server.go`). They exist by that store's first heartbeat, or just after it.
 * - PD 9 hides a keyspace while it knows no region that starts at one of its bounds, as after a split
 *   (`CheckKeyspaceRegionBound` in `pkg/keyspace/keyspace.go`). Its listing has no such check.
 *
 * A new keyspace is disabled until its bounds are split; `waitsForCreation` waits for that too.
 */
async function keyspaceByName(
  conn: PdConnection,
  { name, waitsForCreation }: { readonly name: string; readonly waitsForCreation: boolean },
  call: PdOperationCall,
): Promise<PdKeyspace | undefined> {
  const { operation } = call;
  const isFinal = (keyspace: PdKeyspace | undefined): boolean =>
    keyspace !== undefined && !(waitsForCreation && mayBeInCreation(keyspace));
  for (let retries = 0;; retries++) {
    const { header } = conn;
    let keyspace = await loadIfExists(() => conn.call(compact.Keyspace_LoadKeyspace, { header, name }, call));
    if (keyspace === undefined) {
      // This call backs off until the cluster is bootstrapped.
      const { stores } = await conn.call(compact.PD_GetAllStores, { header }, call);
      const hasStarted = operation.waits.length === 0 && stores.some((store) => store.lastHeartbeat > 0n);
      keyspace = await findInListing(conn, name, call);
      if (keyspace === undefined && hasStarted) return undefined;
      // PD is still waiting for the split, and will then enable the keyspace or delete it.
      if (keyspace !== undefined) retries = 0;
    }
    if (isFinal(keyspace) || retries === MAX_CREATION_RETRIES) return keyspace;
    const cause = new TikvError("region-unavailable", `PD has not finished creating keyspace "${name}"`);
    await waitBeforeRetry(operation, cause);
  }
}

/** Also true of a keyspace that was disabled in the second of its creation. */
function mayBeInCreation({ state, createdAtSeconds, stateChangedAtSeconds }: PdKeyspace): boolean {
  return state === "disabled" && stateChangedAtSeconds === createdAtSeconds;
}

async function findInListing(
  conn: PdConnection,
  name: string,
  call: PdCall,
): Promise<PdKeyspace | undefined> {
  for (let startId = 0; startId <= MAX_KEYSPACE_ID;) {
    const page = await loadPage(conn, { startId, limit: SEARCH_PAGE_SIZE }, call);
    const keyspace = page.find((candidate) => candidate.name === name);
    const last = page[SEARCH_PAGE_SIZE - 1];
    if (keyspace !== undefined || last === undefined) return keyspace;
    startId = last.id + 1;
  }
  return undefined;
}

/** Lists up to `limit` keyspaces in ID order, starting at `startId`. */
async function loadPage(
  conn: PdConnection,
  { startId, limit }: { readonly startId: number; readonly limit: number },
  call: PdCall,
): Promise<PdKeyspace[]> {
  const request = { header: conn.header, startKeyspace: { case: "startId", value: startId } as const, limit };
  const response = await conn.call(compact.Keyspace_GetAllKeyspaces, request, call);
  return response.keyspaces.map(keyspaceFromProto);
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

  /**
   * Looks up a keyspace by name, in any state; undefined if it does not exist. Waits for a cluster that is
   * starting. An unknown name is confirmed by listing the keyspaces, with one request per 1,000.
   */
  get(name: string, options: CallOptions = {}): Promise<PdKeyspace | undefined> {
    return this.#run(
      "pd.keyspaces.get",
      options,
      (call) => keyspaceByName(this.#client.conn, { name, waitsForCreation: false }, call),
    );
  }

  /** Looks up a keyspace by ID, in any state; undefined if it does not exist. */
  getById(id: number, options: CallOptions = {}): Promise<PdKeyspace | undefined> {
    return this.#run("pd.keyspaces.getById", options, (call) => this.#client.byId(checkKeyspaceId(id), call));
  }

  /**
   * Looks up an enabled keyspace, and waits for one that is being created. Fails with `keyspace-not-found` if
   * it is missing or in another state.
   */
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
        (call) => loadPage(this.#client.conn, { startId: pageStartId, limit: PAGE_SIZE }, call),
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
const SEARCH_PAGE_SIZE = 1_000;

/** 1.5 to 3 s of backoff, for a keyspace that may be about to be created or enabled. */
const MAX_CREATION_RETRIES = 6;

/** In the order of `keyspacepb.KeyspaceState`. */
const STATES: readonly PdKeyspaceState[] = ["enabled", "disabled", "archived", "tombstone"];
