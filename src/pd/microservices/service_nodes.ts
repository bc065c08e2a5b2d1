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
import { outside } from "../../async/context.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { utf8Decode } from "../../bytes/utf8.ts";
import { serverAddress } from "../connection/address.ts";
import type { PdCall, PdLink } from "../connection/link.ts";
import { type StorageCalls, storageKey, storageRange } from "../api/storage_calls.ts";
import type { ServiceMode } from "./service_mode.ts";

/** A part of PD's work whose servers have entered themselves in its storage. */
export interface ServiceKind {
  /** Behind what all services of the cluster have in common. */
  readonly path: string;
  /** Whether the path is one entry; else it is what the entries begin with. */
  readonly isOne: boolean;
  /** The URL that an entry tells. */
  readonly urlOf: (value: Uint8Array) => string | undefined;
}

/** Servers that answer questions about regions; each can. */
export const ROUTERS: ServiceKind = {
  path: "router/registry/",
  isOne: false,
  urlOf: (value) => (JSON.parse(utf8Decode(value)) as { readonly "service-addr"?: string })["service-addr"],
};

/** Servers that hand out request units; one at a time does. */
export const RESOURCE_MANAGERS: ServiceKind = {
  path: "resource_manager/primary",
  isOne: true,
  urlOf: (value) => fromBinary(compact.resource_manager_Participant, value).listenUrls[0],
};

/**
 * The servers of one kind, as PD's storage has them. They take work off PD: whatever they do not answer, PD does. So
 * nobody waits for the look at the storage, and a client that rests does not look.
 */
export class ServiceNodes {
  readonly #link: PdLink;
  readonly #mode: ServiceMode;
  readonly #storage: StorageCalls;
  readonly #kind: ServiceKind;
  #addresses: readonly string[] = [];
  #lookedAt = -Infinity;
  /** Until when those that failed are left alone, until they have answered again. */
  readonly #avoided = new Map<string, number>();
  #turn = 0;

  constructor(link: PdLink, { mode, storage, kind }: {
    readonly mode: ServiceMode;
    readonly storage: StorageCalls;
    readonly kind: ServiceKind;
  }) {
    this.#link = link;
    this.#mode = mode;
    this.#storage = storage;
    this.#kind = kind;
  }

  /**
   * Asks one of them, once. Undefined when there is none, or it cannot answer: then it is up to PD. Rejects only when
   * the time is up.
   */
  async ask<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O> | DescMethodBiDiStreaming<I, O>,
    request: MessageInitShape<I>,
    { deadline, operation }: PdCall,
  ): Promise<MessageShape<O> | undefined> {
    const address = this.#next();
    if (address === undefined) return undefined;
    const { channel, scope, options: { pdTimeoutMs } } = this.#link;
    const what = `call ${method.name} at ${address}`;
    if (operation !== undefined) operation.attempts++;
    // One request finds out whether it is back; the others do not wait for that.
    if (this.#avoided.has(address)) this.#avoid(address);
    try {
      const answer = await scope.run(deadline, what, (whole) => {
        // PD needs some of the time when it does not answer.
        const options = { deadline: whole.within(Math.min(pdTimeoutMs, whole.remainingMs() / 2)) };
        return method.methodKind === "unary"
          ? channel.unary(address, method, request, options)
          : channel.exchange(address, method, request, options);
      });
      this.#avoided.delete(address);
      return answer;
    } catch (error) {
      if (deadline.isAborted || scope.isClosed) throw error;
      this.#avoid(address);
      // Another one may have taken its place.
      this.#lookedAt = -Infinity;
      if (deadline.isExpired()) throw error;
      return undefined;
    }
  }

  #avoid(address: string): void {
    this.#avoided.set(address, this.#link.environment.clock.now() + AVOID_MS);
  }

  /** The next one in turn that did not fail lately. */
  #next(): string | undefined {
    const now = this.#link.environment.clock.now();
    this.#mode.keepFresh(LOOK_MS);
    if (this.#mode.current?.isSeparate !== true) return undefined;
    if (now - this.#lookedAt >= LOOK_MS) this.#look();
    const usable = this.#addresses.filter((address) => (this.#avoided.get(address) ?? -Infinity) <= now);
    return usable[this.#turn++ % usable.length];
  }

  /** Reads the storage in the background. */
  #look(): void {
    const { scope, environment: { clock }, options: { pdTimeoutMs } } = this.#link;
    if (scope.isClosed) return;
    this.#lookedAt = clock.now();
    outside(() => this.#load(Deadline.after(clock, pdTimeoutMs))).then((addresses) => {
      this.#addresses = addresses;
    }, () => {
      // Until the next look it is as it was.
    });
  }

  async #load(deadline: Deadline): Promise<string[]> {
    const { header: { clusterId }, options: { isTls } } = this.#link;
    const { path, isOne, urlOf } = this.#kind;
    const place = `/ms/${clusterId}/${path}`;
    const range = isOne ? { key: storageKey(place), rangeEnd: EMPTY } : storageRange({ prefix: place });
    const { entries } = await this.#storage.load(range, { limit: 0, revision: 0n }, { deadline });
    return entries.flatMap(({ value }) => {
      try {
        return serverAddress(urlOf(value) ?? "", isTls) ?? [];
      } catch {
        // One that writes nonsense does not hide the others.
        return [];
      }
    });
  }
}

/** As PD's own client (`MemberUpdateInterval` in `servicediscovery/service_discovery.go`). */
const LOOK_MS = 60_000;
/** As followers of PD. */
const AVOID_MS = 10_000;
