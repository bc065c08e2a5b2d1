// SPDX-License-Identifier: Apache-2.0
// The router of PD's HTTP API, with leader redirection, call counting and fault injection.

import { create, type Message } from "@bufbuild/protobuf";
import { type Any, AnySchema } from "@bufbuild/protobuf/wkt";
import { formatBigJson, parseBigJson } from "../../../bytes/big_json.ts";
import { EMPTY } from "../../../bytes/concat.ts";
import { parseHex } from "../../../bytes/hex.ts";
import { GRPC } from "../../../rpc/grpc_status.ts";
import { HTTP_STATUS, type ServerCall, type Service } from "../../../rpc/server.ts";
import { CONNECTION_LOST, deliver, type ResponseSink } from "../../service/deliver.ts";
import type { Cluster } from "../../state/cluster.ts";
import type { PdHandlerContext } from "../call.ts";

export interface ApiRequest {
  /** The path parameters. */
  readonly vars: Readonly<Record<string, string>>;
  /** Whether the query has the parameter, even without a value. */
  has(name: string): boolean;
  /** A query parameter; empty if absent. */
  text(name: string): string;
  /** A key from the path or query: percent-encoded bytes, or hex with `format=hex`. */
  key(name: string): Uint8Array;
  json(): unknown;
}

/** Returns the JSON response body, or throws a {@linkcode PdApiError}. */
export type ApiHandler = (request: ApiRequest, cluster: Cluster) => unknown;

/** Handlers by method and path, such as `"GET /pd/api/v1/store/{id}"`. */
export type ApiRoutes = Readonly<Record<string, ApiHandler>>;

/** Thrown by a handler to respond with an error status. */
export class PdApiError extends Error {
  readonly status: number;
  readonly value: unknown;

  constructor(status: number, value: unknown) {
    super(String(value));
    this.status = status;
    this.value = value;
  }
}

export class PlainText {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** Serves plain HTTP requests, and passes gRPC calls to `next`. */
export function withHttpApi(scope: PdHandlerContext, handlers: ApiRoutes, next: Service): Service {
  const routes = Object.keys(handlers).map(parseRoute);
  return (call) => {
    if (call.path.startsWith("/") || call.path === "") return next(call);
    let body: Uint8Array = EMPTY;
    return {
      onMessage: (message) => {
        body = message;
      },
      onEnd: () => {
        const match = matchRoute(routes, call.path);
        const handler = match === undefined ? undefined : handlers[match.name];
        if (match === undefined || handler === undefined) return respond(call, 404, "404 page not found\n");
        serve(scope, call, {
          name: match.name,
          run: () => handler(toApiRequest(match, body), scope.cluster),
        });
      },
    };
  };
}

function serve(
  scope: PdHandlerContext,
  call: ServerCall,
  { name, run }: { readonly name: string; readonly run: () => unknown },
): void {
  const { cluster, member } = scope;
  cluster.counts.add(name, member.name);
  const sendResponse = (message: Message): void => {
    const { typeUrl, value } = message as Any;
    respond(call, Number(typeUrl), value);
  };
  const end: ResponseSink["end"] = (status) =>
    status === CONNECTION_LOST
      ? call.end(CONNECTION_LOST)
      : respond(call, status.code === GRPC.UNAVAILABLE ? 503 : 500, status.message);
  deliver(cluster, {
    target: () => ({ method: name, storeId: undefined, member: member.name, regionId: undefined, keys: [] }),
    output: AnySchema,
    sink: {
      respond: sendResponse,
      respondWithWrongId: sendResponse,
      corrupt: () => respond(call, 200, "{"),
      end,
      fail: end,
      disconnect: () => {
        scope.disconnect();
        call.end(CONNECTION_LOST);
      },
    },
    execute: async () => {
      if (!LOCAL_ROUTES.has(name) && !await waitForLeader(cluster)) return wrapResponse(503, NO_LEADER);
      try {
        const value = await run();
        return wrapResponse(200, value instanceof PlainText ? value.text : `${formatBigJson(value)}\n`);
      } catch (error) {
        if (error instanceof PdApiError) return wrapResponse(error.status, `${formatBigJson(error.value)}\n`);
        const isBadRequest = error instanceof RangeError || error instanceof TypeError;
        return wrapResponse(
          isBadRequest ? 400 : 500,
          `${JSON.stringify(error instanceof Error ? error.message : error)}\n`,
        );
      }
    },
  });
}

/**
 * Waits for an election in progress, as a PD follower does before redirecting. Returns whether there is a
 * leader.
 */
async function waitForLeader(cluster: Cluster): Promise<boolean> {
  for (let waitedMs = 0; cluster.leader === undefined && waitedMs < ELECTION_WAIT_MS; waitedMs += POLL_MS) {
    await new Promise<void>((resolve) => cluster.schedule(POLL_MS, resolve));
  }
  return cluster.leader !== undefined;
}

const ELECTION_WAIT_MS = 3_000;
const POLL_MS = 100;
const NO_LEADER = "[PD:apiutil:ErrRedirectNoLeader]redirect finds no leader\n";

/** The routes that each member serves locally (`localOnlyPaths` in PD's `middleware.go`). */
const LOCAL_ROUTES: ReadonlySet<string> = new Set([
  "GET /pd/api/v1/status",
  "GET /pd/api/v1/health",
  "GET /pd/api/v1/ping",
  "GET /pd/api/v1/version",
]);

/** Wraps an HTTP response in a protobuf `Any` for `deliver()`, with the status as the type URL. */
function wrapResponse(status: number, text: string): Message {
  return create(AnySchema, { typeUrl: String(status), value: new TextEncoder().encode(text) });
}

function respond(call: ServerCall, status: number, body: string | Uint8Array): void {
  call.send(typeof body === "string" ? new TextEncoder().encode(body) : body);
  call.end({ code: GRPC.OK, message: "", trailers: { [HTTP_STATUS]: String(status) } });
}

interface Route {
  readonly name: string;
  readonly method: string;
  readonly segments: readonly string[];
}

interface RouteMatch {
  readonly name: string;
  readonly vars: Readonly<Record<string, string>>;
  /** The path parameters before percent-decoding. */
  readonly rawVars: Readonly<Record<string, string>>;
  readonly query: ReadonlyMap<string, string>;
}

function parseRoute(name: string): Route {
  const [method = "", path = ""] = name.split(" ");
  return { name, method, segments: path.split("/") };
}

function matchRoute(routes: readonly Route[], path: string): RouteMatch | undefined {
  const [method, target = ""] = path.split(" ");
  const [pathname = "", search = ""] = target.split("?");
  const segments = pathname.split("/");
  const query = new Map(
    search.split("&").filter((pair) => pair !== "").map((pair) => {
      const [name = "", value = ""] = pair.split("=");
      return [decodeText(name), value];
    }),
  );
  for (const route of routes) {
    if (route.method !== method || route.segments.length !== segments.length) continue;
    const rawVars: Record<string, string> = {};
    const isMatch = route.segments.every((pattern, i) => {
      const segment = segments[i] ?? "";
      if (!pattern.startsWith("{")) return pattern === segment;
      rawVars[pattern.slice(1, -1)] = segment;
      return segment !== "";
    });
    if (!isMatch) continue;
    const vars = Object.fromEntries(Object.entries(rawVars).map(([name, raw]) => [name, decodeText(raw)]));
    // PD routes on the decoded path, except for the routes in `ESCAPED_PATH_ROUTES`.
    if (!ESCAPED_PATH_ROUTES.test(route.name) && Object.values(vars).some((value) => value.includes("/"))) {
      continue;
    }
    return { name: route.name, vars, rawVars, query };
  }
  return undefined;
}

const ESCAPED_PATH_ROUTES = /region-label\/rule|region\/key/;

function toApiRequest({ vars, rawVars, query }: RouteMatch, body: Uint8Array): ApiRequest {
  const text = (name: string): string => decodeText(query.get(name) ?? "");
  return {
    vars,
    has: (name) => query.has(name),
    text,
    key: (name) => {
      const raw = rawVars[name] ?? query.get(name) ?? "";
      return text("format") === "hex" ? parseHex(decodeText(raw)) : percentDecode(raw);
    },
    json: () => {
      try {
        return parseBigJson(new TextDecoder().decode(body));
      } catch (error) {
        throw new PdApiError(400, String(error));
      }
    },
  };
}

function decodeText(raw: string): string {
  return new TextDecoder().decode(percentDecode(raw));
}

/** Keys may be binary, so `decodeURIComponent()` cannot be used. */
function percentDecode(raw: string): Uint8Array {
  const bytes: number[] = [];
  for (let i = 0; i < raw.length; i++) {
    if (raw[i] === "%") {
      bytes.push(Number.parseInt(raw.slice(i + 1, i + 3), 16));
      i += 2;
    } else bytes.push(raw[i] === "+" ? 0x20 : raw.charCodeAt(i));
  }
  return Uint8Array.from(bytes);
}
