// SPDX-License-Identifier: Apache-2.0

import { accessSync, constants } from "node:fs";
import { tmpdir } from "node:os";

/** The `spillDirectory` of the CLI's change feeds: the system's temporary directory, unless it is read-only. */
export function spillDirectory(): string | undefined {
  try {
    accessSync(tmpdir(), constants.W_OK);
    return tmpdir();
  } catch {
    // The feed works without one, and warns if a backlog would have needed it.
    return undefined;
  }
}
