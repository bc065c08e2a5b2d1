// SPDX-License-Identifier: Apache-2.0
// Importing only the codecs must not load the client or its transport in Node.

import assert from "node:assert/strict";
import { utf8 } from "@tikv/client/codec";

assert.equal(utf8.encode("a").length, 1);
const { moduleLoadList } = process as unknown as { readonly moduleLoadList: readonly string[] };
assert.deepEqual(moduleLoadList.filter((name) => /http2|tls/.test(name)), []);
console.log("done");
