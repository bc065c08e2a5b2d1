// SPDX-License-Identifier: Apache-2.0

import {
  type DescMessage,
  type DescMethodBiDiStreaming,
  type DescMethodUnary,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
} from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { runDetached } from "../../async/context.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { utf8Decode } from "../../bytes/utf8.ts";
import { serverAddress } from "../connection/address.ts";
import type { PdCall, PdConnection } from "../connection/connection.ts";
import { type MetaStorageClient, storageKey, storageRange } from "../api/meta_storage_client.ts";
import type { ServiceModeCache } from "./service_mode.ts";

/** A PD microservice whose servers register in MetaStorage. */
export interface MicroserviceKind {
  /** The registry path, relative to `/ms/{clusterId}/`. */
  readonly path: string;
  /** Whether the path is a single key or a prefix. */
  readonly isKey: boolean;
  /** Extracts the server's URL from a registry entry. */
  readonly parseUrl: (value: Uint8Array) => string | undefined;
}

/** The router service. Any of its servers can serve region lookups. */
export const ROUTERS: MicroserviceKind = {
  path: "router/registry/",
  isKey: false,
  parseUrl: (value) =>
    (JSON.parse(utf8Decode(value)) as { readonly "service-addr"?: string })["service-addr"],
};

/** The resource manager service. Only its primary grants tokens. */
export const RESOURCE_MANAGERS: MicroserviceKind = {
  path: "resource_manager/primary",
  isKey: true,
  parseUrl: (value) => fromBinary(compact.resource_manager_Participant, value).listenUrls[0],
};

/**
 * The servers of one microservice, discovered from MetaStorage. Callers can fall back to PD, so discovery
 * never blocks a call: it runs in the background, triggered by use.
 */
export class MicroserviceClient {
  readonly #conn: PdConnection;
  readonly #mode: ServiceModeCache;
  readonly #storage: MetaStorageClient;
  readonly #kind: MicroserviceKind;
  #addresses: readonly string[] = [];
  #refreshedAt = -Infinity;
  /** The time until which each failed server is skipped. Cleared when the server responds. */
  readonly #skipUntil = new Map<string, number>();
  #nextIndex = 0;

  constructor(conn: PdConnection, { mode, storage, kind }: {
    readonly mode: ServiceModeCache;
    readonly storage: MetaStorageClient;
    readonly kind: MicroserviceKind;
  }) {
    this.#conn = conn;
    this.#mode = mode;
    this.#storage = storage;
    this.#kind = kind;
  }

  /**
   * Sends one attempt to one server. Returns undefined if there is none or the attempt fails, so that the
   * caller falls back to PD. Rejects only on timeout, abort or close.
   */
  async call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O> | DescMethodBiDiStreaming<I, O>,
    request: MessageInitShape<I>,
    { deadline, operation }: PdCall,
  ): Promise<MessageShape<O> | undefined> {
    const address = this.#pickAddress();
    if (address === undefined) return undefined;
    const { channel, scope, options: { pdTimeoutMs } } = this.#conn;
    const action = `call ${method.name} at ${address}`;
    if (operation !== undefined) operation.attempts++;
    // Let this request probe the failed server, and renew the cooldown so that concurrent requests keep
    // skipping it.
    if (this.#skipUntil.has(address)) this.#markFailed(address);
    try {
      const response = await scope.run(deadline, action, (scopedDeadline) => {
        // Leave half of the remaining time for the fallback to PD.
        const options = {
          deadline: scopedDeadline.within(Math.min(pdTimeoutMs, scopedDeadline.remainingMs() / 2)),
        };
        return method.methodKind === "unary"
          ? channel.unary(address, method, request, options)
          : channel.exchange(address, method, request, options);
      });
      this.#skipUntil.delete(address);
      return response;
    } catch (error) {
      if (deadline.isAborted || scope.isClosed) throw error;
      this.#markFailed(address);
      // The server may have been replaced, so reload the registry.
      this.#refreshedAt = -Infinity;
      if (deadline.isExpired()) throw error;
      return undefined;
    }
  }

  #markFailed(address: string): void {
    this.#skipUntil.set(address, this.#conn.environment.clock.now() + COOLDOWN_MS);
  }

  /** Picks a server round-robin, skipping those that failed recently. */
  #pickAddress(): string | undefined {
    const now = this.#conn.environment.clock.now();
    this.#mode.refreshIfStale(REFRESH_MS);
    if (this.#mode.current?.isMicroservice !== true) return undefined;
    if (now - this.#refreshedAt >= REFRESH_MS) this.#refresh();
    const candidates = this.#addresses.filter((address) =>
      (this.#skipUntil.get(address) ?? -Infinity) <= now
    );
    return candidates[this.#nextIndex++ % candidates.length];
  }

  /** Reloads the registry in the background. */
  #refresh(): void {
    const { scope, environment: { clock }, options: { pdTimeoutMs } } = this.#conn;
    if (scope.isClosed) return;
    this.#refreshedAt = clock.now();
    runDetached(() => this.#load(Deadline.after(clock, pdTimeoutMs))).then((addresses) => {
      this.#addresses = addresses;
    }, () => {
      // Keep the cached addresses until the next refresh.
    });
  }

  async #load(deadline: Deadline): Promise<string[]> {
    const { header: { clusterId }, options: { isTls } } = this.#conn;
    const { path, isKey, parseUrl } = this.#kind;
    const fullPath = `/ms/${clusterId}/${path}`;
    const range = isKey ? { key: storageKey(fullPath), rangeEnd: EMPTY } : storageRange({ prefix: fullPath });
    const { entries } = await this.#storage.load(range, { limit: 0, revision: 0n }, { deadline });
    return entries.flatMap(({ value }) => {
      try {
        return serverAddress(parseUrl(value) ?? "", isTls) ?? [];
      } catch {
        // Skip a malformed entry.
        return [];
      }
    });
  }
}

/** As in PD's Go client (`MemberUpdateInterval` in `servicediscovery/service_discovery.go`). */
const REFRESH_MS = 60_000;
/** How long a failed server is skipped; the same as for PD followers. */
const COOLDOWN_MS = 10_000;
