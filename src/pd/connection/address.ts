// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";

export interface PdAddresses {
  /** `host:port`, without duplicates, in the given order. */
  readonly addresses: readonly string[];
  /** Whether the schemes require TLS; undefined if no address has an http or https scheme. */
  readonly isTls: boolean | undefined;
}

/**
 * Parses one or more of `http://host:port`, `https://host:port`, `host:port` or `tikv://host:port,host:port`.
 * The default port is 2379.
 *
 * Throws a `TypeError` for an invalid address, including one with credentials: TiKV and PD have no user
 * authentication.
 */
export function parsePdAddresses(endpoints: string | readonly string[]): PdAddresses {
  const list: readonly unknown[] = typeof endpoints === "string" ? [endpoints] : endpoints;
  if (!Array.isArray(list)) {
    throw new TypeError("Cannot use the PD addresses: expected a string or an array of strings");
  }
  const addresses = new Set<string>();
  let isTls: boolean | undefined;
  for (const endpoint of list) {
    if (typeof endpoint !== "string") throw addressError(String(endpoint), "it is not a string");
    const { scheme, hosts } = splitScheme(endpoint.trim());
    const schemeIsTls = TLS_BY_SCHEME[scheme];
    if (schemeIsTls !== undefined && isTls !== undefined && schemeIsTls !== isTls) {
      throw addressError(
        endpoint,
        "its scheme differs from that of another address, expected all http or all https",
      );
    }
    isTls = schemeIsTls ?? isTls;
    for (const host of hosts.split(",")) addresses.add(parseHost(host.trim(), endpoint));
  }
  if (addresses.size === 0) throw new TypeError("Cannot use the PD addresses: the list is empty");
  return { addresses: [...addresses], isTls };
}

/** A member's client URL and its `host:port`. */
export interface MemberUrl {
  readonly url: string;
  readonly address: string;
}

/** Returns the member's URL whose scheme matches the client's TLS setting, if any. */
export function memberUrl(
  member: { readonly clientUrls: readonly string[] },
  isTls: boolean,
): MemberUrl | undefined {
  const scheme = isTls ? "https://" : "http://";
  const url = member.clientUrls.find((url) => url.startsWith(scheme));
  if (url === undefined) return undefined;
  return { url, address: parseHost(url.slice(scheme.length).replace(/\/$/, ""), url) };
}

/**
 * Returns the `host:port` of a PD microservice; undefined if its scheme does not match the client's TLS
 * setting.
 */
export function serverAddress(url: string, isTls: boolean): string | undefined {
  try {
    const { addresses: [address], isTls: schemeIsTls = isTls } = parsePdAddresses(url);
    return schemeIsTls === isTls ? address : undefined;
  } catch {
    // The URL came from the server, so do not throw a `TypeError` at the caller.
    return undefined;
  }
}

/** The error for a member whose scheme does not match the client's TLS setting. */
export function schemeError(
  member: { readonly name: string; readonly clientUrls: readonly string[] },
  isTls: boolean,
): TikvError {
  const hint = isTls
    ? "it serves without TLS: use http:// addresses and no TLS options"
    : 'it serves with TLS: use https:// addresses, and "tls" for its certificates unless a relay has them';
  return new TikvError(
    "tls",
    `Cannot use PD member "${member.name}" at ${member.clientUrls.join(", ")}: ${hint}`,
  );
}

function splitScheme(endpoint: string): { scheme: string; hosts: string } {
  const index = endpoint.indexOf("://");
  if (index < 0) return { scheme: "", hosts: endpoint };
  const scheme = endpoint.slice(0, index).toLowerCase();
  if (!(scheme in TLS_BY_SCHEME)) {
    throw addressError(endpoint, `its scheme is "${scheme}", expected http, https or tikv`);
  }
  return { scheme, hosts: endpoint.slice(index + 3).replace(/\/$/, "") };
}

function parseHost(host: string, endpoint: string): string {
  if (host.includes("@")) {
    // Do not echo the address: it contains a secret.
    throw new TypeError(
      "Cannot use the PD address: it has a user name or password, but TiKV has no authentication; " +
        'give client certificates with "tls" instead',
    );
  }
  const match = HOST.exec(host);
  if (match === null) {
    const isPath = /[/?#]/.test(host);
    throw addressError(
      endpoint,
      isPath ? "it has a path or a query, expected host:port" : "expected host:port",
    );
  }
  const port = match[2] ?? DEFAULT_PORT;
  if (Number(port) < 1 || Number(port) > 65_535) {
    throw addressError(endpoint, "its port is not between 1 and 65535");
  }
  return `${match[1]}:${Number(port)}`;
}

function addressError(endpoint: string, reason: string): TypeError {
  const redactedEndpoint = endpoint.replace(/\/\/[^/]*@/, "//…@");
  return new TypeError(`Cannot use the PD address "${redactedEndpoint}": ${reason}`);
}

const TLS_BY_SCHEME: Readonly<Record<string, boolean | undefined>> = {
  "": undefined,
  "http": false,
  "https": true,
  // Used in TiDB's configuration; it does not determine TLS.
  "tikv": undefined,
};
const HOST = /^(\[[0-9a-fA-F:.]+\]|[^\s:/?#@[\]]+)(?::(\d{1,5}))?$/;
const DEFAULT_PORT = "2379";
