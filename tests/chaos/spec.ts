// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { env } from "node:process";
import type { ClusterSpec } from "../../tools/cluster/config.ts";

/** What `deno task cluster test` passes to a test that starts its own servers. */
export interface ChaosSpec extends Pick<ClusterSpec, "binaries" | "apiVersion"> {
  readonly isLong: boolean;
}

/** Reads the specification from TIKV_CHAOS_SPEC. */
export function chaosSpec(): ChaosSpec {
  return JSON.parse(
    env["TIKV_CHAOS_SPEC"] || assert.fail('This test needs TiKV: run "deno task cluster test"'),
  );
}
