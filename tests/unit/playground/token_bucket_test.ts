// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import test from "node:test";
import { create } from "@bufbuild/protobuf";
import { TokenLimitSettingsSchema } from "../../../gen/resource_manager_pb.ts";
import { TokenBucket } from "../../../src/playground/state/resource_groups.ts";

const PERIOD = { periodMs: 5_000 };

test("[RC-010] a bucket that has run dry lends what comes in, and less to who is in debt", () => {
  const bucket = new TokenBucket();
  const settings = create(TokenLimitSettingsSchema, { fillRate: 100n, burstLimit: 100n });
  const ask = (tokens: number, now: number, clientId = 1n) =>
    bucket.request({ ...PERIOD, clientId, tokens }, settings, now);
  // A new group has plenty, until it is asked again.
  assert.deepEqual(ask(1_000, 0), { tokens: 1_000, trickleMs: 0 });
  assert.deepEqual(ask(100, 1_000), { tokens: 100, trickleMs: 0 });
  assert.deepEqual(ask(2_000, 1_000), { tokens: 500, trickleMs: 5_000 });
  assert.deepEqual(ask(2_000, 1_000), { tokens: 250, trickleMs: 5_000 });
  // Two clients share what there is.
  assert.deepEqual(ask(2_000, 60_000, 2n), { tokens: 300, trickleMs: 5_000 });
});

test("[RC-010] a group without a limit gets what it asks for", () => {
  const settings = create(TokenLimitSettingsSchema, { fillRate: 1n, burstLimit: -1n });
  const granted = new TokenBucket().request({ ...PERIOD, clientId: 1n, tokens: 1e9 }, settings, 0);
  assert.deepEqual(granted, { tokens: 1e9, trickleMs: 0 });
});
