// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { systemEnvironment } from "../../../src/async/time/clock.ts";
import { openTransport } from "../../../src/rpc/http2/settings_transport.ts";
import { createHttp2Transport } from "../../../src/rpc/http2/transport.ts";
import { type ResolveAddress, resolveSettings } from "../../../src/config/settings.ts";

test("an invalid resolveAddress result fails the call with an error that includes the option name", async () => {
  for (
    const invalidResult of [5, {}, { host: "127.0.0.1" }, { host: "", port: 1 }, {
      host: "127.0.0.1",
      port: 0,
    }]
  ) {
    const resolveAddress = (() => invalidResult) as unknown as ResolveAddress;
    const { transport } = await openTransport(
      resolveSettings({ resolveAddress }),
      false,
      createHttp2Transport,
    );
    const options = { deadline: Deadline.after(systemEnvironment.clock, 5_000) };
    const call = transport.unary(
      { address: "store-1:20160", kind: "store" },
      "/test/Echo",
      new Uint8Array(0),
      options,
    );
    await assert.rejects(call, /"resolveAddress" returned neither .* for store-1:20160/);
    await transport.close();
  }
});
