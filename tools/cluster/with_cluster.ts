// SPDX-License-Identifier: Apache-2.0
// Temporary clusters. Their servers are detached processes, so Ctrl-C has to stop them explicitly.

import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import type { ClusterSpec } from "./config.ts";
import { LocalCluster } from "./local_cluster.ts";

const SIGNALS = ["SIGINT", "SIGTERM"] as const;
const folders = new Set<string>();

/** Starts a cluster in a temporary folder, and destroys it when the callback ends or on a signal. */
export async function withCluster<T>(
  spec: ClusterSpec,
  use: (cluster: LocalCluster) => Promise<T>,
): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), "tikv-cluster-"));
  if (folders.size === 0) { for (const signal of SIGNALS) process.on(signal, interrupt); }
  folders.add(folder);
  let cluster: LocalCluster | undefined;
  try {
    cluster = await LocalCluster.start(folder, spec);
    return await use(cluster);
  } finally {
    await cluster?.destroy();
    folders.delete(folder);
    if (folders.size === 0) { for (const signal of SIGNALS) process.off(signal, interrupt); }
  }
}

// Synchronous, so that no further server starts before the exit.
function interrupt(): never {
  for (const folder of folders) new LocalCluster(folder).kill();
  process.exit(130);
}
