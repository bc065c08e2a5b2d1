// SPDX-License-Identifier: Apache-2.0
// Compares the calls that a scene completes with those that it completes with admission control off.

import assert from "node:assert/strict";
import { countOk } from "./contract.ts";
import { runScene } from "./run.ts";
import type { Scene } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

/** Fails with the scene's timeline if it completes less than this share of them. */
export async function assertShareOfOff(scene: Scene, least: number): Promise<void> {
  const [on, off] = [await runScene(scene, true), await runScene(scene, false)];
  const share = countOk(on.calls) / countOk(off.calls);
  assert.ok(share >= least, `share ${share}\n${describeComparison({ scene, on, off })}`);
}
