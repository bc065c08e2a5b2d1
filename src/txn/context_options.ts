// SPDX-License-Identifier: Apache-2.0
// What requests say of themselves, as options of transactions and of snapshots name it.

import { copyBytes } from "../bytes/concat.ts";
import { asBytes, nameOf } from "../bytes/utf8.ts";
import { checkOneOf, checkText } from "../options.ts";
import { type ContextFields, HIGH_PRIORITY, type ResourceTagger } from "../rpc/commands/context.ts";

/** What requests say of themselves, of transactions and of snapshots. */
export interface ContextOptions {
  /**
   * Which requests of a busy store come first. Those of `"high"` also leave the client before others, and
   * though a store has as many as it may have (`maxInFlightRequests`).
   *
   * @default {"normal"}
   */
  readonly priority?: "low" | "normal" | "high" | undefined;
  /** The resource group that pays for it. */
  readonly resourceGroup?: string | undefined;
  /** A tag that stores count its load under, or a function that makes one for each request. */
  readonly resourceGroupTag?: Uint8Array | ResourceTagger | undefined;
  /** What it is for, in the statistics of stores. */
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
