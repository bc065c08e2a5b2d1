// SPDX-License-Identifier: Apache-2.0
// Client options. To add one, add a documented field to `ClientOptions` and to `CLIENT_SCHEMA` below; it
// is then available to every layer in `Settings`.

import type { Transport as ConnectTransport } from "@connectrpc/connect";
import { type Environment, systemEnvironment } from "../async/time/clock.ts";
import { defaultMemoryLimit, IS_WORKERD } from "../async/runtime.ts";
import { asBytes, describeType } from "../bytes/utf8.ts";
import type { Observer } from "../observe/events.ts";
import type { LoggerLike } from "../observe/logger.ts";
import type { MeterLike } from "../observe/meter.ts";
import type { RequestTrace } from "../observe/request_trace.ts";
import type { TracerLike } from "../observe/tracer.ts";
import type { Interceptor } from "../observe/interceptor.ts";
import type { ApiVersionInput, TransactionIsolation } from "../types.ts";
import { checkApiVersion, checkBoolean, checkEntries, checkLabels, checkMethods } from "./checks.ts";
import { batchPolicy, type CustomBatchPolicy } from "./batch_policy.ts";
import * as schema from "./schema.ts";

/**
 * Kept for compatibility.
 * @deprecated Use `ApiVersionInput`.
 */
export type ApiVersion = 1 | "v1ttl" | 2;

/**
 * PEM certificates and keys, as strings or bytes (not paths). If they are malformed or mismatched,
 * `connect()` fails with a `TypeError` before connecting.
 */
export interface TlsMaterial {
  /** Trusted CA certificates. Defaults to the runtime's. */
  readonly ca?: string | Uint8Array | undefined;
  /** The client's certificate; needs `key`. */
  readonly cert?: string | Uint8Array | undefined;
  /** The client's private key, without a passphrase; needs `cert`. */
  readonly key?: string | Uint8Array | undefined;
}

/** TLS and mTLS options. */
export interface TlsOptions extends TlsMaterial {
  /** The name to verify in server certificates, instead of the dialed host. */
  readonly serverName?: string | undefined;
  /**
   * Returns the TLS material for each new connection, replacing the fields above, so that rotated
   * certificates and CAs take effect without a restart.
   */
  readonly reload?: (() => TlsMaterial | Promise<TlsMaterial>) | undefined;
}

/** The endpoint to connect to for an advertised address. */
export interface DialTarget {
  /** Host name or IP address; IPv6 without brackets. */
  readonly host: string;
  /** Port, from 1 to 65535. */
  readonly port: number;
  /** The name to verify in the server's certificate; defaults to `host`. */
  readonly serverName?: string | undefined;
}

/** Maps an address advertised by PD (`host:port`) to a reachable one. `undefined` leaves it unchanged. */
export type ResolveAddress = (
  address: string,
  about: { readonly kind: "pd" | "store" },
) => string | DialTarget | undefined | Promise<string | DialTarget | undefined>;

/** Options for {@linkcode ClientOptions.pdCircuitBreaker}. */
export interface PdCircuitBreakerOptions {
  /** Percentage of failed requests at which the breaker opens, from 1 to 100. */
  readonly errorPercent: number;
  /**
   * Window over which the error rate is measured.
   *
   * @default {30000} as in client-go
   */
  readonly windowMs?: number | undefined;
  /**
   * Request rate below which the breaker stays closed.
   *
   * @default {10} as in client-go
   */
  readonly minCallsPerSecond?: number | undefined;
  /**
   * How long the breaker stays open.
   *
   * @default {10000} as in client-go
   */
  readonly coolDownMs?: number | undefined;
  /**
   * Successful probes required after the cooldown to close the breaker.
   *
   * @default {1} as in client-go
   */
  readonly probes?: number | undefined;
}

/** Weights and scale factor for RU v2 (request units). */
export interface Version2Weights {
  /** Scale factor for the weighted sum. @default {2.1} makes the totals comparable to RU v1 */
  readonly scale: number;
  /** Per write request. @default {0.09642181} */
  readonly write: number;
  /** Per byte written to the Raft log. @default {0.000061} */
  readonly writeByte: number;
  /** Per key of a point read. @default {0.01416829} */
  readonly key: number;
  /** Per key of a batch read. @default {0.00266791} */
  readonly batchKey: number;
  /** Per storage engine cache miss. @default {0.45975389} */
  readonly cacheMiss: number;
  /** Per coprocessor iteration. @default {0.05775369} */
  readonly round: number;
  /** Per row processed by a coprocessor. @default {0.0000315} */
  readonly row: number;
  /** Per byte of a coprocessor response. @default {0.00000087} */
  readonly responseByte: number;
  /** @deprecated Use `responseByte`. */
  readonly answerByte?: number;
}

/** Options for {@linkcode ClientOptions.gcSchedule}. */
export interface GcScheduleOptions {
  /**
   * Milliseconds of MVCC history to keep. Older transactions are aborted. The safe point is not per client,
   * so the smallest value among a cluster's clients applies to all of them. If PD's clock is over a minute
   * ahead, it counts from the local clock, with a warning.
   */
  readonly keepMs: number;
  /**
   * The interval between runs, from 1 second to 20 days.
   *
   * @default {600_000} 10 minutes
   */
  readonly everyMs?: number | undefined;
  /**
   * The `waitMs` option of `client.gc()`. Lower it only in tests.
   *
   * @default {100_000}
   */
  readonly waitMs?: number | undefined;
}

/** Options for {@linkcode ClientOptions.resourceControl}. */
export interface ResourceControlOptions {
  /**
   * Overrides the weights of RU v2. PD records these units but does not throttle by them.
   *
   * @default client-go's weights (`ru-v2`)
   */
  readonly version2?: Partial<Version2Weights> | undefined;
}

/** Client options, excluding the transport. */
export interface ClientOptions {
  /**
   * The API version that the stores are configured with.
   *
   * @default {1} or 2 when a keyspace is named
   */
  readonly apiVersion?: ApiVersionInput | undefined;
  /**
   * Name of the keyspace, with `apiVersion: 2` only.
   *
   * @default {"DEFAULT"} the keyspace that every V2 cluster has
   */
  readonly keyspace?: string | undefined;
  /**
   * The data mode. In API version 1, raw and transactional data share one key space: they overwrite each
   * other, and region boundaries created for one are unreadable to the other. The first API used therefore
   * determines the mode, and the other fails with `unsupported`. `"mixed"` allows both; you must keep their
   * key ranges disjoint. The mode also determines how `client.pd` encodes keys. It uses the raw encoding
   * under `"mixed"`, and for lookups while the mode is still unknown.
   *
   * @default the mode of the first API used; API V2 allows both
   */
  readonly dataMode?: "raw" | "txn" | "mixed" | undefined;
  /** @deprecated Use `dataMode`. */
  readonly mode?: "raw" | "txn" | "mixed" | undefined;
  /**
   * Default timeout for a call, including retries.
   *
   * @default {20000} the retry budget of a raw call in client-go (`rawkvMaxBackoff`)
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Timeout for one request to one store, after which another replica or connection is tried. Keep it well
   * below `timeoutMs`, so that a hung store leaves time for failover.
   *
   * @default {5000} client-go waits 30 s (`ReadTimeoutShort`), longer than its whole retry budget
   */
  readonly attemptTimeoutMs?: number | undefined;
  /**
   * Timeout for one request that processes a whole region: delete range, checksum, coprocessor.
   *
   * @default {60000} `ReadTimeoutMedium` of client-go
   */
  readonly longAttemptTimeoutMs?: number | undefined;
  /**
   * Timeout for {@linkcode connect}, and for opening a connection later.
   *
   * @default {10000} twice client-go's dial timeout (5 s): two members may be tried
   */
  readonly connectTimeoutMs?: number | undefined;
  /**
   * Default grace period that `close()` gives pending calls.
   *
   * @default {5000} half the grace period of `docker stop`
   */
  readonly closeTimeoutMs?: number | undefined;
  /**
   * Retries until `connectTimeoutMs` while no PD address accepts connections, for programs that may start
   * before the cluster. Otherwise {@linkcode connect} fails immediately. Once PD responds, `connect()` always
   * waits for a starting cluster to create its keyspaces.
   *
   * @default {false}
   */
  readonly waitForPd?: boolean | undefined;
  /**
   * Forwards requests for an unreachable store or PD member through another one, to survive a partial network
   * partition. The proxy carries the extra traffic.
   *
   * @default {false} calls wait for a reachable leader
   */
  readonly allowForwarding?: boolean | undefined;
  /**
   * Maximum concurrent TSO requests, up to 10. Above 1, a new transaction need not wait for the request in
   * flight, but PD receives more and smaller batches. Always 1 with `tsoFollowerProxy` or
   * `tsoBatchWaitMs`.
   *
   * @default {1} as in client-go (`TSOClientRPCConcurrency`)
   */
  readonly tsoConcurrency?: number | undefined;
  /** @deprecated Use `tsoConcurrency`. */
  readonly parallelTimestampRequests?: number | undefined;
  /**
   * How long a TSO request waits to batch more callers, up to 10 ms. It trades latency for less load on PD.
   *
   * @default {0} callers are still batched per event loop turn and while a request is in flight
   */
  readonly tsoBatchWaitMs?: number | undefined;
  /**
   * Sends TSO requests through any PD member (TSO follower proxy). Followers batch their clients' requests,
   * which reduces load on the leader at the cost of one extra hop.
   *
   * @default {false}
   */
  readonly tsoFollowerProxy?: boolean | undefined;
  /** @deprecated Use `tsoFollowerProxy`. */
  readonly timestampsThroughFollowers?: boolean | undefined;
  /**
   * Timeout for one request to PD, after which another member is tried.
   *
   * @default {3000} `pd-server-timeout`
   */
  readonly pdTimeoutMs?: number | undefined;
  /**
   * Suspends region lookups when too many time out or are rejected, so that an overloaded PD can recover.
   * Calls that need a lookup wait within their timeout; calls to cached regions are unaffected.
   *
   * @default disabled
   */
  readonly pdCircuitBreaker?: PdCircuitBreakerOptions | undefined;
  /** Enables TLS on all connections. `https://` addresses enable it with the runtime's CAs. */
  readonly tls?: TlsOptions | undefined;
  /** Maps addresses advertised by PD to reachable ones, both as `host:port`. */
  readonly addressMap?: Readonly<Record<string, string>> | ReadonlyMap<string, string> | undefined;
  /** Maps addresses that are not in `addressMap`. */
  readonly resolveAddress?: ResolveAddress | undefined;
  /**
   * Connection pool size per store. To keep batches large, another connection is used only when the previous
   * ones are saturated.
   *
   * @default {4} `grpc-connection-count`
   */
  readonly connectionsPerStore?: number | undefined;
  /**
   * Maximum commands per batch; 0 disables batching.
   *
   * @default {128} `max-batch-size`
   */
  readonly maxBatchSize?: number | undefined;
  /**
   * When a batch of fewer than `batchWaitSize` commands waits for more, trading latency for fewer messages.
   * `"overload"`: while the store's load is above `overloadThreshold`. `"adaptive"`: also while the store has
   * requests in flight and new ones arrive less than `maxBatchWaitMs` apart on average. A
   * {@linkcode CustomBatchPolicy} is `"adaptive"` with custom parameters. High-priority requests never wait.
   *
   * @default {"none"} a batch holds the commands of one event loop callback
   */
  readonly batchPolicy?: "none" | "overload" | "adaptive" | "always" | CustomBatchPolicy | undefined;
  /**
   * The longest wait under a `batchPolicy`, from 1 to 1000.
   *
   * @default {1} the resolution of timers
   */
  readonly maxBatchWaitMs?: number | undefined;
  /**
   * The number of commands that ends a wait under a `batchPolicy`.
   *
   * @default {8} `batch-wait-size`
   */
  readonly batchWaitSize?: number | undefined;
  /**
   * The CPU usage of a store's gRPC threads, in percent of one core, above which a `batchPolicy` applies.
   *
   * @default {200} `overload-threshold`
   */
  readonly overloadThreshold?: number | undefined;
  /**
   * Compresses store requests of 1 KiB or more, synchronously, and accepts compressed responses. A store
   * compresses responses only if its `server.grpc-compression-type` is set. If a compressed batch of
   * responses exceeds `maxResponseBytes` by more than 256 MiB, all its requests fail. Requires `node:zlib`.
   *
   * @default {"none"} `grpc-compression-type`
   */
  readonly compression?: "none" | "gzip" | undefined;
  /**
   * Maximum in-flight requests per store; further requests are queued. An abandoned request counts until its
   * server-side timeout expires. Requests of 64 KiB or more are counted separately.
   *
   * @default {16384} admission control allows fewer while a store is congested
   */
  readonly maxInFlightRequests?: number | undefined;
  /**
   * Whether requests wait in the client while a store has a queue that they could not pass in time. If false,
   * every request is sent at once, and an overloaded store may complete nothing. `maxPendingCalls` applies
   * either way.
   *
   * @default {true}
   */
  readonly admissionControl?: boolean | undefined;
  /**
   * Maximum pending calls, whatever they wait for; further calls fail with `overloaded`. Calls that
   * wait for an overloaded store give way first. A `transaction()` counts as one, including the calls inside it.
   * If the limit is above 1,024, the largest group of calls that were started at once, as with `Promise.all()`,
   * does not count.
   *
   * @default {65536} bounds memory use during an overload or an outage
   */
  readonly maxPendingCalls?: number | undefined;
  /**
   * Maximum concurrent requests of one call that spans several regions or batches.
   *
   * @default {32} keeps a large batch from starving other calls; client-go has no limit
   */
  readonly regionConcurrency?: number | undefined;
  /** @deprecated Use `regionConcurrency`. */
  readonly maxConcurrentParts?: number | undefined;
  /**
   * Memory limit of the region cache (LRU), in which a region takes about 350 bytes. In Cloudflare Workers the
   * default is 8 MiB.
   *
   * @default {67108864} 64 MiB
   */
  readonly regionCacheBytes?: number | undefined;
  /**
   * Idle TTL of a cached region.
   *
   * @default {600000} `region-cache-ttl`
   */
  readonly regionCacheTtlMs?: number | undefined;
  /**
   * Timeout for the health check of an unresponsive store.
   *
   * @default {1000} `store-liveness-timeout`
   */
  readonly storeLivenessTimeoutMs?: number | undefined;
  /**
   * Interval for reloading all regions, so that calls need not wait for a lookup after a split or move. Costs
   * one PD request per thousand regions, and memory for all of them. Call `warmUp()` to load them at startup.
   *
   * @default none: regions are looked up when they are needed
   */
  readonly regionsRefreshMs?: number | undefined;
  /**
   * Interval for reloading store addresses and states from PD.
   *
   * @default {60000} `stores-refresh-interval`
   */
  readonly storesRefreshMs?: number | undefined;
  /**
   * Keepalive interval: a connection with calls in flight is pinged after receiving nothing for this long. PD
   * is pinged at most every 5 s, because it closes connections that ping more often.
   *
   * @default {10000} `grpc-keepalive-time`
   */
  readonly keepAliveMs?: number | undefined;
  /**
   * Timeout for a keepalive ping, after which the connection is closed.
   *
   * @default {3000} `grpc-keepalive-timeout`
   */
  readonly keepAliveTimeoutMs?: number | undefined;
  /**
   * How long a connection without calls stays open. A client without calls also stops its timers after this time,
   * and resumes with the next call. In Cloudflare Workers the default is 10 seconds.
   *
   * @default {180000} client-go closes idle connections after 3 min
   */
  readonly idleCloseMs?: number | undefined;
  /**
   * The HTTP/2 flow control window of a connection and of each stream: how much a server may send before the
   * client acknowledges it. It caps a connection's throughput at one window per round trip, so raise it for scans
   * over a link with high latency.
   *
   * @default {4194304} 4 MiB; `grpc-initial-window-size` and `grpc-initial-conn-window-size` are 128 MiB
   */
  readonly windowBytes?: number | undefined;
  /**
   * Maximum response size. A larger response is rejected before it is buffered, without affecting other
   * requests. In Cloudflare Workers the default is 16 MiB.
   *
   * @default {67108864} 64 MiB: eight of TiKV's largest entries; client-go has no limit
   */
  readonly maxResponseBytes?: number | undefined;
  /**
   * Maximum key size, checked before sending. A key that a transaction writes or locks is measured after its
   * encoding, as TiKV does: the default allows 7,279 bytes.
   *
   * @default {8192} `storage.max-key-size` of TiKV, which counts the 4 bytes of a keyspace too
   */
  readonly maxKeyBytes?: number | undefined;
  /**
   * Maximum size of a key plus its value, checked before sending. If the limit is 8 MiB or more, TiKV's
   * per-entry overhead counts toward it.
   *
   * @default {8388608} `raftstore.raft-entry-max-size` of TiKV
   */
  readonly maxEntryBytes?: number | undefined;
  /**
   * Target size of a request that locks, prewrites or commits a transaction's keys, up to 1 MiB. One-phase
   * commit needs all writes in one request, so a larger value lets larger transactions use it. Each lock
   * stores a copy of the primary key, so a request is also split if its locks would exceed half of
   * `maxEntryBytes`.
   *
   * @default {16384} `TxnCommitBatchSize` of client-go
   */
  readonly commitBatchBytes?: number | undefined;
  /**
   * Maximum number of keys in an async commit. The primary lock lists all keys, and resolving an abandoned
   * transaction requires checking each of them.
   *
   * @default {256} `async-commit.keys-limit`
   */
  readonly asyncCommitMaxKeys?: number | undefined;
  /**
   * Maximum total size of the keys of an async commit, up to 1 MiB.
   *
   * @default {4096} `async-commit.total-key-size-limit`
   */
  readonly asyncCommitMaxKeyBytes?: number | undefined;
  /**
   * How far the commit timestamp of an async or one-phase commit may be past the start of the commit, up to a
   * minute. A slower commit falls back to two-phase commit. The window restarts after a wait for admission or
   * for a resource group, unless the transaction has `checkSchema`. The locks of a pessimistic async commit
   * have at least this TTL, so a larger value delays lock resolution after a client crash.
   *
   * @default {2000} `async-commit.safe-window`
   */
  readonly asyncCommitWindowMs?: number | undefined;
  /**
   * Maximum transaction age up to which heartbeats extend its lock TTL, at most a day. An older transaction
   * can be rolled back by others, and its next lock call fails with `txn-aborted`. For pipelined transactions
   * the limit is always a day.
   *
   * @default {3600000} `MaxTxnTTL` of client-go
   */
  readonly maxTransactionTtlMs?: number | undefined;
  /**
   * Base delay of the exponential backoff when a read or a lock call is blocked by a lock, from 2 ms to the
   * cap of 3 s. Raise it if transactions hold locks for a long time.
   *
   * @default {10} `BackoffLockFast` of client-go
   */
  readonly lockBackoffMs?: number | undefined;
  /**
   * Threshold for lite lock resolution, in keys per region. If an abandoned transaction has at least this
   * many keys, all its locks in the region are resolved by a lock scan. For a smaller one, only the
   * encountered locks are resolved.
   *
   * @default {512} `resolve-lock-lite-threshold`
   */
  readonly resolveLockLiteThreshold?: number | undefined;
  /**
   * Target size of a scan page in bytes; the number of keys per request adapts to it.
   *
   * @default {1048576} 1 MiB
   */
  readonly scanPageBytes?: number | undefined;
  /**
   * This client's availability zone, such as `"eu-1a"`; shorthand for `zone` in `labels`. `"closest"` reads
   * stay in the zone where possible. Cross-zone traffic is reported in `details`, `rpc` events and metrics.
   *
   * @default none
   */
  readonly zone?: string | undefined;
  /**
   * This client's location labels, such as `{ zone: "a" }`. `"closest"` reads go to stores with matching
   * labels.
   *
   * @default none
   */
  readonly labels?: Readonly<Record<string, string>> | undefined;
  /**
   * The default isolation level of `transaction()` and `begin()`. The library's own transactions, such as those
   * of Deno KV, adapters and sweeps, always use snapshot isolation.
   *
   * @default {"snapshot"}
   */
  readonly isolation?: TransactionIsolation | undefined;
  /**
   * Number of local latch slots. With latches, this client's optimistic transactions on the same keys commit
   * in FIFO order, and one that started before the latest commit of its keys fails with `write-conflict`
   * before anything is sent. A slot tracks up to 16 keys for about two minutes.
   *
   * Not recommended: `transaction()` queues its retries without latches.
   *
   * @default {0} disabled, like client-go's `txn-local-latches`
   */
  readonly localLatches?: number | undefined;
  /**
   * The default resource group; see {@linkcode Pd.resourceGroups}.
   *
   * @default none, which stores treat as `"default"`
   */
  readonly resourceGroup?: string | undefined;
  /**
   * Throttles requests whose resource group has run out of request units. Applies when `resourceGroup` is set
   * on the client, a view, a snapshot or a transaction. An unknown group fails with `misuse`; a call that
   * times out waiting for RU tokens fails with `overloaded`.
   *
   * @default {false} the client does not throttle; only busy stores enforce the quota
   */
  readonly resourceControl?: boolean | ResourceControlOptions | undefined;
  /**
   * Runs MVCC garbage collection in the background until the client is closed. Any number of clients can set it.
   * It does nothing on a cluster that TiDB uses. Failures are reported as warnings.
   *
   * @default {undefined} GC runs only when `client.gc()` is called
   */
  readonly gcSchedule?: GcScheduleOptions | undefined;
  /** @deprecated Use `gcSchedule`. */
  readonly gc?: GcScheduleOptions | undefined;
  /** Middleware that wraps each attempt of each store request. */
  readonly interceptors?: readonly Interceptor[] | undefined;
  /**
   * An OpenTelemetry-compatible tracer. Each call (such as `txn.get`) and scan page is a span; a
   * `transaction` span covers all attempts. Child spans show requests with server-side timings, waits and PD
   * calls. Spans contain no keys or values.
   */
  readonly tracer?: TracerLike | undefined;
  /**
   * Trace context for the stores' logs; a function is called for each request.
   *
   * @default the trace of the active span, with a `tracer`
   */
  readonly requestTrace?: RequestTrace | (() => RequestTrace | undefined) | undefined;
  /**
   * An OpenTelemetry-compatible meter, for `db.client.operation.duration` and client internals. For
   * Prometheus, use the `./metrics` entry point.
   */
  readonly meter?: MeterLike | undefined;
  /**
   * Calls slower than this, successful or not, emit a `slow-call` event with a latency breakdown, which
   * `logger` receives as a warning. Also adds the breakdown to the `context` of errors.
   *
   * @default disabled, because timing each call adds overhead
   */
  readonly slowCallMs?: number | undefined;
  /**
   * Store requests still pending after this time emit a `hung-request` event, which `logger` receives as a
   * warning. The threshold is ten times higher for whole-region requests.
   *
   * @default {3000} below the default `attemptTimeoutMs`
   */
  readonly hungRequestMs?: number | undefined;
  /** Receives client events. */
  readonly observe?: Observer | undefined;
  /** Receives events as log lines. Accepts `console` and the common logging libraries. */
  readonly logger?: LoggerLike | undefined;
  /**
   * Shows the first 32 bytes of keys in messages, as hex. Otherwise keys are redacted to their length.
   *
   * @default {false} keys may contain sensitive data
   */
  readonly revealKeys?: boolean | undefined;
  /** Rejects a cluster with a different ID. */
  readonly expectClusterId?: bigint | undefined;
  /**
   * Transport for PD calls, such as gRPC-web through a proxy: one for all members, or one per address
   * (`host:port`). Not used for plain HTTP requests such as `pd.http()`.
   */
  readonly controlTransport?: ConnectTransport | ((address: string) => ConnectTransport) | undefined;
  /** Clock and RNG, for tests and embedded clusters. @default the system clock and RNG */
  readonly environment?: Environment | undefined;
}

/** The deprecated options, with their current names. */
export const RENAMED_OPTIONS = {
  mode: "dataMode",
  gc: "gcSchedule",
  parallelTimestampRequests: "tsoConcurrency",
  timestampsThroughFollowers: "tsoFollowerProxy",
  maxConcurrentParts: "regionConcurrency",
} as const;

/** The options without their deprecated names. */
export type CurrentOptions<O = ClientOptions> = Omit<O, keyof typeof RENAMED_OPTIONS>;

/** The options whose checked type differs from what {@linkcode schema.Checked} derives. */
interface ConvertedOptions {
  apiVersion: "v1" | "v1ttl" | "v2" | undefined;
  dataMode: ClientOptions["dataMode"];
  batchPolicy: NonNullable<ClientOptions["batchPolicy"]>;
  pdCircuitBreaker: schema.Checked<PdCircuitBreakerOptions> | undefined;
  gcSchedule: schema.Checked<GcScheduleOptions, { waitMs: number | undefined }> | undefined;
  addressMap: ReadonlyMap<string, string>;
  labels: ReadonlyMap<string, string>;
  /** The weights of RU v2, if resource control is enabled. */
  resourceControl: false | Version2Weights;
  interceptors: readonly Interceptor[];
  environment: Environment;
}

/** Individually validated {@linkcode ClientOptions} with defaults applied. */
export type CheckedClientOptions = schema.Checked<CurrentOptions, ConvertedOptions>;

const pem = schema.asGiven<string | Uint8Array>((name, value) => {
  if (typeof value === "string" || asBytes(value) !== undefined) return;
  throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected PEM text or bytes`);
});

/** The schema of {@linkcode TlsOptions}. */
export const TLS_SCHEMA: schema.Of<TlsOptions> = schema.object<TlsOptions>({
  ca: pem,
  cert: pem,
  key: pem,
  serverName: schema.text,
  reload: schema.callback(),
});

const BREAKER_SCHEMA = schema.object<PdCircuitBreakerOptions>({
  errorPercent: schema.number(1, 100).required(),
  windowMs: schema.duration.default(30_000),
  minCallsPerSecond: schema.number(0).default(10),
  coolDownMs: schema.duration.default(10_000),
  probes: schema.integer(1).default(1),
});

const GC_SCHEDULE_SCHEMA = schema.object<GcScheduleOptions, { waitMs: number | undefined }>({
  keepMs: schema.number(0, Number.MAX_SAFE_INTEGER).required(),
  everyMs: schema.number(1_000, 20 * 86_400_000).default(600_000),
  waitMs: schema.number(0, 2 ** 31 - 1),
});

const weight = schema.number(0, Number.MAX_VALUE);

// The defaults are those of client-go at b75f6efa.
const RU_WEIGHTS_SCHEMA = schema.object<Partial<Omit<Version2Weights, "answerByte">>>({
  scale: weight.default(2.1),
  write: weight.default(0.09642181),
  writeByte: weight.default(0.000061),
  key: weight.default(0.01416829),
  batchKey: weight.default(0.00266791),
  cacheMiss: weight.default(0.45975389),
  round: weight.default(0.05775369),
  row: weight.default(0.0000315),
  responseByte: weight.default(0.00000087),
}, { answerByte: "responseByte" });

const RESOURCE_CONTROL_SCHEMA = schema.object<ResourceControlOptions, { version2: Version2Weights }>({
  version2: RU_WEIGHTS_SCHEMA.nested().default(RU_WEIGHTS_SCHEMA.read("the weights", {})),
}).nested();

/** The schema of {@linkcode ClientOptions}, in the order of the interface. */
export const CLIENT_SCHEMA: schema.Of<CurrentOptions, ConvertedOptions> = schema.object<
  CurrentOptions,
  ConvertedOptions
>({
  apiVersion: schema.custom((_, value) => checkApiVersion(value)),
  keyspace: schema.text.map(notEmpty('a name, or none for "DEFAULT"')),
  dataMode: schema.custom((name, mode: "raw" | "txn" | "mixed") => {
    if (!["optimistic", "pessimistic"].includes(mode)) {
      return schema.oneOf("raw", "txn", "mixed").check(name, mode);
    }
    throw new RangeError(
      `Cannot use "${mode}" as "${name}" of a client, which selects "raw" or "txn" data: ` +
        "pass it to transaction() or begin()",
    );
  }),
  timeoutMs: schema.duration.default(20_000),
  attemptTimeoutMs: schema.duration.default(5_000),
  longAttemptTimeoutMs: schema.duration.default(60_000),
  connectTimeoutMs: schema.duration.default(10_000),
  closeTimeoutMs: schema.number(0).default(5_000),
  waitForPd: schema.boolean.default(false),
  allowForwarding: schema.boolean.default(false),
  tsoConcurrency: schema.integer(1, 10).default(1),
  tsoBatchWaitMs: schema.number(0, 10).default(0),
  tsoFollowerProxy: schema.boolean.default(false),
  pdTimeoutMs: schema.duration.default(3_000),
  pdCircuitBreaker: BREAKER_SCHEMA.nested(),
  tls: schema.custom(checkTls),
  addressMap: schema.custom(checkAddressMap).default(new Map()),
  resolveAddress: schema.callback(),
  connectionsPerStore: schema.integer(1, 256).default(4),
  // Bounded so that the frames of a batch stream stay far below 4 GiB, and its request IDs fit in a
  // JavaScript number.
  maxBatchSize: schema.integer(0, 4096).default(128),
  batchPolicy: batchPolicy.default("none"),
  maxBatchWaitMs: schema.number(1, 1_000).default(1),
  batchWaitSize: schema.integer(1).default(8),
  overloadThreshold: schema.number(0).default(200),
  compression: schema.oneOf("none", "gzip").default("none"),
  maxInFlightRequests: schema.integer(1).default(16_384),
  admissionControl: schema.boolean.default(true),
  maxPendingCalls: schema.integer(1).default(65_536),
  regionConcurrency: schema.integer(1).default(32),
  regionCacheBytes: schema.integer(1).default(defaultMemoryLimit({ standardMib: 64, workersMib: 8 })),
  regionCacheTtlMs: schema.duration.default(600_000),
  storeLivenessTimeoutMs: schema.duration.default(1_000),
  regionsRefreshMs: schema.duration.default(0),
  storesRefreshMs: schema.duration.default(60_000),
  keepAliveMs: schema.duration.default(10_000),
  keepAliveTimeoutMs: schema.duration.default(3_000),
  idleCloseMs: schema.duration.default(IS_WORKERD ? 10_000 : 180_000),
  windowBytes: schema.integer(65_535, 2 ** 31 - 1).default(4 * 1024 * 1024),
  // The length prefix of a gRPC frame has 32 bits.
  maxResponseBytes: schema.integer(1, 0xffff_ffff).default(
    defaultMemoryLimit({ standardMib: 64, workersMib: 16 }),
  ),
  maxKeyBytes: schema.integer(1).default(8 * 1024),
  maxEntryBytes: schema.integer(1).default(8 * 1024 * 1024),
  commitBatchBytes: schema.integer(1, 1024 * 1024).default(16 * 1024),
  asyncCommitMaxKeys: schema.integer(0).default(256),
  asyncCommitMaxKeyBytes: schema.integer(0, 1024 * 1024).default(4 * 1024),
  asyncCommitWindowMs: schema.integer(1, 60_000).default(2_000),
  maxTransactionTtlMs: schema.integer(1, 24 * 3_600_000).default(3_600_000),
  lockBackoffMs: schema.integer(2, 3_000).default(10),
  resolveLockLiteThreshold: schema.integer(0).default(512),
  scanPageBytes: schema.integer(1).default(1024 * 1024),
  zone: schema.text.map(notEmpty("its name, or none")),
  labels: schema.custom(checkLabels).default(new Map()),
  isolation: schema.oneOf("snapshot", "serializable").default("snapshot"),
  localLatches: schema.integer(0, 2 ** 20).default(0),
  resourceGroup: schema.text,
  resourceControl: schema.custom(checkResourceControl).default(false),
  gcSchedule: GC_SCHEDULE_SCHEMA.nested(),
  interceptors: schema.custom(checkInterceptors).default([]),
  tracer: schema.methods("startSpan"),
  // Validated by `createRequestTracer()`, which also validates each result if the option is a function.
  requestTrace: schema.any(),
  meter: schema.methods("createHistogram", "createCounter"),
  slowCallMs: schema.duration.default(Infinity),
  hungRequestMs: schema.duration.default(3_000),
  observe: schema.callback(),
  logger: schema.methods("debug", "info", "warn", "error"),
  revealKeys: schema.boolean.default(false),
  expectClusterId: schema.bigint().map((id, name) => {
    if (id > 0n && id < 1n << 64n) return id;
    throw new RangeError(`Cannot use ${id} as "${name}": expected a positive 64-bit number`);
  }),
  controlTransport: schema.asGiven((name, value) => {
    if (typeof value !== "function") checkMethods(name, value, ["unary", "stream"]);
  }),
  environment: schema.asGiven<Environment>((name, value) => {
    checkMethods(`${name}.clock`, value?.clock ?? null, ["now", "wallNow", "timer"]);
    checkMethods(`${name}.random`, value.random ?? null, ["next"]);
  }).default(systemEnvironment),
}, RENAMED_OPTIONS);

function notEmpty(expected: string): (value: string, name: string) => string {
  return (value, name) => {
    if (value === "") throw new RangeError(`Cannot use an empty "${name}": expected ${expected}`);
    return value;
  };
}

function checkTls(name: string, options: TlsOptions): TlsOptions {
  const { cert, key } = TLS_SCHEMA.read("the TLS options", options, `${name}.`);
  if ((cert === undefined) !== (key === undefined)) {
    throw new TypeError('Cannot use one of "tls.cert" and "tls.key": expected both or none');
  }
  return Object.freeze({ ...options });
}

function checkAddressMap(name: string, map: unknown): ReadonlyMap<string, string> {
  const entries = checkEntries(name, map);
  for (const address of entries.flatMap(([from, to]) => [from, to])) {
    if (typeof address !== "string") {
      throw new TypeError(`Cannot use ${describeType(address)} in "${name}": expected strings`);
    }
    const port = Number(HOST_AND_PORT.exec(address)?.[2]);
    if (!(port > 0 && port < 65_536)) {
      throw new RangeError(`Cannot use "${address}" in "${name}": expected "host:port"`);
    }
  }
  return new Map(entries as [string, string][]);
}

function checkResourceControl(
  name: string,
  value: boolean | ResourceControlOptions,
): false | Version2Weights {
  if (typeof value === "object" && value !== null) return RESOURCE_CONTROL_SCHEMA.check(name, value).version2;
  return checkBoolean(name, value) && RESOURCE_CONTROL_SCHEMA.check(name, {}).version2;
}

function checkInterceptors(name: string, interceptors: readonly Interceptor[]): readonly Interceptor[] {
  if (!Array.isArray(interceptors)) {
    throw new TypeError(`Cannot use ${describeType(interceptors)} as "${name}": expected an array`);
  }
  for (const interceptor of interceptors) {
    if (typeof interceptor !== "function") {
      throw new TypeError(`Cannot use ${describeType(interceptor)} in "${name}": expected functions`);
    }
  }
  return Object.freeze([...interceptors]);
}

const HOST_AND_PORT = /^(\[[0-9a-fA-F:.]+\]|[^\s:/@[\]]+):(\d{1,5})$/;
