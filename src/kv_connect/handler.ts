// SPDX-License-Identifier: Apache-2.0
// The KV Connect request handler. It is stateless, so any number of servers can serve one database.

import { systemClock } from "../async/time/clock.ts";
import { concatBytes, joinBytes } from "../bytes/concat.ts";
import { crc64 } from "../bytes/crc64.ts";
import { describeType, type KeyInput, toBytes, utf8Decode, utf8Encode } from "../bytes/utf8.ts";
import type { Client } from "../client/client.ts";
import { getInternals } from "../client/internals.ts";
import { type ErrorKind, TikvError } from "../errors.ts";
import { watchStates } from "../kv/changes.ts";
import { DEFAULT_PREFIX } from "../kv/kv.ts";
import { checkWatch } from "../kv/limits.ts";
import { KvStore } from "../kv/store.ts";
import { checkMethods, checkNames, optionNames } from "../config/checks.ts";
import {
  readAtomicWrite,
  readSnapshotRead,
  readWatch,
  writeAtomicWriteOutput,
  writeSnapshotReadOutput,
  writeWatchOutput,
} from "./messages.ts";

/** Options of {@linkcode createKvHandler}. */
export interface KvHandlerOptions {
  /**
   * The access token, which clients take from `DENO_KV_ACCESS_TOKEN`. Pass several tokens during a rotation.
   */
  readonly accessToken: string | readonly string[];
  /** The key prefix of the database in TiKV, as in `openKv()`. @default {"kv/"} */
  readonly prefix?: KeyInput | undefined;
}

/**
 * Creates a KV Connect request handler for your own HTTP server or framework route. That server must support
 * cleartext HTTP/2 or be behind a TLS proxy. {@linkcode serveKv} is a complete server.
 */
export function createKvHandler(
  client: Client,
  options: KvHandlerOptions,
): (request: Request) => Promise<Response> {
  checkNames("the options of the handler", options, HANDLER_OPTION_NAMES);
  checkMethods("client", client, ["transaction", "snapshot"]);
  const { prefix = DEFAULT_PREFIX } = options;
  const context: HandlerContext = {
    store: new KvStore(client, prefix),
    tokens: parseTokens(options.accessToken),
    databaseId: deriveDatabaseId(client.clusterId, toBytes(prefix)),
  };
  return async (request) => {
    try {
      return await handle(context, request);
    } catch (error) {
      if (error instanceof HttpError) return error.response();
      if (error instanceof TypeError || error instanceof RangeError) return textResponse(400, error.message);
      getInternals(client).warn("A KV Connect request failed", error);
      if (!TikvError.is(error)) throw error;
      // Clients retry a 503, so an undetermined write must get a 400.
      return textResponse(NON_RETRYABLE_KINDS.has(error.kind) ? 400 : 503, error.message);
    }
  };
}

/** Rejects unauthorized requests by their headers, before any body is buffered. */
export function createAuthenticator(
  accessToken: KvHandlerOptions["accessToken"],
): (head: Pick<Request, "method" | "headers">) => Response | undefined {
  const tokens = parseTokens(accessToken);
  return (head) => {
    try {
      authorize(tokens, head);
      return undefined;
    } catch (error) {
      if (error instanceof HttpError) return error.response();
      throw error;
    }
  };
}

interface HandlerContext {
  readonly store: KvStore;
  readonly tokens: readonly Uint8Array[];
  readonly databaseId: string;
}

class HttpError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }

  response(): Response {
    return textResponse(this.status, this.message);
  }
}

async function handle(context: HandlerContext, request: Request): Promise<Response> {
  const { pathname } = new URL(request.url);
  const method = new RegExp(`${DATA_PATH}/(\\w+)$`).exec(pathname)?.[1];
  const token = authorize(context.tokens, request);
  if (method === undefined) return await handleMetadata(context, { request, pathname, token });
  const version = request.headers.get("x-denokv-version");
  if (version !== "2" && version !== "3") {
    throw new HttpError(400, `Unsupported protocol version "${version}": expected 2 or 3`);
  }
  const databaseId = request.headers.get("x-denokv-database-id");
  if (databaseId !== context.databaseId) {
    throw new HttpError(400, `Unknown database "${databaseId}": this server has "${context.databaseId}"`);
  }
  const body = await readBody(request);
  switch (method) {
    case "snapshot_read": {
      return protobufResponse(writeSnapshotReadOutput(await context.store.read(readSnapshotRead(body))));
    }
    case "atomic_write": {
      const { enqueueCount, ...write } = readAtomicWrite(body);
      if (enqueueCount > 0) {
        throw new HttpError(400, "Queues are not supported over KV Connect: the protocol cannot dequeue");
      }
      return protobufResponse(writeAtomicWriteOutput(await context.store.write(write)));
    }
    case "watch":
      return watch(context, readWatch(body), request.signal);
    default:
      throw new HttpError(404, `Unknown method "${method}"`);
  }
}

/** Verifies the bearer token and returns it. */
function authorize(
  tokens: readonly Uint8Array[],
  { method, headers }: Pick<Request, "method" | "headers">,
): string {
  if (method !== "POST") {
    throw new HttpError(404, "Not found: KV Connect uses POST only");
  }
  const clientToken = /^bearer (.+)$/i.exec(headers.get("authorization") ?? "")?.[1];
  if (clientToken === undefined) {
    throw new HttpError(401, 'Missing access token: expected "authorization: Bearer" and a token');
  }
  const bytes = utf8Encode(clientToken.toWellFormed());
  // Compare every token in constant time, to avoid a timing side channel.
  if (tokens.map((token) => constantTimeEqual(token, bytes)).includes(true)) return clientToken;
  throw new HttpError(401, "Invalid access token");
}

function constantTimeEqual(token: Uint8Array, clientToken: Uint8Array): boolean {
  let difference = token.length ^ clientToken.length;
  for (const [i, byte] of token.entries()) difference |= byte ^ (clientToken[i] ?? 0);
  return difference === 0;
}

/** Reads the body, up to the size limit. */
async function readBody(request: Request): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  // Leaving the loop early cancels the stream.
  for await (const chunk of request.body ?? []) {
    length += chunk.length;
    if (length > MAX_BODY_BYTES) {
      throw new HttpError(413, `Request body too large: expected at most ${MAX_BODY_BYTES} bytes`);
    }
    chunks.push(chunk);
  }
  return joinBytes(chunks);
}

/** Handles the metadata exchange, which returns the data endpoint and its expiry time. */
async function handleMetadata(
  { databaseId }: HandlerContext,
  { request, pathname, token }: {
    readonly request: Request;
    readonly pathname: string;
    readonly token: string;
  },
): Promise<Response> {
  const type = request.headers.get("content-type") ?? "";
  if (!type.startsWith("application/json")) throw new HttpError(404, `Not found: "${pathname}"`);
  const supported = supportedVersions(utf8Decode(await readBody(request)));
  const version = [3, 2].find((candidate) => supported.includes(candidate));
  if (version === undefined) {
    throw new HttpError(
      400,
      `No common protocol version: the client supports ${supported.join() || "none"}, expected 2 or 3`,
    );
  }
  const body = JSON.stringify({
    version,
    databaseId,
    // Relative to the client's URL, because a proxy may have changed the path.
    endpoints: [{
      url: `.${pathname.slice(pathname.lastIndexOf("/")).replace(/\/$/, "")}${DATA_PATH}`,
      consistency: "strong",
    }],
    token,
    expiresAt: new Date(systemClock.wallNow() + METADATA_TTL_MS).toISOString(),
  });
  return new Response(body, { headers: { "content-type": "application/json" } });
}

function supportedVersions(text: string): readonly unknown[] {
  try {
    const { supportedVersions } = JSON.parse(text);
    return Array.isArray(supportedVersions) ? supportedVersions : [];
  } catch {
    return [];
  }
}

/** Streams the states of the keys, with empty keepalive frames while idle. */
function watch({ store }: HandlerContext, keys: readonly Uint8Array[], signal: AbortSignal): Response {
  checkWatch(keys);
  const abortController = new AbortController();
  const states = watchStates(store, keys, AbortSignal.any([signal, abortController.signal]));
  const clock = systemClock;
  let next: ReturnType<typeof states.next> | undefined;
  const body = new ReadableStream<Uint8Array>({
    pull: async (controller) => {
      next ??= states.next();
      const keepalive = Promise.withResolvers<undefined>();
      const timer = clock.timer(KEEPALIVE_MS, () => keepalive.resolve(undefined));
      const state = await Promise.race([next, keepalive.promise]).finally(() => timer.cancel());
      if (state === undefined) return controller.enqueue(encodeFrame(new Uint8Array(0)));
      next = undefined;
      if (state.done === true) controller.close();
      else controller.enqueue(encodeFrame(writeWatchOutput(keys, state.value)));
    },
    cancel: () => abortController.abort(),
  }, { highWaterMark: 0 });
  // By default nginx buffers a response until it ends.
  return new Response(body, {
    headers: { "content-type": "application/octet-stream", "x-accel-buffering": "no" },
  });
}

function encodeFrame(message: Uint8Array): Uint8Array {
  const length = new DataView(new ArrayBuffer(4));
  length.setUint32(0, message.length, true);
  return concatBytes(new Uint8Array(length.buffer), message);
}

function protobufResponse(message: Uint8Array): Response {
  return new Response(message as Uint8Array<ArrayBuffer>, {
    headers: { "content-type": "application/x-protobuf" },
  });
}

function textResponse(status: number, text: string): Response {
  return new Response(text, { status, headers: { "content-type": "text/plain; charset=utf-8" } });
}

function parseTokens(accessToken: unknown): readonly Uint8Array[] {
  const tokens = Array.isArray(accessToken) ? accessToken : [accessToken];
  if (tokens.length === 0) throw new RangeError('At least one "accessToken" is required');
  return tokens.map((token) => {
    if (typeof token !== "string") {
      throw new TypeError(`"accessToken" must be a string: received ${describeType(token)}`);
    }
    if (isAccessToken(token)) return utf8Encode(token);
    throw new RangeError(`Invalid "accessToken": expected ${TOKEN_FORMAT}`);
  });
}

/** Derives a stable ID from the cluster and the prefix, so that all servers of a database agree. */
function deriveDatabaseId(clusterId: bigint, prefix: Uint8Array): string {
  const digits = [clusterId, crc64(prefix)].map((half) => half.toString(16).padStart(16, "0")).join("");
  // Version 8 UUIDs have an application-defined layout.
  const id = `${digits.slice(0, 12)}8${digits.slice(13, 16)}8${digits.slice(17)}`;
  return id.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, "$1-$2-$3-$4-$5");
}

/** The largest write is 800 KiB plus protobuf overhead. */
export const MAX_BODY_BYTES: number = 2 * 1024 * 1024;

/** Describes a valid token in error messages. */
export const TOKEN_FORMAT = "at least 12 characters of ASCII without spaces";

/** Whether a token is long enough, and safe to send in an HTTP header. */
export function isAccessToken(text: string): boolean {
  return /^[\x21-\x7e]{12,}$/.test(text);
}

const DATA_PATH = "/v2";
const METADATA_TTL_MS = 86_400_000;
const KEEPALIVE_MS = 5_000;
/** Errors for which a retry would fail again or is unsafe. */
const NON_RETRYABLE_KINDS: ReadonlySet<ErrorKind> = new Set<ErrorKind>([
  "undetermined",
  "misuse",
  "unsupported",
  "codec",
  "protocol",
  "too-large",
  "keyspace-not-found",
  "cluster-mismatch",
  "mixed-mode",
]);
const HANDLER_OPTION_NAMES: ReadonlySet<string> = optionNames<KvHandlerOptions>({
  accessToken: true,
  prefix: true,
});
