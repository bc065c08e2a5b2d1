// SPDX-License-Identifier: Apache-2.0
// Uses the package's messages with the user's own copy of `@bufbuild/protobuf`.

import assert from "node:assert/strict";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import "@tikv/client";
import * as messages from "@tikv/client/proto";

// Importing the client must not build any descriptor, because that is slow.
const descriptors = Object.values(messages).flatMap((file) =>
  Object.entries(file).filter(([name, descriptor]) =>
    /Schema$|^file_/.test(name) && Object.keys(descriptor).length > 0
  )
);
assert.deepEqual(descriptors.map(([name]) => name), []);

const { metapb } = messages;
const region: messages.metapb.Region = create(metapb.RegionSchema, { id: 7n, peers: [{ id: 8n }] });
assert.deepEqual(fromBinary(metapb.RegionSchema, toBinary(metapb.RegionSchema, region)), region);
console.log("done");
