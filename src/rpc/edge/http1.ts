// SPDX-License-Identifier: Apache-2.0
// One HTTP/1.1 request on a dialer's streams (RFC 9112), for PD's HTTP API.

import { concatBytes, joinBytes } from "../../bytes/concat.ts";
import { ConnectionLost } from "../http2/connection_lost.ts";
import type { ExchangeConfig } from "../http2/connector.ts";
import { assertBodySize } from "../http2/http1_call.ts";
import type { HttpRequest, HttpResponse } from "../transport.ts";
import { type Channel, type Dialer, openChannel } from "./dialer.ts";

/** Sends a request on a new connection and reads the whole response. */
export async function exchangeOverStreams(
  dial: Dialer,
  { config, request }: { readonly config: ExchangeConfig; readonly request: HttpRequest },
): Promise<HttpResponse> {
  const { method, target, body = new Uint8Array(0) } = request;
  const lines = [
    `${method} ${target} HTTP/1.1`,
    ...Object.entries(config.headers).map((field) => field.join(": ")),
  ];
  if (/[^!-~]/.test(method + target) || /[\r\n]/.test(lines.join(""))) {
    throw new ConnectionLost("the request line or a header contains an invalid character");
  }
  const controller = new AbortController();
  const aborted = Promise.withResolvers<never>();
  const onAbort = (): void => aborted.reject(config.signal.reason);
  const exchange = async (): Promise<HttpResponse> => {
    const channel = await openChannel(dial, { ...config, protocol: "http/1.1", signal: controller.signal });
    await channel.write(concatBytes(new TextEncoder().encode(`${lines.join("\r\n")}\r\n\r\n`), body));
    return await new ResponseReader(channel, config.maxBodyBytes).read();
  };
  config.signal.throwIfAborted();
  config.signal.addEventListener("abort", onAbort);
  try {
    return await Promise.race([exchange(), aborted.promise]);
  } finally {
    config.signal.removeEventListener("abort", onAbort);
    controller.abort();
  }
}

class ResponseReader {
  readonly #channel: Channel;
  readonly #maxBodyBytes: number;
  readonly #body: Uint8Array[] = [];
  #bodyBytes = 0;
  #buffered: Uint8Array = new Uint8Array(0);

  constructor(channel: Channel, maxBodyBytes: number) {
    this.#channel = channel;
    this.#maxBodyBytes = maxBodyBytes;
  }

  async read(): Promise<HttpResponse> {
    let status = 0;
    let head = "";
    for (let responseCount = 0; status < 200; responseCount++) {
      if (responseCount > MAX_INFORMATIONAL_RESPONSES) throw invalidResponseError();
      status = Number(await this.#matchLine(/^HTTP\/1\.[01] (\d{3})\b/));
      head = "";
      for (let line; (line = await this.#readLine()) !== "";) {
        head += `${line}\n`;
        if (head.length > MAX_HEAD_BYTES) throw invalidResponseError();
      }
    }
    if (/^transfer-encoding:.*chunked/im.test(head)) {
      for (let size; (size = parseInt(await this.#matchLine(/^([0-9a-f]+)/i), 16)) > 0;) {
        await this.#readBody(size);
        await this.#matchLine(/^()$/);
      }
    } else if (status !== 204 && status !== 304) {
      await this.#readBody(Number(/^content-length:\s*(\d+)/im.exec(head)?.[1] ?? Infinity));
    }
    return { status, body: joinBytes(this.#body) };
  }

  /** Reads `size` bytes into the body. With `Infinity`, reads until the connection closes. */
  async #readBody(size: number): Promise<void> {
    for (let remaining = size; remaining > 0;) {
      const chunk = this.#buffered.length > 0 ? this.#buffered : await this.#channel.read();
      if (chunk === undefined && size === Infinity) return;
      if (chunk === undefined) throw truncatedResponseError();
      const fragment = chunk.subarray(0, remaining);
      this.#buffered = chunk.subarray(fragment.length);
      assertBodySize(this.#bodyBytes += fragment.length, this.#maxBodyBytes);
      // Copy: a view would retain the whole chunk, and the size limit counts only the body.
      this.#body.push(fragment.slice());
      remaining -= fragment.length;
    }
  }

  async #matchLine(pattern: RegExp): Promise<string> {
    const capture = pattern.exec(await this.#readLine())?.[1];
    if (capture === undefined) throw invalidResponseError();
    return capture;
  }

  async #readLine(): Promise<string> {
    let end: number;
    while ((end = this.#buffered.indexOf(0x0a)) < 0) {
      if (this.#buffered.length > MAX_HEAD_BYTES) throw invalidResponseError();
      const chunk = await this.#channel.read();
      if (chunk === undefined) throw truncatedResponseError();
      this.#buffered = concatBytes(this.#buffered, chunk);
    }
    const line = new TextDecoder().decode(this.#buffered.subarray(0, end));
    this.#buffered = this.#buffered.subarray(end + 1);
    return line.trimEnd();
  }
}

function invalidResponseError(): ConnectionLost {
  return new ConnectionLost("the response is not valid HTTP/1.1");
}

function truncatedResponseError(): ConnectionLost {
  return new ConnectionLost("the peer closed the connection during the response");
}

const MAX_HEAD_BYTES = 64 * 1024;
const MAX_INFORMATIONAL_RESPONSES = 16;
