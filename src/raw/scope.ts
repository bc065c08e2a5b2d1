// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation.ts";
import { shortKey } from "../bytes/redact.ts";
import { TikvError } from "../errors.ts";
import * as schema from "../config/schema.ts";
import { mostValueBytes } from "../plan/entry_size.ts";
import { assertKeySize } from "../plan/key_size.ts";
import { namedSender } from "../plan/resource_group.ts";
import { narrowDefaults, runOperation, type Session, sessionOfBegun } from "../plan/session.ts";
import type { CallOptions } from "../types.ts";
import { checkTtl } from "./options.ts";

/** Defaults for every call of a view. */
export interface ViewOptions extends CallOptions {
  /**
   * The column family: `"default"`, `"write"` or `"lock"`, in API version 1 only.
   *
   * @default {"default"}
   */
  readonly columnFamily?: string | undefined;
  /**
   * Default TTL of writes in seconds; see {@linkcode PutOptions.ttlSeconds}.
   *
   * @default {0} never
   */
  readonly ttlSeconds?: number | undefined;
  /**
   * The resource group that requests are charged to.
   *
   * @default that of the client
   */
  readonly resourceGroup?: string | undefined;
}

/** The settings of one view: what its calls start with. Immutable. */
export interface RawScope {
  readonly session: Session;
  readonly defaults: CallOptions;
  /** Absent or empty for the default one, as the wire has it. */
  readonly columnFamily: string | undefined;
  /** Writes take part in the latches of compare-and-swap. */
  readonly isAtomic: boolean;
  /** Of writes that say nothing else; 0: none. */
  readonly ttl: bigint;
}

/** The scope of a new client. */
export function rootScope(session: Session, defaults: CallOptions): RawScope {
  return { session, defaults, columnFamily: undefined, isAtomic: false, ttl: 0n };
}

/** The same scope with other defaults; what is not given stays as it is. */
export function narrowScope(scope: RawScope, options: ViewOptions): RawScope {
  const { columnFamily, resourceGroup } = VIEW.read("the options of a view", options);
  return {
    ...scope,
    session: resourceGroup === undefined ? scope.session : inGroup(scope.session, resourceGroup),
    defaults: narrowDefaults(scope.defaults, options),
    columnFamily: columnFamily ?? scope.columnFamily,
    ttl: checkTtl(options.ttlSeconds, scope.ttl),
  };
}

function inGroup(session: Session, resourceGroup: string): Session {
  const { routing } = session;
  return { ...session, routing: { ...routing, sender: namedSender(routing.sender, resourceGroup) } };
}

/** The scope of a scan: one that was made before the client was closed may read all of its pages. */
export function scopeOfScan(scope: RawScope): RawScope {
  const { session } = scope;
  return session.running?.isShut === true ? scope : { ...scope, session: sessionOfBegun(session) };
}

/** Does the work of a public call. */
export function runCall<T>(
  { session, defaults }: RawScope,
  name: string,
  { options, work }: {
    readonly options: CallOptions | undefined;
    readonly work: (operation: Operation) => Promise<T>;
  },
): Promise<T> {
  return runOperation(session, { name, options, defaults }, work);
}

/** Refuses an entry that no store takes. */
export function assertEntrySize(scope: RawScope, key: Uint8Array, value: Uint8Array): void {
  const { settings } = scope.session;
  assertKeySize(settings, key);
  const { apiVersion: format, maxEntryBytes, revealKeys } = settings;
  const size = key.length + value.length;
  const limit = Math.min(maxEntryBytes, key.length + mostValueBytes(key.length, { format, maxEntryBytes }));
  if (size <= limit) return;
  const reason = size > maxEntryBytes
    ? `${maxEntryBytes} ("maxEntryBytes")`
    : `${limit} ("maxEntryBytes" less TiKV's overhead)`;
  const shown = shortKey(key, revealKeys);
  throw new TikvError(
    "too-large",
    `Cannot write key ${shown}: it has ${size} bytes with its value, the limit is ${reason}`,
  );
}

const DEFAULT_FAMILY = "default";
const VIEW = schema.call<ViewOptions, Pick<ViewOptions, "ttlSeconds">>({
  columnFamily: schema.text.map((family) => family === DEFAULT_FAMILY ? "" : family),
  ttlSeconds: schema.any(),
  resourceGroup: schema.text,
});
