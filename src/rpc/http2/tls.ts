// SPDX-License-Identifier: Apache-2.0

import type { X509Certificate } from "node:crypto";
import type { ConnectionOptions } from "node:tls";
import type { DialTarget } from "../../config/client_options.ts";
import { checkNames } from "../../config/checks.ts";
import { builtin } from "./builtin.ts";
import { codeOf, ConnectionLost } from "./connection_lost.ts";
import { readPem } from "./pem.ts";

/** TLS certificates and keys in PEM format, as strings or bytes. */
export interface TransportTlsMaterial {
  /** Trusted CA certificates. Defaults to the runtime's. */
  readonly ca?: string | Uint8Array | undefined;
  /** The client's certificate chain; needs `key`. */
  readonly cert?: string | Uint8Array | undefined;
  /** The client's private key; needs `cert`. */
  readonly key?: string | Uint8Array | undefined;
  /** The name to verify in every server's certificate, instead of the dialed host. */
  readonly serverName?: string | undefined;
  /** Disables certificate verification. For debugging only. */
  readonly dangerouslyDisableVerification?: boolean | undefined;
}

/** {@linkcode TransportTlsMaterial} as canonical PEM strings. */
export interface PemMaterial extends TransportTlsMaterial {
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
}

export type TlsSource = () => PemMaterial | Promise<PemMaterial>;

export interface TransportTlsOptions extends TransportTlsMaterial {
  /**
   * Called for each new connection. The fields it returns override those above, so renewed certificates,
   * including the CA, take effect without a restart.
   */
  readonly reload?: (() => TransportTlsMaterial | Promise<TransportTlsMaterial>) | undefined;
}

/**
 * Validates and canonicalizes TLS material. Throws a `TypeError` that names the invalid option.
 * @param from the prefix of option names in messages
 */
export function readTlsMaterial(credentials: TransportTlsMaterial, from: string = "tls"): PemMaterial {
  const { ca, cert, key, ...otherFields } = credentials;
  if ((cert === undefined) !== (key === undefined)) {
    throw new TypeError(`Cannot use one of "${from}.cert" and "${from}.key": expected both or none`);
  }
  const withCa = ca === undefined
    ? otherFields
    : { ...otherFields, ca: readPem(`${from}.ca`, ca, "certificates") };
  if (cert === undefined || key === undefined) return withCa;
  const pair = {
    cert: readPem(`${from}.cert`, cert, "certificates"),
    key: readPem(`${from}.key`, key, "private key"),
  };
  assertKeyMatches(pair, from);
  return { ...withCa, ...pair };
}

function assertKeyMatches(
  { cert, key }: { readonly cert: string; readonly key: string },
  from: string,
): void {
  const [leafMatches, ...chainMatches] = parseCertificates(cert).map((certificate) =>
    matchesKey(certificate, key)
  );
  if (leafMatches !== false) return;
  const reason = chainMatches.includes(true)
    ? `it is the key of certificate ${
      chainMatches.indexOf(true) + 2
    } in "${from}.cert", expected that one to be the first`
    : `it is not the key of the certificate in "${from}.cert"`;
  throw new TypeError(`Cannot use "${from}.key": ${reason}`);
}

/**
 * Returns whether the key matches the certificate. Returns undefined if `node:crypto` cannot parse either,
 * since the TLS stack may still accept them.
 */
function matchesKey(certificate: X509Certificate | undefined, key: string): boolean | undefined {
  try {
    return certificate?.checkPrivateKey(builtin("node:crypto").createPrivateKey(key));
  } catch {
    return undefined;
  }
}

function parseCertificates(pem: string): (X509Certificate | undefined)[] {
  return pem.split(/(?<=-----END CERTIFICATE-----\n)/).map((block) => {
    try {
      return new (builtin("node:crypto").X509Certificate)(block);
    } catch {
      return undefined;
    }
  });
}

/** Validates fixed material immediately, and reloaded material on each connection. */
export function createTlsSource({ reload, ...staticMaterial }: TransportTlsOptions): TlsSource {
  if (reload !== undefined) return () => reloadCredentials(staticMaterial, reload);
  const credentials = readTlsMaterial(staticMaterial);
  return () => credentials;
}

async function reloadCredentials(
  staticMaterial: TransportTlsMaterial,
  reload: () => TransportTlsMaterial | Promise<TransportTlsMaterial>,
): Promise<PemMaterial> {
  try {
    const loaded = await reload();
    checkNames('what "tls.reload" returned', loaded, MATERIAL_NAMES);
    return readTlsMaterial({ ...staticMaterial, ...loaded }, "tls.reload()");
  } catch (error) {
    const detail = error instanceof Error ? `: ${error.message}` : "";
    const message = `the TLS material could not be reloaded${detail}`;
    throw new ConnectionLost(message, { cause: error, isTlsFailure: true });
  }
}

const MATERIAL_NAMES: ReadonlySet<string> = new Set(
  [
    "ca",
    "cert",
    "key",
    "serverName",
    "dangerouslyDisableVerification",
  ] satisfies (keyof TransportTlsMaterial)[],
);

export function tlsConnectOptions(target: DialTarget, credentials: PemMaterial): ConnectionOptions {
  const name = credentials.serverName ?? target.serverName;
  const options: ConnectionOptions = {
    host: target.host,
    port: target.port,
    ALPNProtocols: ["h2"],
    rejectUnauthorized: credentials.dangerouslyDisableVerification !== true,
  };
  if (credentials.ca !== undefined) options.ca = credentials.ca;
  if (credentials.cert !== undefined) options.cert = credentials.cert;
  if (credentials.key !== undefined) options.key = credentials.key;
  // RFC 6066 3: an IP address is not a server name.
  if (name !== undefined) options.servername = name;
  else if (builtin("node:net").isIP(target.host) === 0) options.servername = target.host;
  return options;
}

/** Creates an error that explains which side rejected the handshake and what to check. */
export function describeTlsFailure(
  error: unknown,
  target: DialTarget,
  { credentials, wallMs }: { readonly credentials: PemMaterial; readonly wallMs: number },
): ConnectionLost {
  const code = codeOf(error);
  const text = error instanceof Error ? error.message : String(error);
  const name = credentials.serverName ?? target.serverName ?? target.host;
  const explain = code === undefined
    ? undefined
    : EXPLAINERS_BY_CODE[code] ?? ALERTS[ALERT.exec(code)?.[1] ?? ""];
  // Prefer a known explanation; OpenSSL's message remains in the cause.
  const reason = explain === undefined ? text.trim() : explain(name, error, credentials);
  const detail = code === undefined || reason.includes(code) ? reason : `${reason} (${code})`;
  const message = `the TLS handshake failed: ${detail}${describeValidity(credentials, wallMs)}`;
  return new ConnectionLost(message, { cause: error, isTlsFailure: true });
}

/**
 * Whether the error is a TLS alert that rejects the handshake, so that the server has read no request. In TLS
 * 1.3 the alert arrives after the client considers the handshake complete. After any other error, the server
 * may have read the request.
 */
export function isPostHandshakeRejection(error: unknown): boolean {
  return Object.hasOwn(ALERTS, ALERT.exec(codeOf(error) ?? "")?.[1] ?? "");
}

/** Describes configured certificates that are expired or not yet valid, which handshake errors often omit. */
export function describeValidity(credentials: PemMaterial, wallMs: number): string {
  const descriptions = (["cert", "ca"] as const).flatMap((name) => {
    const pem = credentials[name];
    const certificates = pem === undefined ? [] : parseCertificates(pem);
    // For `cert`, check only the leaf. CA bundles often contain expired entries, so report `ca` only if all
    // its certificates are invalid.
    const validityErrors = (name === "cert" ? certificates.slice(0, 1) : certificates).map((certificate) =>
      checkValidity(certificate, wallMs)
    );
    const [firstError] = validityErrors;
    return firstError === undefined || validityErrors.includes(undefined)
      ? []
      : [`; "tls.${name}" ${firstError}`];
  });
  return descriptions.join("");
}

function checkValidity(certificate: X509Certificate | undefined, wallMs: number): string | undefined {
  const [from, to] = [certificate?.validFromDate, certificate?.validToDate];
  if (to !== undefined && to.getTime() < wallMs) return `has expired on ${formatDate(to)}`;
  return from !== undefined && from.getTime() > wallMs
    ? `is not valid before ${formatDate(from)}`
    : undefined;
}

function formatDate(date: Date): string {
  return date.toISOString().slice(0, 10);
}

type ErrorExplainer = (name: string, error: unknown, credentials: TransportTlsMaterial) => string;

const UNTRUSTED: ErrorExplainer = (_name, _error, credentials) =>
  credentials.ca === undefined
    ? 'the client does not trust the server\'s certificate, give its CA as "ca"'
    // Deno uses the same code for an expired certificate.
    : "the client does not trust the server's certificate, it was not issued by the given CA or has expired";

const HOSTNAME_MISMATCH: ErrorExplainer = (name, error) =>
  `the client expects the name "${name}", and the server's certificate ${
    certificateNames(error)
  }, set "serverName" to a name that it carries`;

const EXPIRED: ErrorExplainer = () => "the server's certificate is not valid at this time";

const CLIENT_REJECTED: ErrorExplainer = (_name, _error, credentials) =>
  credentials.cert === undefined
    ? 'the server requires a client certificate, set "cert" and "key"'
    : "the server refused the client certificate";

const NOT_TLS: ErrorExplainer = () => "the server does not speak TLS on this port";

/** Explanations by OpenSSL or runtime error code. */
const EXPLAINERS_BY_CODE: Readonly<Record<string, ErrorExplainer>> = {
  SELF_SIGNED_CERT_IN_CHAIN: UNTRUSTED,
  DEPTH_ZERO_SELF_SIGNED_CERT: UNTRUSTED,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNTRUSTED,
  UNABLE_TO_GET_ISSUER_CERT: UNTRUSTED,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNTRUSTED,
  CERT_SIGNATURE_FAILURE: UNTRUSTED,
  ERR_TLS_CERT_ALTNAME_INVALID: HOSTNAME_MISMATCH,
  HOSTNAME_MISMATCH,
  CERT_HAS_EXPIRED: EXPIRED,
  CERT_NOT_YET_VALID: EXPIRED,
  ERR_SSL_WRONG_VERSION_NUMBER: NOT_TLS,
  ERR_SSL_PACKET_LENGTH_TOO_LONG: NOT_TLS,
};

/**
 * Extracts the name of a TLS alert from the peer (RFC 8446 6.2). The code's prefix varies by runtime and TLS
 * version, as in `ERR_SSL_TLSV1_ALERT_UNKNOWN_CA`.
 */
const ALERT = /_ALERT_([A-Z_]+)$/;

const ALERTS: Readonly<Record<string, ErrorExplainer>> = {
  CERTIFICATE_REQUIRED: CLIENT_REJECTED,
  UNKNOWN_CA: CLIENT_REJECTED,
  BAD_CERTIFICATE: CLIENT_REJECTED,
  UNSUPPORTED_CERTIFICATE: CLIENT_REJECTED,
  CERTIFICATE_UNKNOWN: CLIENT_REJECTED,
  CERTIFICATE_EXPIRED: CLIENT_REJECTED,
  CERTIFICATE_REVOKED: CLIENT_REJECTED,
  ACCESS_DENIED: CLIENT_REJECTED,
  HANDSHAKE_FAILURE: () => "the server refused the handshake",
  UNRECOGNIZED_NAME: (name) => `the server does not serve the name "${name}"`,
};

/** Describes the certificate's subject alternative names, if the runtime exposes them. */
function certificateNames(error: unknown): string {
  if (typeof error === "object" && error !== null && "cert" in error) {
    const { cert } = error;
    if (typeof cert === "object" && cert !== null && "subjectaltname" in cert) {
      return `carries ${String(cert.subjectaltname)}`;
    }
  }
  return "carries another one";
}
