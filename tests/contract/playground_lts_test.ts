// SPDX-License-Identifier: Apache-2.0
// Runs the suites that depend on the PD version against the playground's emulation of 8.5.

import { rawCliSuite, txnCliSuite } from "./cli_suite.ts";
import { feedSafetySuite, rawFeedSuite } from "./feed_safety_suite.ts";
import { gcVersionsSuite } from "./gc_versions_suite.ts";
import { pdSuite } from "./pd_suite.ts";
import { playgroundBackend } from "./playground_backend.ts";
import { strictnessPdSuite } from "./strictness_pd_suite.ts";
import { txnFeedSuite } from "./txn_feed_suite.ts";
import { txnGcSuite } from "./txn_gc_suite.ts";
import { txnRangesSuite } from "./txn_ranges_suite.ts";
import { txnGcReadsSuite } from "./txn_reads_suite.ts";

const version = "8.5";

for (const apiVersion of [1, 2] as const) {
  const backend = playgroundBackend({ version, apiVersion, mode: "txn" });
  for (const suite of [txnGcReadsSuite, txnGcSuite, gcVersionsSuite, txnRangesSuite]) suite(backend);
}

const txn = playgroundBackend({ version, apiVersion: 1, mode: "txn", hasPorts: true });
for (const suite of [txnFeedSuite, feedSafetySuite, txnCliSuite]) suite(txn);

const raw = playgroundBackend({ version, apiVersion: 2, hasPorts: true });
for (const suite of [rawFeedSuite, rawCliSuite, pdSuite, strictnessPdSuite]) suite(raw);
