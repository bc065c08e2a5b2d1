// SPDX-License-Identifier: Apache-2.0
// Network probes of one address, below gRPC: DNS, TCP connect and TLS handshake.

import { lookup } from "node:dns/promises";
import { connect as connectTcp, isIP } from "node:net";
import { connect as connectTls } from "node:tls";
import { codeOf } from "../../../src/rpc/http2/connection_lost.ts";

const TIMEOUT_MS = 3_000;

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** Splits `host:port` or `[::1]:2379`. */
export function parseHostPort(address: string): HostPort {
  const colon = address.lastIndexOf(":");
  return { host: address.slice(0, colon).replace(/^\[|\]$/g, ""), port: Number(address.slice(colon + 1)) };
}

export async function canResolve({ host }: HostPort): Promise<boolean> {
  try {
    await lookup(host);
    return true;
  } catch {
    return false;
  }
}

/** Returns why a TCP connection fails, or undefined if it succeeds. */
export function probeTcp({ host, port }: HostPort): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connectTcp({ host, port });
    const finish = (result: string | undefined): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(result);
    };
    const timer = setTimeout(() => finish(`no response in ${TIMEOUT_MS} ms`), TIMEOUT_MS);
    socket.once("connect", () => finish(undefined));
    socket.once("error", (error: Error & { code?: string }) => finish(error.code ?? error.message));
  });
}

/** Whether a port uses TLS, regardless of its certificate; undefined if inconclusive. */
export function probeTls({ host, port }: HostPort): Promise<boolean | undefined> {
  return new Promise((resolve) => {
    const name = isIP(host) === 0 ? { servername: host } : {};
    // Skipping verification is safe: the connection closes after the handshake and carries no data.
    const socket = connectTls({ host, port, rejectUnauthorized: false, ALPNProtocols: ["h2"], ...name });
    const finish = (result: boolean | undefined): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(result);
    };
    const timer = setTimeout(() => finish(undefined), TIMEOUT_MS);
    socket.once("secureConnect", () => finish(true));
    socket.once("close", () => finish(undefined));
    socket.on("error", (error) => {
      const code = codeOf(error) ?? "";
      finish(NON_TLS_ERROR_CODES.has(code) ? false : code.includes("_ALERT_") ? true : undefined);
    });
  });
}

const NON_TLS_ERROR_CODES: ReadonlySet<string> = new Set([
  "ERR_SSL_WRONG_VERSION_NUMBER",
  "ERR_SSL_PACKET_LENGTH_TOO_LONG",
]);
