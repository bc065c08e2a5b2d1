// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import test from "node:test";
import { create } from "@bufbuild/protobuf";
import { TokenLimitSettingsSchema } from "../../../gen/resource_manager_pb.ts";
import { TokenBucket } from "../../../src/playground/state/resource_groups.ts";

const PERIOD = { periodMs: 5_000 };

test("[RC-010] an empty token bucket grants tokens on loan, and grants fewer as its debt grows", () => {
  const bucket = new TokenBucket();
  const settings = create(TokenLimitSettingsSchema, { fillRate: 100n, burstLimit: 100n });
  const request = (tokens: number, now: number, clientId = 1n) =>
    bucket.request({ ...PERIOD, clientId, tokens }, settings, now);
  // A new group starts with initial tokens, which the next request caps at the burst limit.
  assert.deepEqual(request(1_000, 0), { tokens: 1_000, trickleMs: 0 });
  assert.deepEqual(request(100, 1_000), { tokens: 100, trickleMs: 0 });
  assert.deepEqual(request(2_000, 1_000), { tokens: 500, trickleMs: 5_000 });
  assert.deepEqual(request(2_000, 1_000), { tokens: 250, trickleMs: 5_000 });
  // Two clients share the tokens.
  assert.deepEqual(request(2_000, 60_000, 2n), { tokens: 300, trickleMs: 5_000 });
});

test("[RC-010] an unlimited group is granted every request in full", () => {
  const settings = create(TokenLimitSettingsSchema, { fillRate: 1n, burstLimit: -1n });
  const granted = new TokenBucket().request({ ...PERIOD, clientId: 1n, tokens: 1e9 }, settings, 0);
  assert.deepEqual(granted, { tokens: 1e9, trickleMs: 0 });
});
