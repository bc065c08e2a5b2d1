// SPDX-License-Identifier: Apache-2.0

import type { Backend } from "./backend.ts";
import { rawCliSuite, txnCliSuite } from "./cli_suite.ts";
import { collectionSuite, rawCollectionSuite } from "./collection_suite.ts";
import { rawCountSuite, txnCountSuite } from "./count_suite.ts";
import { expirySuite } from "./expiry_suite.ts";
import { feedSafetySuite, rawFeedSuite } from "./feed_safety_suite.ts";
import { gcVersionsSuite } from "./gc_versions_suite.ts";
import { kvSuite } from "./kv_suite.ts";
import { topologySuite } from "./topology_suite.ts";
import { pagingSuite } from "./paging_suite.ts";
import { pdSuite } from "./pd_suite.ts";
import { planSuite } from "./plan_suite.ts";
import { rawChangeSuite } from "./raw_change_suite.ts";
import { rawSchemaSuite } from "./raw_schema_suite.ts";
import { rawSuite } from "./raw_suite.ts";
import { releaseSuite } from "./release_suite.ts";
import { scanSuite } from "./scan_suite.ts";
import { rawSizeLimitsSuite, txnSizeLimitsSuite } from "./size_limits_suite.ts";
import { strictnessLimitsSuite } from "./strictness_limits_suite.ts";
import { strictnessPdSuite } from "./strictness_pd_suite.ts";
import { strictnessSuite } from "./strictness_suite.ts";
import { rawFaultsSuite } from "./raw_faults_suite.ts";
import { txnAnomaliesSuite } from "./txn_anomalies_suite.ts";
import { mvccSuite } from "./mvcc_suite.ts";
import { txnChangeSuite } from "./txn_change_suite.ts";
import { txnEmptySuite } from "./txn_empty_suite.ts";
import { txnLocksSuite } from "./txn_locks_suite.ts";
import { txnOptionsSuite } from "./txn_options_suite.ts";
import { txnPipelinedSuite } from "./txn_pipelined_suite.ts";
import { txnFeedSuite } from "./txn_feed_suite.ts";
import { txnGcSuite } from "./txn_gc_suite.ts";
import { txnGcReadsSuite, txnReadsSuite } from "./txn_reads_suite.ts";
import { txnRangesSuite } from "./txn_ranges_suite.ts";
import { txnReplicasSuite } from "./txn_replicas_suite.ts";
import { txnSettingsSuite } from "./txn_settings_suite.ts";
import { txnSerializableSuite } from "./txn_serializable_suite.ts";
import { txnStatementsSuite } from "./txn_statements_suite.ts";
import { txnSuite } from "./txn_suite.ts";
import { txnFaultsSuite } from "./txn_faults_suite.ts";

/** Registers every suite for the backend's data mode, in order. */
export function runSuites(backend: Backend): void {
  for (const suite of backend.mode === "raw" ? RAW_SUITES : TXN_SUITES) suite(backend);
}

const RAW_SUITES: readonly ((backend: Backend) => void)[] = [
  rawSuite,
  rawChangeSuite,
  rawFeedSuite,
  rawCollectionSuite,
  rawSchemaSuite,
  scanSuite,
  rawCountSuite,
  rawSizeLimitsSuite,
  pagingSuite,
  topologySuite,
  rawFaultsSuite,
  planSuite,
  rawCliSuite,
  strictnessSuite,
  strictnessLimitsSuite,
  strictnessPdSuite,
  pdSuite,
];

const TXN_SUITES: readonly ((backend: Backend) => void)[] = [
  txnSuite,
  txnReadsSuite,
  pagingSuite,
  txnEmptySuite,
  txnReplicasSuite,
  txnLocksSuite,
  txnChangeSuite,
  collectionSuite,
  releaseSuite,
  expirySuite,
  txnCountSuite,
  txnSizeLimitsSuite,
  kvSuite,
  txnOptionsSuite,
  txnSettingsSuite,
  txnStatementsSuite,
  txnAnomaliesSuite,
  txnSerializableSuite,
  txnPipelinedSuite,
  txnFaultsSuite,
  mvccSuite,
  txnCliSuite,
  txnFeedSuite,
  feedSafetySuite,
  txnGcReadsSuite,
  txnGcSuite,
  gcVersionsSuite,
  txnRangesSuite,
  pdSuite,
];
