// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { redialBackoffMs } from "../../../src/rpc/http2/subchannel.ts";
import { SESSION_TRANSITIONS } from "../../../src/rpc/http2/session.ts";
import { parseAddress } from "../../../src/rpc/http2/address.ts";
import { throwsKind } from "../../helpers/error_kind.ts";

test("[RPC-004] redialBackoffMs() is 0 after the first failure, then grows from 100 ms by 1.6x to 3 s, with 20% jitter", () => {
  const noJitter = { next: (): number => 0.5 };
  const backoffs = [1, 2, 3, 4, 9, 50].map((failures) => Math.round(redialBackoffMs(failures, noJitter)));
  assert.deepEqual(backoffs, [0, 100, 160, 256, 2684, 3000]);
  assert.equal(redialBackoffMs(2, { next: () => 0 }), 80);
  assert.ok(Math.abs(redialBackoffMs(2, { next: () => 1 }) - 120) < 1e-9);
});

test("a session moves from connecting to ready to draining, and can close from any state", () => {
  assert.deepEqual(SESSION_TRANSITIONS, {
    connecting: ["ready", "closed"],
    ready: ["draining", "closed"],
    draining: ["closed"],
    closed: [],
  });
});

test("parseAddress() accepts host names, IPv4 and bracketed IPv6", () => {
  assert.deepEqual(parseAddress("tikv-0.tikv:20160"), { host: "tikv-0.tikv", port: 20160 });
  assert.deepEqual(parseAddress("10.0.0.1:1"), { host: "10.0.0.1", port: 1 });
  assert.deepEqual(parseAddress("[::1]:65535"), { host: "::1", port: 65_535 });
});

test("parseAddress() rejects invalid addresses", () => {
  const invalidAddresses = [
    "",
    "host",
    "host:",
    ":1",
    "host:0",
    "host:65536",
    "http://h:1",
    "::1:20160",
    "u@h:1",
    "h:1/x",
    "a b:1",
  ];
  for (const address of invalidAddresses) throwsKind(() => parseAddress(address), "protocol", address);
});
