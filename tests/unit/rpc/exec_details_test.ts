// SPDX-License-Identifier: Apache-2.0
// Compares the hand-written ExecDetailsV2 decoder with the generated code.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { ExecDetailsV2Schema } from "../../../gen/kvrpcpb_pb.ts";
import { readCostOf, serverTimeMsOf } from "../../../src/rpc/commands/exec_details.ts";

function read(init: MessageInitShape<typeof ExecDetailsV2Schema>): unknown {
  const execDetailsV2 = create(ExecDetailsV2Schema, init);
  const response = { execDetailsV2Bytes: toBinary(ExecDetailsV2Schema, execDetailsV2) };
  assert.equal(serverTimeMsOf({ execDetailsV2 }), serverTimeMsOf(response));
  return { storeMs: serverTimeMsOf(response), ...readCostOf(response) };
}

test("[OBS-041] durations come from TimeDetailV2, with TimeDetail as the fallback for older stores", () => {
  const legacyDetails = {
    timeDetail: { waitWallTimeMs: 1n, kvReadWallTimeMs: 2n, totalRpcWallTimeNs: 3_000_000n },
    scanDetailV2: { processedVersions: 4n, processedVersionsSize: 5n },
    writeDetail: { persistLogNanos: 6n },
  };
  const timeDetailV2 = { waitWallTimeNs: 7n, kvReadWallTimeNs: 2_500_000n, totalRpcWallTimeNs: 3_500_000n };
  assert.deepEqual(read({ ...legacyDetails, timeDetailV2 }), { storeMs: 3.5, readMs: 2.5, readBytes: 5 });
  assert.deepEqual(read(legacyDetails), { storeMs: 3, readMs: 2, readBytes: 5 });
  assert.deepEqual(read({}), { storeMs: undefined, readMs: 0, readBytes: 0 });
});
