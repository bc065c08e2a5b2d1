// SPDX-License-Identifier: Apache-2.0
// Classifies PD errors by header error type, gRPC code and HTTP status, and by message where PD sends no
// specific code. No other module interprets them.

import { ErrorType } from "../../gen/pdpb_pb.ts";
import { type ErrorKind, TikvError } from "../errors.ts";
import { parseBigJson } from "../bytes/big_json.ts";
import { GRPC, RpcError } from "../rpc/grpc_status.ts";
import type { HttpResponse } from "../rpc/transport.ts";
import { nextBackoffMs } from "../async/operation/backoff.ts";
import type { Operation } from "../async/operation/operation.ts";

/**
 * The retry action for a failed attempt: fail the call, back off and retry the same member (`wait`), or
 * refresh the members and retry on the leader (`follow`).
 */
export type PdAction = "fail" | "wait" | "follow";

export interface PdHeaderError {
  /** A `pdpb.ErrorType` value, possibly an unknown one. */
  readonly type: number;
  readonly message: string;
}

export type PdErrorCode = keyof typeof ErrorType;

/** PD returned an error in the response header. */
export class PdError extends TikvError {
  /** PD's error type, such as `"REGION_NOT_FOUND"`. */
  readonly code: PdErrorCode;
  readonly #action: PdAction;

  constructor(code: PdErrorCode, message: string) {
    const rule = HEADER_ERROR_RULES[code];
    super(rule.kind, message);
    this.name = "PdError";
    this.code = code;
    this.#action = rule.action;
  }

  /** The retry action for this error. */
  get action(): PdAction {
    return this.#action;
  }
}

/** PD rejected an HTTP request with an error status. */
export class PdHttpError extends TikvError {
  /** The HTTP status, such as 404. */
  readonly status: number;

  constructor(status: number, message: string, kind: ErrorKind = KIND_BY_STATUS[status] ?? "server") {
    super(kind, message);
    this.name = "PdHttpError";
    this.status = status;
  }
}

/** The requested revision was compacted. PD keeps its storage history for an hour. */
export class PdCompactedError extends TikvError<"server"> {
  /** The earliest revision that can still be read; undefined if PD did not report it. */
  readonly oldestRevision: bigint | undefined;

  constructor(message: string, oldestRevision: bigint | undefined, cause?: unknown) {
    super("server", message, { cause });
    this.name = "PdCompactedError";
    this.oldestRevision = oldestRevision;
  }
}

const KIND_BY_STATUS: Readonly<Record<number, ErrorKind>> = {
  400: "misuse",
  405: "unsupported",
  429: "server-busy",
  503: "region-unavailable",
};

/** The retryable HTTP statuses. */
const ACTION_BY_STATUS: Readonly<Record<number, PdAction>> = {
  // PD's rate limiter.
  429: "wait",
  // A follower proxied the request to an unavailable leader.
  502: "follow",
  503: "follow",
  504: "follow",
};

interface HeaderErrorRule {
  readonly kind: ErrorKind;
  readonly action: PdAction;
}

/** PD's error types, `pdpb.ErrorType`. */
const HEADER_ERROR_RULES: Readonly<Record<PdErrorCode, HeaderErrorRule>> = {
  OK: { kind: "server", action: "fail" },
  UNKNOWN: { kind: "server", action: "fail" },
  // Transient while the cluster's first store starts. Followers also return it for some RPCs (`ScatterRegion`
  // in `server/grpc_service.go`).
  NOT_BOOTSTRAPPED: { kind: "region-unavailable", action: "follow" },
  STORE_TOMBSTONE: { kind: "server", action: "fail" },
  ALREADY_BOOTSTRAPPED: { kind: "server", action: "fail" },
  INCOMPATIBLE_VERSION: { kind: "unsupported", action: "fail" },
  // In region lookups only followers return this; the leader returns an empty response.
  REGION_NOT_FOUND: { kind: "region-unavailable", action: "fail" },
  GLOBAL_CONFIG_NOT_FOUND: { kind: "server", action: "fail" },
  DUPLICATED_ENTRY: { kind: "server", action: "fail" },
  ENTRY_NOT_FOUND: { kind: "server", action: "fail" },
  INVALID_VALUE: { kind: "misuse", action: "fail" },
  DATA_COMPACTED: { kind: "server", action: "fail" },
  // A region in the range is being split or moved, and has not reported its new boundaries.
  REGIONS_NOT_CONTAIN_ALL_KEY_RANGE: { kind: "region-unavailable", action: "wait" },
};

/** The retryable gRPC codes. Applies only to statuses sent by PD, not those synthesized by the transport. */
const ACTION_BY_CODE: Readonly<Record<number, PdAction>> = {
  [GRPC.CANCELLED]: "follow",
  [GRPC.DEADLINE_EXCEEDED]: "follow",
  // The TSO or scheduling microservice has no primary. PD has no other use for this code
  // (`pkg/errs/errno.go`).
  [GRPC.NOT_FOUND]: "wait",
  // PD's rate limiter.
  [GRPC.RESOURCE_EXHAUSTED]: "wait",
  [GRPC.ABORTED]: "follow",
  [GRPC.INTERNAL]: "follow",
  // "not leader", "server not started" (`pkg/errs/errno.go` of PD at a186e0cc).
  [GRPC.UNAVAILABLE]: "follow",
};

/** PD errors that can be recognized only by their message. */
export type PdMessageKind =
  | "leader-changed"
  | "wrong-server"
  | "rolled-back"
  | "storage-compacted"
  | "storage-rejected"
  | "storage-unavailable"
  | "service-unavailable"
  | "store-not-found"
  | "keyspace-not-found"
  | "resource-group-not-found";

interface MessageRule {
  /** Alternative patterns; a pattern matches if the message contains all of its substrings. */
  readonly patterns: readonly (readonly string[])[];
  readonly action: PdAction;
  /** PD may have applied the request. */
  readonly mayBeApplied?: boolean | undefined;
}

/**
 * Message patterns of errors without a specific code, in matching order. PD's Go client has a similar list
 * for leader changes (`client/errs/errno.go` at a186e0cc).
 */
const MESSAGE_RULES: Readonly<Record<PdMessageKind, MessageRule>> = {
  // Must be matched first, because the message includes the group name, which could match another pattern.
  // The resource manager returns `ErrKeyspaceNotExists` for a keyspace that has no groups. The last pattern
  // is from PD before 2025.
  "resource-group-not-found": {
    patterns: [
      ["[PD:resourcemanager:ErrGroupNotExists]"],
      ["[PD:resourcemanager:ErrKeyspaceNotExists]"],
      ["resource group not found"],
    ],
    action: "fail",
  },
  "leader-changed": {
    patterns: [
      ["no leader"],
      ["not leader"],
      ["is not served"],
      ["not primary"],
      ["retry timeout"],
      // The member is shutting down; newer versions use a gRPC code.
      ["not started"],
    ],
    action: "follow",
  },
  // A stale load balancer or DNS entry: the address now belongs to another server.
  "wrong-server": { patterns: [["mismatch callee id"]], action: "follow" },
  // The member lost its leadership, or a concurrent update conflicted.
  "rolled-back": { patterns: [["ErrEtcdTxnConflict"]], action: "follow" },
  // Permanent errors of PD's embedded etcd.
  "storage-compacted": { patterns: [["required revision has been compacted"]], action: "fail" },
  "storage-rejected": {
    patterns: [["etcdserver: mvcc:"], ["requested lease not found"], ["request is too large"]],
    action: "fail",
  },
  // etcd is electing a leader or is slow.
  "storage-unavailable": {
    patterns: [["[PD:etcd:"], ["etcdserver:"], ["context deadline exceeded"], ["context canceled"]],
    action: "follow",
    mayBeApplied: true,
  },
  // The TSO or scheduling microservice has no primary.
  "service-unavailable": {
    patterns: [["[PD:tso:"], ["not found tso address"], ["not found scheduling address"]],
    action: "wait",
  },
  "store-not-found": { patterns: [["invalid store ID", "not found"]], action: "fail" },
  // Before 2024 PD sent this with the type UNKNOWN.
  "keyspace-not-found": { patterns: [["keyspace does not exist"]], action: "fail" },
};

/** Whether an error without a specific code matches a message pattern. */
export function hasPdMessage(error: unknown, context: PdMessageKind): boolean {
  const text = ambiguousMessage(error);
  return text !== "" &&
    MESSAGE_RULES[context].patterns.some((substrings) =>
      substrings.every((substring) => text.includes(substring))
    );
}

/** Whether PD returned only a generic error code. */
export function hasGenericCode(error: unknown): boolean {
  return ambiguousMessage(error) !== "" && !(error instanceof RpcError && error.code !== GRPC.UNKNOWN);
}

function findMessageRule(error: unknown): MessageRule | undefined {
  const name = (Object.keys(MESSAGE_RULES) as PdMessageKind[]).find((context) =>
    hasPdMessage(error, context)
  );
  return name === undefined ? undefined : MESSAGE_RULES[name];
}

/** Returns the message of an error with an ambiguous code, or "" if the code is specific. */
function ambiguousMessage(error: unknown): string {
  if (error instanceof PdError) return error.code === "UNKNOWN" ? error.message : "";
  if (error instanceof PdHttpError) return error.status === 500 ? error.message : "";
  if (!(error instanceof RpcError) || error.origin !== "peer") return "";
  return AMBIGUOUS_CODES.has(error.code) ? error.message : "";
}

const AMBIGUOUS_CODES: ReadonlySet<number> = new Set<number>([
  GRPC.UNKNOWN,
  // Also returned for a call forwarded to a former leader (`validatePDForwardedHost` in `server/forward.go`).
  GRPC.INVALID_ARGUMENT,
  // A cluster ID or callee ID mismatch.
  GRPC.FAILED_PRECONDITION,
]);

const CODE_BY_TYPE: ReadonlyMap<number, PdErrorCode> = new Map(
  (Object.keys(HEADER_ERROR_RULES) as PdErrorCode[]).map((code) => [ErrorType[code], code]),
);

/** Converts a header error to a `PdError`; undefined if the response succeeded. */
export function headerToError(
  error: PdHeaderError | undefined,
  context: { readonly method: string; readonly address: string },
): PdError | undefined {
  if (error === undefined || error.type === ErrorType.OK) return undefined;
  // Treat an unrecognized type as UNKNOWN.
  const code = CODE_BY_TYPE.get(error.type) ?? "UNKNOWN";
  const detail = error.message === "" ? code : `${code}: ${error.message}`;
  return new PdError(code, `RPC error (${context.method} to ${context.address}): PD returned ${detail}`);
}

/** Parses the JSON body of an HTTP response. Throws on an error status or invalid JSON. */
export function parseHttpResponse(
  { status, body }: HttpResponse,
  context: { readonly method: string; readonly address: string },
): unknown {
  const text = new TextDecoder().decode(body).trim();
  const messagePrefix = `RPC error (${context.method} to ${context.address})`;
  let response: unknown;
  try {
    response = text === "" ? undefined : parseBigJson(text);
  } catch (cause) {
    if (status < 300) {
      // PD acknowledges some updates in plain text.
      if (!/^[[{]/.test(text)) return text;
      throw new TikvError("protocol", `${messagePrefix}: the response is not valid JSON`, { cause });
    }
    // The HTTP router's response to an unknown route, as opposed to a missing resource.
    const isUnknownRoute = status === 404 && text === "404 page not found";
    const detail = isUnknownRoute ? "PD does not support this request" : `PD returned ${status}: ${text}`;
    throw new PdHttpError(status, `${messagePrefix}: ${detail}`, isUnknownRoute ? "unsupported" : undefined);
  }
  if (status < 300) return response;
  const detail = typeof response === "string" ? response : text;
  throw new PdHttpError(
    status,
    `${messagePrefix}: PD returned ${status}${detail === "" ? "" : `: ${detail}`}`,
  );
}

/** Classifies the error of one attempt. */
export function actionOf(error: unknown): PdAction {
  const text = findMessageRule(error);
  if (text !== undefined) return text.action;
  if (error instanceof PdError) return error.action;
  if (error instanceof PdHttpError) return ACTION_BY_STATUS[error.status] ?? "fail";
  if (error instanceof RpcError) {
    if (error.origin === "peer") return ACTION_BY_CODE[error.code] ?? "fail";
    return error.kind === "connection" || error.kind === "timeout" ? "follow" : "fail";
  }
  // A member without a leader also yields a "connection" error.
  return isUnreachable(error) ? "follow" : "fail";
}

/** Whether an error suggests that PD, or a proxy in front of it, is overloaded. */
export function isOverload(error: unknown): boolean {
  if (error instanceof RpcError) return OVERLOAD_CODES.has(error.code);
  return TikvError.is(error) && error.kind === "timeout";
}

/** As in PD's Go client (`isOverloaded` in `client/pkg/utils/grpcutil/grpcutil.go` at a186e0cc). */
const OVERLOAD_CODES: ReadonlySet<number> = new Set<number>([
  GRPC.DEADLINE_EXCEEDED,
  GRPC.UNAVAILABLE,
  GRPC.RESOURCE_EXHAUSTED,
]);

/** Whether the member did not respond at all. */
export function isUnreachable(error: unknown): boolean {
  if (error instanceof RpcError && error.origin === "peer") return false;
  return TikvError.is(error) && (error.kind === "connection" || error.kind === "timeout");
}

/** Whether a write that failed with this error may still have been applied. */
export function mayHaveApplied(error: unknown): boolean {
  if (findMessageRule(error)?.mayBeApplied === true) return true;
  if (error instanceof PdHttpError) return error.status === 502 || error.status === 504;
  if (!(error instanceof RpcError)) return false;
  if (error.origin !== "peer") return error.isMaybeExecuted;
  return error.code in ACTION_BY_CODE && !NOT_EXECUTED_CODES.has(error.code);
}

/** PD returns these codes before it processes the request. */
const NOT_EXECUTED_CODES: ReadonlySet<number> = new Set<number>([
  GRPC.UNAVAILABLE,
  GRPC.RESOURCE_EXHAUSTED,
  GRPC.NOT_FOUND,
]);

/** Maps PD's FAILED_PRECONDITION for a wrong cluster ID to `cluster-mismatch`. */
export function withPdKind(error: unknown): unknown {
  if (!(error instanceof RpcError) || error.origin !== "peer" || error.code !== GRPC.FAILED_PRECONDITION) {
    return error;
  }
  if (hasPdMessage(error, "wrong-server")) return error;
  return new TikvError("cluster-mismatch", `${error.message}: the address belongs to another cluster`, {
    cause: error,
    context: error.context,
  });
}

export function isUnimplemented(error: unknown): boolean {
  return error instanceof RpcError && error.origin === "peer" && error.code === GRPC.UNIMPLEMENTED;
}

/**
 * Backs off before a PD retry. The delay is kept short, because callers with earlier deadlines may have
 * joined the same single-flight request.
 */
export function waitBeforeRetry(operation: Operation, cause: unknown): Promise<void> {
  const { random } = operation.environment;
  const maxMs = nextBackoffMs(PD_RETRY_BACKOFF, { attempts: 0, lastMs: 0, random });
  return operation.backoffs.wait("pdRPC", cause, { maxMs });
}

/** The first delay of client-go's `BoPDRPC`. client-go grows the delay to 3 s; here it is constant. */
const PD_RETRY_BACKOFF = { baseMs: 500, capMs: 500, jitter: "equal", exhausted: "connection" } as const;
