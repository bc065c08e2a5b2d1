// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ROOT } from "../../tools/gate/execute.ts";
import { testFiles } from "../../tools/gate/suite.ts";

test("no test names a privileged loopback port, which another program may own", () => {
  const pattern = /(127\.0\.0\.1|localhost):[1-9]\d{0,2}\b/;
  const files = testFiles(".").filter((file) => pattern.test(readFileSync(join(ROOT, file), "utf8")));
  assert.deepEqual(files, [], "use closedAddress() of tests/helpers/network_faults.ts");
});
