// SPDX-License-Identifier: Apache-2.0
// What PD's refusals mean. Two tables (error types, gRPC codes) and one list of texts, for the
// few answers to which PD gives no code. Nothing else in the library interprets them.

import { ErrorType } from "../../gen/pdpb_pb.ts";
import type { ErrorKind } from "../errors.ts";
import { TikvError } from "../errors.ts";
import { parseBigJson } from "../bytes/big_json.ts";
import { GRPC, RpcError } from "../rpc/grpc_status.ts";
import type { HttpReply } from "../rpc/transport.ts";

/**
 * What to do about a failed attempt: give up, wait and ask the same member, or find out who leads
 * PD and ask that one.
 */
export type PdAction = "fail" | "wait" | "follow";

/** The part of PD's answers that says whether they are one. */
export interface PdRefusal {
  /** A number of `pdpb.ErrorType`, perhaps one that is not known yet. */
  readonly type: number;
  readonly message: string;
}

/** The names of PD's error types. */
export type PdErrorCode = keyof typeof ErrorType;

/** PD answered, and the answer is a refusal. */
export class PdError extends TikvError {
  /** PD's name of the refusal, such as `"REGION_NOT_FOUND"`. */
  readonly code: PdErrorCode;
  readonly #action: PdAction;

  constructor(code: PdErrorCode, message: string) {
    const row = ROWS[code];
    super(row.kind, message);
    this.name = "PdError";
    this.code = code;
    this.#action = row.action;
  }

  /** What to do about it. */
  get action(): PdAction {
    return this.#action;
  }
}

/** PD rejected an HTTP request with an error status. */
export class PdHttpError extends TikvError {
  /** Such as 404. */
  readonly status: number;

  constructor(status: number, message: string, kind: ErrorKind = KIND_OF_STATUS[status] ?? "server") {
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

const KIND_OF_STATUS: Readonly<Record<number, ErrorKind>> = {
  400: "misuse",
  405: "unsupported",
  429: "server-busy",
  503: "region-unavailable",
};

/** What else a status says than that asking again cannot help. */
const ACTION_OF_STATUS: Readonly<Record<number, PdAction>> = {
  // PD's rate limiter.
  429: "wait",
  // A member that passed the request on to a leader that is gone.
  502: "follow",
  503: "follow",
  504: "follow",
};

interface PdRow {
  readonly kind: ErrorKind;
  readonly action: PdAction;
}

/** PD's error types, `pdpb.ErrorType`. */
const ROWS: Readonly<Record<PdErrorCode, PdRow>> = {
  OK: { kind: "server", action: "fail" },
  UNKNOWN: { kind: "server", action: "fail" },
  // The cluster has no first store yet: a race at its start, which ends by itself. Some calls get it from
  // every member that does not lead (`ScatterRegion` in `server/grpc_service.go`).
  NOT_BOOTSTRAPPED: { kind: "region-unavailable", action: "follow" },
  STORE_TOMBSTONE: { kind: "server", action: "fail" },
  ALREADY_BOOTSTRAPPED: { kind: "server", action: "fail" },
  INCOMPATIBLE_VERSION: { kind: "unsupported", action: "fail" },
  // Only members that follow say so; the leader answers without a region.
  REGION_NOT_FOUND: { kind: "region-unavailable", action: "fail" },
  GLOBAL_CONFIG_NOT_FOUND: { kind: "server", action: "fail" },
  DUPLICATED_ENTRY: { kind: "server", action: "fail" },
  ENTRY_NOT_FOUND: { kind: "server", action: "fail" },
  INVALID_VALUE: { kind: "misuse", action: "fail" },
  DATA_COMPACTED: { kind: "server", action: "fail" },
  // A region of the range is being split or moved and its new borders have not been reported.
  REGIONS_NOT_CONTAIN_ALL_KEY_RANGE: { kind: "region-unavailable", action: "wait" },
};

/** What the status of a call says; for statuses of PD itself, not for those the transport made up. */
const ACTION_OF_CODE: Readonly<Record<number, PdAction>> = {
  [GRPC.CANCELLED]: "follow",
  [GRPC.DEADLINE_EXCEEDED]: "follow",
  // A service of its own, for timestamps or schedules, has no primary at the moment. PD has no other use
  // for this code (`pkg/errs/errno.go`).
  [GRPC.NOT_FOUND]: "wait",
  // PD's rate limiter.
  [GRPC.RESOURCE_EXHAUSTED]: "wait",
  [GRPC.ABORTED]: "follow",
  [GRPC.INTERNAL]: "follow",
  // "not leader", "server not started" (`pkg/errs/errno.go` of PD at a186e0cc).
  [GRPC.UNAVAILABLE]: "follow",
};

/** What PD says by a text only. */
export type PdText =
  | "leader-changed"
  | "wrong-server"
  | "rolled-back"
  | "storage-compacted"
  | "storage-refused"
  | "storage-away"
  | "service-away"
  | "store-not-found"
  | "keyspace-not-found"
  | "resource-group-not-found";

interface TextRow {
  /** Each is a way to say it; all words of one have to be there. */
  readonly words: readonly (readonly string[])[];
  readonly action: PdAction;
  /** PD may have done what was asked. */
  readonly isDoubtful?: boolean | undefined;
}

/**
 * Texts that PD sends without a code that tells them from other errors, in the order in which they are
 * looked for (`client/errs/errno.go` of PD at a186e0cc keeps a list of the first ones).
 */
const TEXTS: Readonly<Record<PdText, TextRow>> = {
  // First, because the name of the group is in the text. The last is what PD said before 2025. A keyspace
  // without groups is one that the resource manager does not know.
  "resource-group-not-found": {
    words: [
      ["[PD:resourcemanager:ErrGroupNotExists]"],
      ["[PD:resourcemanager:ErrKeyspaceNotExists]"],
      ["resource group not found"],
    ],
    action: "fail",
  },
  "leader-changed": {
    // PD-035, PD-036.
    words: [
      ["no leader"],
      ["not leader"],
      ["is not served"],
      ["not primary"],
      ["retry timeout"],
      // A member that is being stopped; newer ones say so with a code.
      ["not started"],
    ],
    action: "follow",
  },
  // A load balancer or DNS is behind: another server has the address by now.
  "wrong-server": { words: [["mismatch callee id"]], action: "follow" },
  // The member has lost the lead meanwhile, or others have changed the same.
  "rolled-back": { words: [["ErrEtcdTxnConflict"]], action: "follow" },
  // What etcd, in which PD keeps what it knows, would refuse again.
  "storage-compacted": { words: [["required revision has been compacted"]], action: "fail" },
  "storage-refused": {
    words: [["etcdserver: mvcc:"], ["requested lease not found"], ["request is too large"]],
    action: "fail",
  },
  // It elects a leader or is slow.
  "storage-away": {
    words: [["[PD:etcd:"], ["etcdserver:"], ["context deadline exceeded"], ["context canceled"]],
    action: "follow",
    isDoubtful: true,
  },
  // Timestamps or schedules come from a service of their own, which has no primary at the moment.
  "service-away": {
    words: [["[PD:tso:"], ["not found tso address"], ["not found scheduling address"]],
    action: "wait",
  },
  // Trap 48.
  "store-not-found": { words: [["invalid store ID", "not found"]], action: "fail" },
  // Before 2024 PD sent this with the type UNKNOWN.
  "keyspace-not-found": { words: [["keyspace does not exist"]], action: "fail" },
};

/** Tells whether an error of PD is one of those that only their text gives away. */
export function isPdText(error: unknown, about: PdText): boolean {
  const text = vagueText(error);
  return text !== "" && TEXTS[about].words.some((words) => words.every((word) => text.includes(word)));
}

/** Tells whether PD gave an error no code that says more than that something went wrong. */
export function isUncoded(error: unknown): boolean {
  return vagueText(error) !== "" && !(error instanceof RpcError && error.code !== GRPC.UNKNOWN);
}

/** The row of an error that only its text tells from others; undefined for those that are not known. */
function textRowOf(error: unknown): TextRow | undefined {
  const name = (Object.keys(TEXTS) as PdText[]).find((about) => isPdText(error, about));
  return name === undefined ? undefined : TEXTS[name];
}

/** The text of an error whose code leaves open what it is about; empty when the code says it. */
function vagueText(error: unknown): string {
  if (error instanceof PdError) return error.code === "UNKNOWN" ? error.message : "";
  if (error instanceof PdHttpError) return error.status === 500 ? error.message : "";
  if (!(error instanceof RpcError) || error.origin !== "peer") return "";
  return VAGUE_CODES.has(error.code) ? error.message : "";
}

const VAGUE_CODES: ReadonlySet<number> = new Set<number>([
  GRPC.UNKNOWN,
  // Also for a call that was to be passed on to a member that does not lead any more
  // (`validatePDForwardedHost` in `server/forward.go`).
  GRPC.INVALID_ARGUMENT,
  // Of the cluster or of the server.
  GRPC.FAILED_PRECONDITION,
]);

const CODE_OF_TYPE: ReadonlyMap<number, PdErrorCode> = new Map(
  (Object.keys(ROWS) as PdErrorCode[]).map((code) => [ErrorType[code], code]),
);

/** The error for an answer that carries a refusal; undefined when it carries none. */
export function errorOfRefusal(
  refusal: PdRefusal | undefined,
  about: { readonly method: string; readonly address: string },
): PdError | undefined {
  if (refusal === undefined || refusal.type === ErrorType.OK) return undefined;
  // A type that is not known yet is as good as PD's own "UNKNOWN".
  const code = CODE_OF_TYPE.get(refusal.type) ?? "UNKNOWN";
  const said = refusal.message === "" ? code : `${code}: ${refusal.message}`;
  return new PdError(code, `RPC error (${about.method} to ${about.address}): PD returned ${said}`);
}

/** The JSON of an answer over plain HTTP; the error for one that is a refusal, or no JSON. */
export function answerOfHttp(
  { status, body }: HttpReply,
  about: { readonly method: string; readonly address: string },
): unknown {
  const text = new TextDecoder().decode(body).trim();
  const what = `RPC error (${about.method} to ${about.address})`;
  let answer: unknown;
  try {
    answer = text === "" ? undefined : parseBigJson(text);
  } catch (cause) {
    if (status < 300) {
      // PD says of some changes in plain words that they were made.
      if (!/^[[{]/.test(text)) return text;
      throw new TikvError("protocol", `${what}: the response is not valid JSON`, { cause });
    }
    // So says what looks for pages, and no page.
    const isUnknown = status === 404 && text === "404 page not found";
    const seen = isUnknown ? "PD does not support this request" : `PD returned ${status}: ${text}`;
    throw new PdHttpError(status, `${what}: ${seen}`, isUnknown ? "unsupported" : undefined);
  }
  if (status < 300) return answer;
  const said = typeof answer === "string" ? answer : text;
  throw new PdHttpError(status, `${what}: PD returned ${status}${said === "" ? "" : `: ${said}`}`);
}

/** What to do about an error of one attempt. */
export function actionOf(error: unknown): PdAction {
  const text = textRowOf(error);
  if (text !== undefined) return text.action;
  if (error instanceof PdError) return error.action;
  if (error instanceof PdHttpError) return ACTION_OF_STATUS[error.status] ?? "fail";
  if (error instanceof RpcError) {
    if (error.origin === "peer") return ACTION_OF_CODE[error.code] ?? "fail";
    return error.kind === "connection" || error.kind === "timeout" ? "follow" : "fail";
  }
  // "connection" is also what a member that knows no leader yet is.
  return isUnreachable(error) ? "follow" : "fail";
}

/** Tells whether an error may come of too much work for PD, also of what stands before it. */
export function isOverload(error: unknown): boolean {
  if (error instanceof RpcError) return OVERLOADED.has(error.code);
  return TikvError.is(error) && error.kind === "timeout";
}

/** As PD's own client counts them (`isOverloaded` in `client/pkg/utils/grpcutil/grpcutil.go` at a186e0cc). */
const OVERLOADED: ReadonlySet<number> = new Set<number>([
  GRPC.DEADLINE_EXCEEDED,
  GRPC.UNAVAILABLE,
  GRPC.RESOURCE_EXHAUSTED,
]);

/** Tells whether nothing was heard of the member that was called. */
export function isUnreachable(error: unknown): boolean {
  if (error instanceof RpcError && error.origin === "peer") return false;
  return TikvError.is(error) && (error.kind === "connection" || error.kind === "timeout");
}

/** Tells whether a write whose attempt failed like this may have been done all the same. */
export function mayHaveHappened(error: unknown): boolean {
  if (textRowOf(error)?.isDoubtful === true) return true;
  if (error instanceof PdHttpError) return error.status === 502 || error.status === 504;
  if (!(error instanceof RpcError)) return false;
  if (error.origin !== "peer") return error.isMaybeExecuted;
  return error.code in ACTION_OF_CODE && !REFUSED_UNREAD.has(error.code);
}

/** PD answers with these before it looks at the request. */
const REFUSED_UNREAD: ReadonlySet<number> = new Set<number>([
  GRPC.UNAVAILABLE,
  GRPC.RESOURCE_EXHAUSTED,
  GRPC.NOT_FOUND,
]);

/** Gives a mismatch of clusters, which PD reports as a failed precondition, its own kind. */
export function withPdKind(error: unknown): unknown {
  if (!(error instanceof RpcError) || error.origin !== "peer" || error.code !== GRPC.FAILED_PRECONDITION) {
    return error;
  }
  if (isPdText(error, "wrong-server")) return error;
  return new TikvError("cluster-mismatch", `${error.message}: the address belongs to another cluster`, {
    cause: error,
    context: error.context,
  });
}

/** Tells whether PD is too old for a call. */
export function isUnimplemented(error: unknown): boolean {
  return error instanceof RpcError && error.origin === "peer" && error.code === GRPC.UNIMPLEMENTED;
}
