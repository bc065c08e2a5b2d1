// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Region, toPeerInit } from "../../../src/region/cache/region.ts";
import {
  ReplicaSelector,
  type ReplicaTarget,
  SELECTOR_TRANSITIONS,
  type SelectorState,
} from "../../../src/region/replica/selector.ts";
import { CachedStore } from "../../../src/region/cache/store.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { peerMeta, regionMeta } from "../../helpers/region_fixture.ts";

interface Options {
  readonly hasReadTimeout?: boolean;
  readonly allowForwarding?: boolean;
  readonly learners?: readonly bigint[];
}

/** Creates a selector for a region on three stores, led by the first peer. */
function setup(options: Options = {}): { region: Region; selector: ReplicaSelector } {
  const meta = regionMeta(1n, "", "");
  const peers = [1n, 2n, 3n].map((id) =>
    toPeerInit({
      ...peerMeta(1n, id),
      role: options.learners?.includes(id) === true ? "learner" : "voter",
    }, new CachedStore(id))
  );
  const region = new Region({ meta, peers, leaderIndex: 0 });
  const selector = new ReplicaSelector(region, {
    random: new SeededRandom(3),
    hasReadTimeout: options.hasReadTimeout ?? false,
    allowForwarding: options.allowForwarding ?? false,
    isSlow: () => false,
    now: () => 0,
  });
  return { region, selector };
}

function storeOf(region: Region, index: number): CachedStore {
  return region.peers[index]?.store as CachedStore;
}

const formatTarget = (target: ReplicaTarget | undefined): string =>
  target === undefined ? "none" : `${target.state} ${target.replica.peer.storeId}`;

function next(selector: ReplicaSelector): ReplicaTarget {
  const target = selector.next();
  assert.ok(target !== undefined);
  return target;
}

describe("ReplicaSelector", () => {
  it("[REG-070] tries the leader up to ten times, then each other peer once", () => {
    const { selector } = setup();
    const targets = Array.from({ length: 13 }, () => formatTarget(selector.next()));
    assert.deepEqual(targets.slice(0, 10), Array(10).fill("leader 1"));
    assert.deepEqual(targets.slice(10, 12).sort(), ["probe 2", "probe 3"]);
    assert.equal(targets[12], "none");
    assert.equal(selector.state, "exhausted");
  });

  it("[REG-070] tries the leader for at most 50 s", () => {
    const { selector } = setup();
    next(selector).replica.attemptedMs += 49_999;
    assert.equal(formatTarget(selector.next()), "leader 1");
    selector.leader.attemptedMs += 1;
    assert.match(formatTarget(selector.next()), /^probe/);
  });

  it("[REG-070] probes other peers with leader requests if the leader is unreachable, stale or returned NotLeader", () => {
    for (const fault of ["dead", "stale", "denied"] as const) {
      const { region, selector } = setup();
      if (fault === "dead") storeOf(region, 0).liveness = "unreachable";
      if (fault === "stale") storeOf(region, 0).epoch++;
      if (fault === "denied") next(selector).replica.isNotLeader = true;
      const target = next(selector);
      assert.equal(target.state, "probe", fault);
      assert.equal(target.kind, "plain");
    }
  });

  it("[REG-071] a leader whose liveness is unknown gets a single probe, like the other peers", () => {
    const { region, selector } = setup();
    for (const index of [0, 1, 2]) storeOf(region, index).liveness = "unknown";
    const targets = Array.from({ length: 4 }, () => formatTarget(selector.next()));
    assert.deepEqual(targets.slice(0, 3).sort(), ["probe 1", "probe 2", "probe 3"]);
    assert.equal(targets[3], "none");
  });

  it("[REG-070] skips unreachable and stale peers, and tries learners last", () => {
    const deadStoreFixture = setup();
    deadStoreFixture.selector.leader.isNotLeader = true;
    storeOf(deadStoreFixture.region, 1).liveness = "unreachable";
    storeOf(deadStoreFixture.region, 2).epoch++;
    assert.equal(formatTarget(deadStoreFixture.selector.next()), "none");
    const learner = setup({ learners: [2n] });
    learner.selector.leader.isNotLeader = true;
    assert.deepEqual([formatTarget(learner.selector.next()), formatTarget(learner.selector.next())], [
      "probe 3",
      "probe 2",
    ]);
  });

  it("[REG-070] after the leader times out, only reads with a per-attempt timeout fall back to replica read", () => {
    for (const hasReadTimeout of [true, false]) {
      const { selector } = setup({ hasReadTimeout });
      next(selector).replica.isTimedOut = true;
      const target = next(selector);
      assert.equal(target.state, hasReadTimeout ? "replica-read" : "probe");
      assert.equal(target.kind, hasReadTimeout ? "replica" : "plain");
      assert.equal(selector.hasTimedOut, true);
    }
  });

  it("onLeaderOnly() stops replica reads and makes a timed-out leader eligible again", () => {
    const { selector } = setup({ hasReadTimeout: true });
    next(selector).replica.isTimedOut = true;
    assert.equal(next(selector).state, "replica-read");
    selector.onLeaderOnly();
    assert.equal(formatTarget(selector.next()), "leader 1");
  });

  it("onLeaderHint() gives the hinted peer one more attempt after its attempts are exhausted", () => {
    const { region, selector } = setup();
    for (let i = 0; i < 10; i++) next(selector);
    assert.equal(next(selector).state, "probe");
    region.setLeader(0);
    selector.onLeaderHint(0);
    assert.equal(formatTarget(selector.next()), "leader 1");
    assert.equal(next(selector).state, "probe");
    assert.equal(formatTarget(selector.next()), "none");
  });

  it("[REG-075] two suspect() calls on the leader trigger one probe of another peer", () => {
    const { selector } = setup();
    const { replica } = next(selector);
    selector.suspect(replica);
    assert.equal(selector.hasAlternative(), false);
    assert.equal(formatTarget(selector.next()), "leader 1");
    selector.suspect(replica);
    assert.equal(selector.hasAlternative(), true);
    assert.equal(next(selector).state, "suspect");
    assert.equal(formatTarget(selector.next()), "leader 1", "the probe found no other leader");
    selector.suspect(replica);
    selector.suspect(replica);
    assert.equal(formatTarget(selector.next()), "leader 1");
  });

  it("[REG-072] a suspected leader is retried if no other peer is reachable", () => {
    const { region, selector } = setup();
    const { replica } = next(selector);
    selector.suspect(replica);
    selector.suspect(replica);
    for (const index of [1, 2]) storeOf(region, index).liveness = "unreachable";
    assert.equal(formatTarget(selector.next()), "leader 1");
  });

  it("[REG-074] maxPending() returns the pending backoff with the largest base delay", () => {
    const { selector } = setup();
    assert.equal(selector.maxPending(), undefined);
    next(selector).replica.pending = { backoff: "regionScheduling", cause: 1 };
    selector.leader.isNotLeader = true;
    next(selector).replica.pending = { backoff: "tikvServerBusy", cause: 2 };
    assert.deepEqual(selector.maxPending(), { backoff: "tikvServerBusy", cause: 2 });
  });

  it("[REG-070] forwards through another store while the leader is unreachable", () => {
    const { region, selector } = setup({ allowForwarding: true });
    assert.equal(formatTarget(selector.next()), "leader 1");
    storeOf(region, 0).liveness = "unreachable";
    const proxyTarget = next(selector);
    assert.equal(proxyTarget.state, "proxy");
    assert.equal(proxyTarget.replica.peer.storeId, 1n);
    assert.equal(proxyTarget.proxy?.peer.storeId, 2n);
    assert.equal(next(selector).proxy?.peer.storeId, 3n, "each proxy once");
    assert.equal(formatTarget(selector.next()), "none");
  });

  it("[REG-070] reuses the last working proxy until the leader is reachable again", () => {
    const { region, selector } = setup({ allowForwarding: true });
    region.proxyIndex = 2;
    storeOf(region, 0).liveness = "unreachable";
    assert.equal(next(selector).proxy?.peer.storeId, 3n);
    storeOf(region, 0).liveness = "reachable";
    assert.equal(formatTarget(selector.next()), "leader 1");
    assert.equal(region.proxyIndex, -1);
  });

  it("retry() selects the same replica until its store epoch changes", () => {
    const { region, selector } = setup();
    const first = next(selector);
    assert.equal(selector.retry(first), first);
    assert.equal(first.replica.attempts, 2);
    storeOf(region, 0).epoch++;
    assert.match(formatTarget(selector.retry(first)), /^probe/);
  });

  it("exhausted is a terminal state, and every other state is reachable and has a transition to it", () => {
    assert.deepEqual(SELECTOR_TRANSITIONS.exhausted, []);
    const states = Object.keys(SELECTOR_TRANSITIONS) as SelectorState[];
    for (const state of states.filter((candidate) => candidate !== "exhausted")) {
      const transitions: readonly SelectorState[] = SELECTOR_TRANSITIONS[state];
      assert.ok(transitions.includes("exhausted"), `${state} ends`);
      assert.ok(
        states.some((from) => (SELECTOR_TRANSITIONS[from] as readonly SelectorState[]).includes(state)),
        state,
      );
    }
  });
});
