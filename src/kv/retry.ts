// SPDX-License-Identifier: Apache-2.0

import { internalsOf } from "../client/internals.ts";
import { retrying, type Task } from "../client/retrying.ts";
import { kindOf } from "../errors.ts";

export { retrying, type Task };

/** Keeps a change feed open until the signal aborts. Ends early if there is no feed: the caller then polls. */
export async function followFeed(task: Task, follow: () => Promise<void>): Promise<void> {
  try {
    await retrying(task, follow);
  } catch (error) {
    // There is no change feed before TiKV 7.5, or for some ranges in API version 1.
    if (error instanceof RangeError || ["unsupported", "closed"].includes(kindOf(error))) return;
    internalsOf(task.client).warn(`${task.name} failed; falling back to polling`, error);
  }
}
