// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { redactKey } from "../bytes/redact.ts";
import { TikvError } from "../errors.ts";
import * as schema from "../config/schema.ts";
import { assertKeySize, maxValueLength } from "../plan/size_limits.ts";
import { withDefaultResourceGroup } from "../plan/resource_group.ts";
import { admittedSession, mergeCallOptions, runOperation } from "../observe/lifecycle.ts";
import type { Session } from "../plan/dispatch.ts";
import type { CallOptions } from "../types.ts";
import { checkTtl } from "./options.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { Descriptors } from "../rpc/commands/table.ts";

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
   * @default {0} (no expiry)
   */
  readonly ttlSeconds?: number | undefined;
  /**
   * The resource group that requests are charged to.
   *
   * @default the client's resource group
   */
  readonly resourceGroup?: string | undefined;
}

export interface RawScope {
  readonly session: Session;
  readonly defaults: CallOptions;
  /** Undefined or empty for the default column family, as on the wire. */
  readonly columnFamily: string | undefined;
  /** Sets `for_cas`, so that writes take the same latches as compare-and-swap. */
  readonly isAtomic: boolean;
  /** The default TTL in seconds; 0 means no expiry. */
  readonly ttl: bigint;
}

export function rootScope(session: Session, defaults: CallOptions): RawScope {
  return { session, defaults, columnFamily: undefined, isAtomic: false, ttl: 0n };
}

export function deriveScope(scope: RawScope, options: ViewOptions): RawScope {
  const { columnFamily, resourceGroup } = VIEW_SCHEMA.read("the options of a view", options);
  return {
    ...scope,
    session: resourceGroup === undefined ? scope.session : withResourceGroup(scope.session, resourceGroup),
    defaults: mergeCallOptions(scope.defaults, options),
    columnFamily: columnFamily ?? scope.columnFamily,
    ttl: checkTtl(options.ttlSeconds, scope.ttl),
  };
}

function withResourceGroup(session: Session, resourceGroup: string): Session {
  const { routing } = session;
  return {
    ...session,
    routing: { ...routing, sender: withDefaultResourceGroup(routing.sender, resourceGroup) },
  };
}

/** A scan created before the client closes may still fetch its remaining pages. */
export function scanScope(scope: RawScope): RawScope {
  const { session } = scope;
  return session.running?.isClosed === true ? scope : { ...scope, session: admittedSession(session) };
}

/** Runs a public call as an operation with the view's defaults. */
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

/** Throws `too-large` for an entry that TiKV would reject. */
export function assertEntrySize(scope: RawScope, key: Uint8Array, value: Uint8Array): void {
  const { settings } = scope.session;
  assertKeySize(settings, key);
  const { apiVersion: format, maxEntryBytes, revealKeys } = settings;
  const size = key.length + value.length;
  const limit = Math.min(maxEntryBytes, key.length + maxValueLength(key.length, { format, maxEntryBytes }));
  if (size <= limit) return;
  const reason = size > maxEntryBytes
    ? `${maxEntryBytes} ("maxEntryBytes")`
    : `${limit} ("maxEntryBytes" less TiKV's overhead)`;
  const redactedKey = redactKey(key, revealKeys);
  throw new TikvError(
    "too-large",
    `Cannot write key ${redactedKey}: it has ${size} bytes with its value, the limit is ${reason}`,
  );
}

/** The write commands other than compare-and-swap. */
export type WriteCommands = Pick<
  Descriptors,
  "RawPut" | "RawBatchPut" | "RawDelete" | "RawBatchDelete" | "RawDeleteRange"
>;

/**
 * A non-atomic write is idempotent and is retried after a lost response. In an atomic view a retry could
 * overwrite a concurrent compare-and-swap, so the write is undetermined instead.
 */
export function writeCommandsOf(scope: RawScope): WriteCommands {
  return scope.isAtomic ? NON_IDEMPOTENT_COMMANDS : IDEMPOTENT_COMMANDS;
}

const IDEMPOTENT_COMMANDS: WriteCommands = {
  RawPut: COMMANDS.RawPut,
  RawBatchPut: COMMANDS.RawBatchPut,
  RawDelete: COMMANDS.RawDelete,
  RawBatchDelete: COMMANDS.RawBatchDelete,
  RawDeleteRange: COMMANDS.RawDeleteRange,
};

const NON_IDEMPOTENT_COMMANDS = Object.fromEntries(
  Object.entries(IDEMPOTENT_COMMANDS).map(([name, command]) => [name, { ...command, isIdempotent: false }]),
) as WriteCommands;

const DEFAULT_CF = "default";
const VIEW_SCHEMA = schema.call<ViewOptions, Pick<ViewOptions, "ttlSeconds">>({
  columnFamily: schema.text.map((cf) => cf === DEFAULT_CF ? "" : cf),
  ttlSeconds: schema.any(),
  resourceGroup: schema.text,
});
