// SPDX-License-Identifier: Apache-2.0
// What requests say of themselves, as options of transactions and of snapshots name it.

import { copyBytes } from "../bytes/concat.ts";
import { asBytes, nameOf } from "../bytes/utf8.ts";
import { checkOneOf, checkText } from "../config/checks.ts";
import { type ContextFields, HIGH_PRIORITY, type ResourceTagger } from "../rpc/commands/context.ts";

/** Request context options of transactions and snapshots. */
export interface ContextOptions {
  /**
   * Scheduling priority on the store. `"high"` requests are also sent first and bypass `maxInFlightRequests`.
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

/** The fields of these options, checked. */
export function commonFields(options: ContextOptions): ContextFields {
  return {
    priority: checkOneOf("priority", options.priority ?? "normal", PRIORITIES),
    resourceGroup: checkText("resourceGroup", options.resourceGroup),
    resourceGroupTag: checkResourceTag(options.resourceGroupTag),
    requestSource: checkText("requestSource", options.requestSource),
  };
}

/** Nothing for what says nothing: the usual context of a peer is encoded once for all such requests. */
export function usedFields(fields: ContextFields): ContextFields | undefined {
  const isUsed = Object.values(fields).some((value) => value !== undefined && value !== 0 && value !== false);
  return isUsed ? fields : undefined;
}

function checkResourceTag(tag: ContextOptions["resourceGroupTag"]): ContextOptions["resourceGroupTag"] {
  if (tag === undefined || typeof tag === "function") return tag;
  const bytes = asBytes(tag);
  if (bytes !== undefined) return copyBytes(bytes);
  throw new TypeError(`Cannot use ${nameOf(tag)} as "resourceGroupTag": expected bytes or a function`);
}

// `kvrpcpb.CommandPri`.
const PRIORITIES = { "normal": 0, "low": 1, "high": HIGH_PRIORITY } as const;
