// SPDX-License-Identifier: Apache-2.0
// Runs the `abstract-level` test suite. `PACKAGES` is the install directory.

import { createRequire } from "node:module";
import process from "node:process";
import { defineLevel } from "../../src/adapters/level.ts";
import { openCluster } from "./cluster.ts";

const require = createRequire(`${process.env["PACKAGES"]}/`);
const tape = require("tape");
const TikvLevel = defineLevel(require("abstract-level"));
const { client, prefix, close } = await openCluster();
let databases = 0;

require("abstract-level/test")({
  test: tape,
  factory: (options: object) => new TikvLevel(client, { ...options, keyPrefix: `${prefix}${databases++}/` }),
});
tape.onFinish(close);
