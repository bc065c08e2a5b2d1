// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../errors.ts";

/** A store sent a commit at or below a timestamp that the feed had already resolved. */
export class OutOfOrderError extends TikvError<"protocol"> {
  readonly commitTs: bigint;

  constructor({ regionId, commitTs, resolvedTs }: Record<"regionId" | "commitTs" | "resolvedTs", bigint>) {
    const message = `Out-of-order change: region ${regionId} sent a commit at ${commitTs} after resolving ` +
      `${resolvedTs}. The last cursor would skip it: restart from a new snapshot`;
    super("protocol", message, { context: { regionId } });
    this.commitTs = commitTs;
  }
}
