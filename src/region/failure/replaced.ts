// SPDX-License-Identifier: Apache-2.0
// Detects an attempt whose region was replaced while it waited for admission, as it is by a split. See
// `docs/contributing/admission.md`.

import { withoutStackTrace } from "../../async/operation/rejections.ts";
import { TikvError } from "../../errors.ts";
import type { Region, RegionPeer } from "../cache/region.ts";
import type { RegionCache } from "../cache/regions.ts";

/** Ends an attempt without sending it. `RegionCall` turns it into `STALE`, so no caller sees it. */
export class RegionReplacedError extends TikvError {
  static of(method: string, { id: regionId }: Region): RegionReplacedError {
    const message = `Region ${regionId} has changed while ${method} waited; the request was not sent`;
    return withoutStackTrace(() =>
      new RegionReplacedError("region-unavailable", message, { context: { method, regionId } })
    );
  }
}

/**
 * Whether the cache has another version of the region, led by the store for which the attempt has waited. A new lookup then
 * returns the request to its queue at once. If requests also left in other cases, the whole backlog would reach PD or another
 * store as one burst.
 */
export function isReplaced(
  region: Region,
  { store }: RegionPeer,
  regions: Pick<RegionCache, "peek">,
): boolean {
  const successor = region.isValid ? undefined : regions.peek(region.start);
  return successor?.leader.store === store && !successor.isSameVersion(region);
}
