// SPDX-License-Identifier: Apache-2.0

import { Buffer } from "node:buffer";
import { request as plainRequest } from "node:http";
import { request as tlsRequest } from "node:https";
import type { ConnectOptions } from "../mod.ts";
import { hostPortOf } from "./probe.ts";

/**
 * Reads `storage.reserve-space`, which PD does not have, from the store's status port; undefined on failure.
 */
export async function reserveBytesOf(
  address: string,
  tls: ConnectOptions["tls"],
): Promise<number | undefined> {
  if (address === "") return undefined;
  // The status port is often closed to clients; the caller then assumes the default.
  const config = await getConfig(address, tls).catch(() => "");
  const [, amount, unit = ""] = /"reserve-space":\s*"([\d.]+)([KMGTP]?)i?B"/.exec(config) ?? [];
  return amount === undefined ? undefined : Number(amount) * 1_024 ** ["", ..."KMGTP"].indexOf(unit);
}

function getConfig(address: string, tls: ConnectOptions["tls"]): Promise<string> {
  const { host, port } = hostPortOf(address);
  const target = { host, port, path: "/config", agent: false };
  const [ca, cert, key] = [tls?.ca, tls?.cert, tls?.key].map((pem) =>
    typeof pem === "string" ? pem : undefined
  );
  return new Promise((resolve, reject) => {
    const request = tls === undefined
      ? plainRequest(target)
      : tlsRequest({ ...target, ca, cert, key, servername: tls.serverName });
    const chunks: Uint8Array[] = [];
    let bytes = 0;
    const finish = (error?: Error): void => {
      clearTimeout(timer);
      request.destroy();
      if (error === undefined) resolve(Buffer.concat(chunks).toString());
      else reject(error);
    };
    const timer = setTimeout(() => finish(new Error("The status port timed out")), TIMEOUT_MS);
    request.on("error", finish).on("response", (response) => {
      response.on("error", finish).on("end", () => finish()).on("data", (chunk: Uint8Array) => {
        chunks.push(chunk);
        if ((bytes += chunk.length) > MAX_BYTES) finish();
      });
    }).end();
  });
}

const TIMEOUT_MS = 3_000;
const MAX_BYTES = 1 << 20;
