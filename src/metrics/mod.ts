// SPDX-License-Identifier: Apache-2.0

/**
 * Prometheus metrics with client-go's names. For OpenTelemetry, use the client's `meter` option instead.
 *
 * @example Collect a client's metrics
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { createMetrics } from "@tikv/client/metrics";
 *
 * const metrics = createMetrics();
 * const client = await connect("http://127.0.0.1:2379", { observe: metrics.observe });
 * await client.transaction((txn) => txn.put("greeting", "hello"));
 * assert.match(metrics.text(), /^tikv_client_go_request_seconds_count\{/m);
 * await client.close();
 * ```
 *
 * @module
 */

export { createMetrics, type Metrics, type MetricsOptions } from "./metrics.ts";
