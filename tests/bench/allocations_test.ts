// SPDX-License-Identifier: Apache-2.0
// The allocation budget of a transaction. The counts do not depend on the machine's load, and its CPU time follows
// them. Each limit is about 15% above the measured count. If a change exceeds one, find the cause with
// `deno task bench --allocations`; raising a limit needs a reason in the commit message.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countAllocations } from "../../bench/harness/allocations_run.ts";
import { startServer } from "../../bench/harness/process.ts";
import { goProgram } from "../../tools/native_programs.ts";

const BUDGETS = {
  "txn1-1pc": { bytes: 22_500, promises: 32 },
  "txn1-pessimistic": { bytes: 43_500, promises: 59 },
  "txn2-update": { bytes: 43_000, promises: 66 },
};

/** Transactions share their timers. One timer for each transaction exceeds this. */
const MAX_TIMERS = 1;

for (const [operation, budget] of Object.entries(BUDGETS)) {
  test(`${operation} stays within its budget of bytes, promises and timers`, async () => {
    const go = await goProgram("bench/go");
    assert.equal(go.state, "built");
    const server = await startServer(go.path, ["serve"]);
    try {
      const counts = await countAllocations(operation, { pd: server.address, client: "public" });
      const limits = { ...budget, timers: MAX_TIMERS };
      for (const name of ["bytes", "promises", "timers"] as const) {
        assert.ok(
          counts[name] <= limits[name],
          `${counts[name].toFixed(1)} ${name}, the limit is ${limits[name]}`,
        );
      }
      // A count far below its limit means that the measurement is broken, or that the limit should be lowered.
      assert.ok(
        counts.bytes > budget.bytes / 2 && counts.promises > budget.promises / 2,
        JSON.stringify(counts),
      );
    } finally {
      await server.close();
    }
  });
}
