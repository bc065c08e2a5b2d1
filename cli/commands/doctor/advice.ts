// SPDX-License-Identifier: Apache-2.0
// Maps the errors of `tikv doctor` to remediation hints. The error kind alone is not enough: for example,
// both an API version mismatch and a PD request sent to a store fail with "unsupported".

import { TikvError } from "../../../mod.ts";
import { isUnimplemented } from "../../../src/pd/errors.ts";
import { isRegionError } from "../../../src/region/failure/region_error.ts";
import { codeOf } from "../../../src/rpc/http2/connection_lost.ts";

/** The failed step and the connection settings. */
export interface CheckContext {
  /** Connecting to PD, querying cluster metadata, or reading a key. */
  readonly step: "pd" | "cluster" | "read";
  /** Whether the dialled port uses TLS; undefined if unknown. */
  readonly usesTls?: boolean | undefined;
  readonly hasTls: boolean;
  readonly hasCertificate: boolean;
  readonly hasAddressMap: boolean;
  /** An earlier check failed, which may be the cause. */
  readonly hasEarlierFailures: boolean;
}

interface ErrorContext extends CheckContext {
  readonly kind: TikvError["kind"] | undefined;
  /** The error code of the runtime or OpenSSL. */
  readonly code: string;
  /** The server returned gRPC UNIMPLEMENTED. */
  readonly isUnknownService: boolean;
  readonly isFlashback: boolean;
  /** The backoff reasons of the failed call. */
  readonly backoffReasons: readonly string[];
}

export function findHint(error: unknown, context: CheckContext): string | undefined {
  const errorContext: ErrorContext = {
    ...context,
    kind: TikvError.is(error) ? error.kind : undefined,
    code: codeOf(error) ?? "",
    isUnknownService: hasCause(error, isUnimplemented),
    isFlashback: hasCause(error, (cause) => isRegionError(cause, "FlashbackInProgress")),
    backoffReasons: TikvError.is(error) ? (error.context.waits ?? []).map(({ reason }) => reason) : [],
  };
  return HINT_RULES.find(({ matches }) => matches(errorContext))?.hint;
}

function hasCause(error: unknown, matches: (error: unknown) => boolean): boolean {
  for (let cause = error; cause instanceof Error; cause = cause.cause) if (matches(cause)) return true;
  return false;
}

const PD_PORT_HINT = "--pd takes the client address of PD, port 2379 by default";

/** The first match wins. */
const HINT_RULES: readonly {
  readonly matches: (errorContext: ErrorContext) => boolean;
  readonly hint: string;
}[] = [
  {
    matches: ({ step, isUnknownService }) => step === "pd" && isUnknownService,
    hint: `this is not PD, but perhaps a store (port 20160): ${PD_PORT_HINT}`,
  },
  {
    matches: ({ step, isUnknownService }) => step === "read" && isUnknownService,
    hint: "the dialled address is not a store: look at --address-map, and at the addresses in the rows above",
  },
  {
    matches: ({ hasTls, usesTls }) => !hasTls && usesTls === true,
    hint: "the servers use TLS: pass --tls-ca, and --tls-cert and --tls-key if clients need a certificate",
  },
  {
    matches: ({ hasTls, usesTls }) => hasTls && usesTls === false,
    hint: "there is no TLS on this port: omit --tls-ca, --tls-cert, --tls-key and --server-name",
  },
  {
    matches: ({ code }) => code === "ERR_TLS_CERT_ALTNAME_INVALID" || code === "HOSTNAME_MISMATCH",
    hint: "compare the name in the certificate with the address that is dialled; --server-name overrides it",
  },
  {
    matches: ({ kind, code, hasCertificate }) =>
      kind === "tls" && code.includes("_ALERT_") && !hasCertificate,
    hint: "the servers require a client certificate: pass --tls-cert and --tls-key",
  },
  {
    matches: ({ kind, code, usesTls, hasCertificate }) =>
      hasCertificate &&
      (kind === "tls" ? code.includes("_ALERT_") : kind === "connection" && usesTls === true),
    hint:
      "the servers may have rejected the certificate of --tls-cert: it has to be valid today, and issued by the " +
      "authority in security.ca-path of the servers",
  },
  {
    matches: ({ kind }) => kind === "tls",
    hint:
      "--tls-ca has to be the authority that issued the server's certificate, and that certificate has to be " +
      "valid today",
  },
  {
    matches: ({ step, kind }) => step === "pd" && kind === "protocol",
    hint: `another program listens there: ${PD_PORT_HINT}`,
  },
  {
    matches: ({ step, kind }) => step === "pd" && (kind === "connection" || kind === "timeout"),
    hint: `the port accepts connections but does not respond as PD: ${PD_PORT_HINT}`,
  },
  {
    matches: ({ kind }) => kind === "mixed-mode",
    hint: "regions were split at raw keys, which transactions cannot read: omit --txn, or use API version 2",
  },
  {
    matches: ({ kind }) => kind === "cluster-mismatch",
    hint: "the addresses of --pd belong to different clusters",
  },
  {
    matches: ({ kind }) => kind === "keyspace-not-found",
    hint: "create the keyspace in PD, or give the name of another with --keyspace",
  },
  {
    matches: ({ kind }) => kind === "unsupported",
    hint: "does --api-version fit storage.api-version of the stores (v1, v1ttl, v2)?",
  },
  {
    matches: ({ isFlashback }) => isFlashback,
    hint:
      "a flashback has closed this region: wait for it, resume it with its cursor, or call ranges.cancelFlashback()",
  },
  {
    matches: ({ kind, hasEarlierFailures }) => hasEarlierFailures && UNAVAILABLE_KINDS.has(kind),
    hint: "probably caused by the failures above",
  },
  {
    matches: ({ backoffReasons, hasAddressMap }) => hasAddressMap && backoffReasons.includes("regionMiss"),
    hint: "store IDs do not match: does --address-map lead each address to its own store?",
  },
  {
    matches: ({ backoffReasons }) => backoffReasons.includes("regionScheduling"),
    hint: "a region has no leader: is a majority of its replicas running? tikv regions lists them",
  },
  {
    matches: ({ kind }) => UNAVAILABLE_KINDS.has(kind),
    hint: "the request timed out: raise --timeout-ms, and look at the logs of the stores",
  },
];

const UNAVAILABLE_KINDS: ReadonlySet<string | undefined> = new Set([
  "connection",
  "timeout",
  "region-unavailable",
]);
