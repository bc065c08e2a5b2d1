// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { DASHBOARD_FILE, dashboardText } from "../../tools/reference/dashboard.ts";

test("the generated dashboard is up to date", async () => {
  const committed = await readFile(new URL(`../../${DASHBOARD_FILE}`, import.meta.url), "utf8");
  assert.equal(committed, dashboardText(), "run `deno run -A tools/reference/dashboard.ts`");
});
