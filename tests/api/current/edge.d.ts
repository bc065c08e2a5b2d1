// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type {
  CallOptions,
  Client,
  Clock,
  ConnectOptions,
  EmbeddedCluster,
  ErrorKind,
  TikvError,
  TikvErrorOptions,
  TimeoutError,
  Transport,
} from "./client.d.ts";
import type { Http2TransportOptions } from "./connect-node.d.ts";
export { Transport } from "./client.d.ts";
export { Http2TransportOptions } from "./connect-node.d.ts";

export interface CloudflareSocket extends Duplex {
  readonly opened: Promise<unknown>;
  readonly closed: Promise<unknown>;
  close(): Promise<void>;
}
export interface ConnectionId {
  readonly address: string;
  readonly version: number;
}
export declare class Deadline {
  readonly clock: Clock;
  readonly at: number;
  readonly token: AbortSignal | undefined;
  readonly startedAt: number;
  constructor(clock: Clock, at: number, signal?: AbortSignal, startedAt?: number);
  static after(clock: Clock, timeoutMs: number, signal?: AbortSignal): Deadline;
  static never(clock: Clock): Deadline;
  within(timeoutMs: number): Deadline;
  withSignal(signal: AbortSignal): Deadline;
  get signal(): AbortSignal | undefined;
  remainingMs(): number;
  elapsedMs(): number;
  get isAborted(): boolean;
  isAbortReason(error: unknown): boolean;
  isExpired(): boolean;
  isOver(): boolean;
  throwIfExpired(action: string): void;
  throwIfOver(action: string): void;
  timeoutError(action: string, cause?: unknown): TimeoutError;
  race<T>(promise: Promise<T>, action: string): Promise<T>;
  onExpired(action: string, callback: (reason: unknown) => void, timers?: Pick<Clock, "timer">): () => void;
  onOver(action: string, callback: (reason: unknown) => void): () => void;
  sleep(ms: number, action: string): Promise<void>;
}
export interface DialOptions {
  readonly host: string;
  readonly port: number;
  readonly protocol: "h2" | "http/1.1";
  readonly tls: DialTls | undefined;
  readonly signal: AbortSignal;
}
export interface DialTls {
  readonly ca?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  readonly serverName?: string | undefined;
  readonly dangerouslyDisableVerification?: boolean | undefined;
}
export type Dialer = (address: string, options: DialOptions) => Duplex | Promise<Duplex>;
export interface Duplex {
  readonly readable: ReadableStream<Uint8Array>;
  readonly writable: WritableStream<Uint8Array>;
  close?(): void | Promise<void>;
}
export interface Endpoint {
  readonly address: string;
  readonly kind: "pd" | "store";
  readonly lane?: number | undefined;
}
export declare const GRPC: {
  readonly OK: 0;
  readonly CANCELLED: 1;
  readonly UNKNOWN: 2;
  readonly INVALID_ARGUMENT: 3;
  readonly DEADLINE_EXCEEDED: 4;
  readonly NOT_FOUND: 5;
  readonly ALREADY_EXISTS: 6;
  readonly PERMISSION_DENIED: 7;
  readonly RESOURCE_EXHAUSTED: 8;
  readonly FAILED_PRECONDITION: 9;
  readonly ABORTED: 10;
  readonly OUT_OF_RANGE: 11;
  readonly UNIMPLEMENTED: 12;
  readonly INTERNAL: 13;
  readonly UNAVAILABLE: 14;
  readonly DATA_LOSS: 15;
  readonly UNAUTHENTICATED: 16;
};
export type HttpReply = HttpResponse;
export interface HttpRequest {
  readonly method: string;
  readonly target: string;
  readonly body?: Uint8Array | undefined;
}
export interface HttpResponse {
  readonly status: number;
  readonly body: Uint8Array;
}
export type Metadata = Readonly<Record<string, string>>;
export declare class RpcError extends TikvError {
  readonly code: number;
  readonly origin: WireStatus["origin"];
  readonly isMaybeExecuted: boolean;
  readonly isAbsent: boolean;
  readonly connection: ConnectionId | undefined;
  constructor(kind: ErrorKind, message: string, options: RpcErrorOptions);
}
export interface RpcErrorOptions extends TikvErrorOptions {
  readonly code: number;
  readonly origin: WireStatus["origin"];
  readonly isMaybeExecuted: boolean;
  readonly isAbsent?: boolean | undefined;
  readonly connection?: ConnectionId | undefined;
}
export interface StreamHandlers {
  onHeaders?(headers: Metadata): void;
  onMessage(message: Uint8Array): void;
  allocate?(size: number): Uint8Array;
  onLargeMessage?(size: number): (chunk: Uint8Array) => void;
  onDrain?(): void;
  onOutdated?(): void;
  onClose(status: WireStatus): void;
}
export interface TxnClient
  extends
    Pick<Client, "transaction" | "begin" | "snapshot" | "warmUp" | "clusterId" | "isClosed" | "close">,
    AsyncDisposable {
  with(options: CallOptions): TxnClient;
}
export type TxnConnectOptions = Omit<ConnectOptions, "meter" | "resourceControl" | "gcSchedule" | "gc">;
export type UnaryReply = UnaryResponse;
export interface UnaryResponse {
  readonly headers: Metadata;
  readonly trailers: Metadata;
  readonly message: Uint8Array;
}
export interface WebSocketDialerOptions {
  readonly token: string;
}
export interface WireOptions {
  readonly deadline: Deadline;
  readonly metadata?: Metadata | undefined;
  readonly maxMessageBytes?: number | undefined;
}
export interface WireStatus {
  readonly code: number;
  readonly message: string;
  readonly trailers: Metadata;
  readonly origin: "peer" | "transport" | "caller";
  readonly isMaybeExecuted: boolean;
  readonly isTlsFailure?: boolean | undefined;
  readonly isAbsent?: boolean | undefined;
  readonly cause?: unknown;
  readonly connection?: ConnectionId | undefined;
}
export interface WireStream {
  send(message: Uint8Array): boolean;
  sendChunks?(chunks: readonly Uint8Array[]): boolean;
  end(): void;
  cancel(cause: unknown): void;
}
export declare function cloudflareDialer(connect: (address: string) => CloudflareSocket): Dialer;
export declare function connectTxn(
  pd: string | readonly string[] | EmbeddedCluster,
  options?: TxnConnectOptions,
): Promise<TxnClient>;
export declare function errorOfStatus(status: WireStatus, path: string, address: string): RpcError;
export declare function streamTransport(dial: Dialer): (options?: Http2TransportOptions) => Transport;
export declare function webSocketDialer(url: string | URL, options: WebSocketDialerOptions): Dialer;
