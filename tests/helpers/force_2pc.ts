// SPDX-License-Identifier: Apache-2.0

import type { Client } from "../../mod.ts";

/** Forces 2PC. Without in-memory locks, a store can lose updates under 1PC or async commit. */
export function forceTwoPhaseCommit(client: Client): void {
  const transaction: Client["transaction"] = client.transaction.bind(client);
  client.transaction = (body, options) => transaction(body, { ...options, commit: "2pc" });
}
