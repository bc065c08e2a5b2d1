// SPDX-License-Identifier: Apache-2.0
// Which late responses show a stall. `stalls_test.ts` checks the effect on whole calls.

import assert from "node:assert/strict";
import { test } from "node:test";
import { CallLimit } from "../../src/async/operation/call_limit.ts";
import { Operation } from "../../src/async/operation/operation.ts";
import { systemRandom } from "../../src/async/time/clock.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import { TikvError } from "../../src/errors.ts";
import { ManualClock } from "../../src/playground/mod.ts";
import { Admission } from "../../src/rpc/admission/admission.ts";
import type { AdmissionRequest, Permit } from "../../src/rpc/admission/lane_request.ts";
import { RawGet } from "../../src/rpc/commands/descriptors.ts";

const TIMEOUT_MS = 1_000;
const SERVED = { error: "" };

/** A lane that gets a call every 40 ms, or several. */
class Store {
  readonly #clock = new ManualClock();
  readonly #admission = new Admission({
    ...{ clock: this.#clock, observer: undefined, distanceMs: () => 1, pdLatencyMs: () => 1 },
    calls: new CallLimit({ clock: this.#clock, maxPendingCalls: 1_000, onRejected: () => {} }),
    onRejected: () => {},
  });

  /** Serves each request at once. */
  async serve(timeouts: number): Promise<void> {
    for (let ms = 0; ms < timeouts * TIMEOUT_MS; ms += 40) {
      const permit = this.#send();
      await this.#clock.advance(1);
      permit?.settle(false, SERVED);
      await this.#clock.advance(39);
    }
  }

  /**
   * Lets the requests of half a timeout time out, and then delivers their response, if there is one. Returns whether the
   * window became silent.
   */
  async stall(response: object | undefined, callsAtOnce = 1): Promise<boolean> {
    const permits: Permit[] = [];
    for (let ms = 0; ms < TIMEOUT_MS / 2; ms += 40) {
      for (let call = 0; call < callsAtOnce; call++) {
        const permit = this.#send();
        if (permit !== undefined) permits.push(permit);
      }
      await this.#clock.advance(40);
    }
    for (const permit of permits) {
      await this.#clock.advance(Math.max(0, permit.expiresAt - this.#clock.now()));
      permit.settle(true, new TikvError("timeout", "No response"));
    }
    const isSilent = this.#admission.lane("store", this.#request()).window.state === "silent";
    if (response !== undefined) { for (const permit of permits) permit.settle(false, response); }
    return isSilent;
  }

  /** Lets a request time out that was sent just before its call's deadline, and then delivers its response. */
  async expire(response: object): Promise<void> {
    const request = this.#request();
    await this.#clock.advance(TIMEOUT_MS - 10);
    const permit = this.#send(request) ?? assert.fail();
    await this.#clock.advance(10);
    permit.settle(true, new TikvError("timeout", "No response"));
    permit.settle(false, response);
  }

  #request(): AdmissionRequest {
    const deadline = Deadline.after(this.#clock, TIMEOUT_MS);
    const environment = { clock: this.#clock, random: systemRandom };
    const operation = new Operation("raw.get", { deadline, environment });
    return { command: RawGet, operation, attemptTimeoutMs: TIMEOUT_MS, priority: undefined, bytes: 0 };
  }

  #send(request = this.#request()): Permit | undefined {
    const permit = this.#admission.lane("store", request).tryAcquire(request, this.#clock.now());
    if (permit !== undefined) permit.isInChannel = true;
    return permit;
  }
}

async function afterStall(response: object | undefined, timeouts = 3): Promise<Store> {
  const store = new Store();
  await store.serve(5);
  assert.equal(await store.stall(response), true);
  await store.serve(timeouts);
  return store;
}

test("a late success keeps the window open in the next stall", async () => {
  assert.equal(await (await afterStall(SERVED)).stall(SERVED), false);
});

test("a stall is forgotten after eight timeouts", async () => {
  assert.equal(await (await afterStall(SERVED, 8)).stall(SERVED), true);
});

test("a stall does not explain the timeouts of a surge", async () => {
  assert.equal(await (await afterStall(SERVED)).stall(SERVED, 4), true);
});

test("a stall still counts after the error of a request that had no time", async () => {
  const store = await afterStall(SERVED);
  await store.expire({ regionError: { message: "Deadline is exceeded" } });
  await store.serve(1);
  assert.equal(await store.stall(SERVED), false);
});

const KEY_ERROR = { abort: "Deadline is exceeded" };

for (
  const response of [
    { regionError: { message: "Deadline is exceeded" } },
    { error: "Deadline is exceeded" },
    { error: KEY_ERROR },
    { errors: [KEY_ERROR] },
    { pairs: [{ error: KEY_ERROR }] },
    { kvs: [{ error: KEY_ERROR }] },
  ]
) {
  test(`the late response ${JSON.stringify(response)} shows no stall`, async () => {
    assert.equal(await (await afterStall(response)).stall(SERVED), true);
  });
}

for (const [timeouts, isSilent] of [[3, true], [12, false]] as const) {
  const title = `a stall ${timeouts} timeouts after a lost response ${
    isSilent ? "does not count" : "counts"
  }`;
  test(title, async () => {
    const store = await afterStall(undefined, timeouts);
    assert.equal(await store.stall(SERVED), true);
    await store.serve(2);
    assert.equal(await store.stall(SERVED), isSilent);
  });
}
