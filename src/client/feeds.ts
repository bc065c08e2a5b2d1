// SPDX-License-Identifier: Apache-2.0

import { holdHistory } from "../admin/gc/history.ts";
import { loadModule } from "../async/time/clock.ts";
import type { ChangesOptions } from "../changes/changes_options.ts";
import type { FeedStart } from "../changes/reader.ts";
import type { CallOptions } from "../types.ts";
import type { ClientLayers } from "./layers.ts";

/** Loads the change feed code on first use and wires it to the layers of a client. */
export async function startFeeds(
  layers: ClientLayers,
  { mode, defaults }: { readonly mode: ChangesOptions["dataMode"]; readonly defaults: CallOptions },
): Promise<FeedStart> {
  const { clusterId, session: { settings } } = layers;
  const { feedStartOf } = await loadModule(settings.environment.clock, import("../changes/reader.ts"));
  const feed = await layers.feeds(mode ?? (settings.dataMode === "raw" ? "raw" : "txn"));
  const { clock, barriers, gcSafePoint: safePoint } = layers.txn();
  const context = {
    session: feed.session,
    clock,
    defaults: { ...defaults, signal: undefined },
    barriers,
    releasesLazily: true,
  };
  return feedStartOf({
    feed,
    clusterId,
    defaults,
    safePoint,
    hold: (options) => holdHistory(context, options),
  });
}
