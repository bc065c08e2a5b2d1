// SPDX-License-Identifier: Apache-2.0

import type { ConnectOptions } from "../../mod.ts";
import { ManualClock, type PlaygroundOptions } from "../../src/playground/mod.ts";
import { startVirtualCluster, type VirtualCluster } from "./virtual_cluster.ts";
// Preload modules that the client imports lazily: virtual time must not advance during an import.
import "../../src/changes/feed_streams.ts";
import "../../src/changes/reader.ts";

export interface VirtualTimeFixture extends VirtualCluster {
  /** Warnings from all clients. */
  readonly warnings: readonly string[];
}

/** Like `withVirtualCluster()`, on a transactional cluster whose clients record their warnings. */
export async function inVirtualTime(
  { startMs, ...options }: PlaygroundOptions & { readonly startMs?: number },
  body: (fixture: VirtualTimeFixture) => Promise<void>,
): Promise<void> {
  const clock = new ManualClock(startMs);
  const warnings: string[] = [];
  const recording: ConnectOptions = {
    observe: (event) => void (event.type === "warning" && warnings.push(event.message)),
  };
  await using base = await startVirtualCluster({ dataMode: "txn", ...options, clock }, recording);
  const open = (overrides?: ConnectOptions) => base.open({ ...recording, ...overrides });
  await clock.run(body({ ...base, warnings, open }), 600_000);
}
