// SPDX-License-Identifier: Apache-2.0

import { copyBytes } from "../bytes/concat.ts";
import { asBytes, describeType } from "../bytes/utf8.ts";
import * as schema from "../config/schema.ts";
import { type ContextFields, HIGH_PRIORITY, type ResourceTagger } from "../rpc/commands/context.ts";

/** Request context options of transactions and snapshots. */
export interface ContextOptions {
  /**
   * Scheduling priority on the store. During an overload, it also decides which of this client's calls are sent
   * first and which are rejected. `"high"` requests bypass `maxInFlightRequests`, but not admission control.
   *
   * @default {"normal"}
   */
  readonly priority?: "low" | "normal" | "high" | undefined;
  /** The resource group that requests are charged to. */
  readonly resourceGroup?: string | undefined;
  /** A tag for load accounting on stores, or a function that returns one per request. */
  readonly resourceGroupTag?: Uint8Array | ResourceTagger | undefined;
  /** The request source reported in store statistics. */
  readonly requestSource?: string | undefined;
}

/** {@linkcode ContextOptions} in wire form. */
export type CheckedContext = schema.Checked<ContextOptions, { priority: number }>;

export const CONTEXT_FIELDS: schema.Fields<ContextOptions, CheckedContext> = {
  // `kvrpcpb.CommandPri`.
  priority: schema.lookup({ "normal": 0, "low": 1, "high": HIGH_PRIORITY }).default(0).orNull(),
  resourceGroup: schema.text,
  resourceGroupTag: schema.custom(checkResourceTag),
  requestSource: schema.text,
};

export function pickContextOptions(
  { priority, resourceGroup, resourceGroupTag, requestSource }: Pick<ContextFields, keyof ContextOptions>,
): ContextFields {
  return { priority, resourceGroup, resourceGroupTag, requestSource };
}

/** Returns undefined if all fields are defaults, so that requests reuse the peer's encoded context. */
export function omitIfDefault(fields: ContextFields): ContextFields | undefined {
  for (const name in fields) {
    const value = fields[name as keyof ContextFields];
    if (value !== undefined && value !== 0 && value !== false) return fields;
  }
  return undefined;
}

function checkResourceTag(name: string, tag: Uint8Array | ResourceTagger): Uint8Array | ResourceTagger {
  if (typeof tag === "function") return tag;
  const bytes = asBytes(tag);
  if (bytes !== undefined) return copyBytes(bytes);
  throw new TypeError(`Cannot use ${describeType(tag)} as "${name}": expected bytes or a function`);
}
