// SPDX-License-Identifier: Apache-2.0

import { test } from "node:test";
import { assertBundleWithin, PROGRAMS } from "./bundle_limits.ts";

for (const [name, file, maxBytes] of PROGRAMS) {
  test(`a program with ${name} and one transaction bundles without Node built-ins and within its size limit`, async () => {
    await assertBundleWithin(`tests/edge/${file}`, maxBytes);
  });
}
