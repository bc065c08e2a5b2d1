// SPDX-License-Identifier: Apache-2.0
// Verifies a client's data mode before it sends keys to PD.

import type { Operation } from "../async/operation/operation.ts";
import { TikvError } from "../errors.ts";
import { admittedSession } from "../observe/lifecycle.ts";
import type { Session } from "../plan/dispatch.ts";
import { createRaw } from "../raw/raw.ts";
import { openSnapshot } from "../txn/snapshot/snapshot.ts";
import type { DataMode, ModeGuard } from "./mode_guard.ts";
import type { TxnCoreLayers } from "../admin/txn_layers.ts";

export interface ModeSources {
  readonly guard: ModeGuard;
  readonly raw: Session;
  readonly txn: () => TxnCoreLayers;
}

/** Rejects unless the client is configured for this mode, has used only this mode, or finds only raw data. */
export async function assertMode(sources: ModeSources, mode: DataMode, operation: Operation): Promise<void> {
  const { guard: { known, hasUsedBoth }, raw } = sources;
  if (known === mode || raw.settings.apiVersion === "v1ttl") return;
  if (known === undefined && !hasUsedBoth && await hasOnlyRawData(sources, operation)) return;
  const cause = hasUsedBoth
    ? "this client has used both"
    : known === undefined
    ? "this client has used neither"
    : "this client.pd was obtained before the first transaction";
  throw new TikvError(
    "misuse",
    `Unknown data mode: ${operation.name} encodes keys differently for raw data and transactions, and ${cause}; ` +
      'connect with "dataMode" set to "raw" or "txn"',
  );
}

async function hasOnlyRawData({ raw, txn }: ModeSources, { deadline }: Operation): Promise<boolean> {
  const options = () => ({ timeoutMs: Math.max(1, deadline.remainingMs()), signal: deadline.signal });
  // These reads must not count as the client's first use.
  const probing = <S extends Session>(session: S): S => ({ ...admittedSession(session), onUse: undefined });
  const layers = txn();
  let isTxnRejected = false;
  try {
    const snapshot = await openSnapshot({ ...layers, session: probing(layers.session) }, {}, {
      defaults: options(),
      timestamp: (operation) => layers.session.oracle.timestamp(operation),
    });
    if ((await snapshot.scanKeys({}, { limit: 1 }).toArray()).length > 0) return false;
  } catch (error) {
    // The cluster already has raw region boundaries.
    if (TikvError.is(error) && (error.kind === "mixed-mode" || error.kind === "codec")) return true;
    if (!TikvError.is(error) || error.kind !== "unsupported") throw error;
    // Stores with `storage.enable-ttl` serve raw data only. With a wrong API version the raw scan fails too.
    isTxnRejected = true;
  }
  const rawKeys = await createRaw(probing(raw), options()).scanKeys({}, { limit: 1 }).toArray();
  return isTxnRejected || rawKeys.length > 0;
}
