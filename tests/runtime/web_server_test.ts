// SPDX-License-Identifier: Apache-2.0
// `listenWeb()`: HTTP/1.1 and HTTP/2 on one port, and shutdown.

import assert from "node:assert/strict";
import http2 from "node:http2";
import net from "node:net";
import { test } from "node:test";
import { listenWeb } from "../../src/server/web_server.ts";
import { ManualClock } from "../../src/testing/manual_clock.ts";
import { until } from "../helpers/until.ts";

/** Sends a POST over HTTP/2 and returns the status and body. */
async function post(
  session: http2.ClientHttp2Session,
  path: string,
  body: string,
): Promise<[unknown, string]> {
  const stream = session.request({ ":method": "POST", ":path": path });
  const head = new Promise((resolve) => stream.on("response", (fields) => resolve(fields[":status"])));
  stream.setEncoding("utf8");
  stream.end(body);
  let text = "";
  for await (const chunk of stream) text += chunk;
  return [await head, text];
}

test("listenWeb() serves HTTP/1.1 and HTTP/2 on one port and limits the body size", async () => {
  const server = await listenWeb(async (request) => {
    if (request.url.endsWith("/broken")) throw new Error("a fault");
    const parts = ["a", "b"];
    const body = new ReadableStream({
      pull: (controller) => {
        const chunk = parts.shift();
        if (chunk === undefined) controller.close();
        else controller.enqueue(new TextEncoder().encode(chunk));
      },
    });
    return request.url.endsWith("/stream")
      ? new Response(body)
      : new Response(await request.text(), { status: 201 });
  }, { maxBodyBytes: 10 });
  const url = `http://${server.address}`;
  const send = async (path: string, body: string): Promise<[number, string]> => {
    const response = await fetch(url + path, { method: "POST", body });
    return [response.status, await response.text()];
  };
  const session = http2.connect(url);
  for (const sendRequest of [send, post.bind(undefined, session)]) {
    assert.deepEqual(await sendRequest("/", "hello"), [201, "hello"]);
    assert.deepEqual(await sendRequest("/stream", ""), [200, "ab"]);
    assert.equal((await sendRequest("/broken", ""))[0], 500);
  }
  assert.equal((await send("/", "x".repeat(11)))[0], 413);
  session.destroy();
  await server.close(1_000);
  await assert.rejects(fetch(url));
});

test("close() completes in-flight requests and rejects new ones with 503", async () => {
  const requestStarted = Promise.withResolvers<void>();
  const finish = Promise.withResolvers<void>();
  const server = await listenWeb(async (request) => {
    requestStarted.resolve();
    await finish.promise;
    return new Response(String(request.signal.aborted));
  }, { maxBodyBytes: 10 });
  const session = http2.connect(`http://${server.address}`);
  session.on("error", () => {});
  const first = post(session, "/", "");
  await requestStarted.promise;
  const closePromise = server.close(5_000);
  assert.deepEqual(await post(session, "/", ""), [503, "The server is shutting down"]);
  finish.resolve();
  assert.deepEqual(await first, [200, "true"]);
  await closePromise;
  session.destroy();
});

test("close() aborts requests that outlast its timeout", async () => {
  const requestStarted = Promise.withResolvers<void>();
  const server = await listenWeb(() => {
    requestStarted.resolve();
    return new Promise(() => {});
  }, { maxBodyBytes: 10 });
  const rejection = assert.rejects(fetch(`http://${server.address}`));
  await requestStarted.promise;
  await server.close(10);
  await rejection;
});

test("a request whose body is cut off never reaches the handler", async () => {
  const bodies: string[] = [];
  const server = await listenWeb(async (request) => {
    bodies.push(await request.text());
    return new Response("done");
  }, { maxBodyBytes: 10 });
  const port = Number(server.address.split(":")[1]);
  for (
    const partialRequest of [
      "content-length: 10\r\n\r\npart",
      "transfer-encoding: chunked\r\n\r\n4\r\npart\r\n",
    ]
  ) {
    const socket = net.connect(port, "127.0.0.1");
    // The requests are pipelined in one write, so the first response shows that the second has arrived.
    const first = "POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 5\r\n\r\nwhole";
    await new Promise<void>((resolve) => socket.once("connect", resolve));
    socket.write(`${first}POST / HTTP/1.1\r\nhost: a\r\n${partialRequest}`);
    await new Promise<void>((resolve) => socket.once("data", () => resolve()));
    const closed = new Promise<void>((resolve) => socket.once("close", () => resolve()));
    socket.end();
    socket.resume();
    await closed;
  }
  await server.close(1_000);
  assert.deepEqual(bodies, ["whole", "whole"]);
});

test("the reject hook responds before the body is buffered", async () => {
  const server = await listenWeb(async (request) => new Response(`${request.url} ${await request.text()}`), {
    maxBodyBytes: 10,
    reject: ({ method, headers }) =>
      headers.has("authorization") ? undefined : new Response(method, { status: 401 }),
  });
  const url = `http://${server.address}//a/b`;
  const body = "x".repeat(100_000);
  const rejected = await fetch(url, { method: "POST", body });
  assert.deepEqual([rejected.status, await rejected.text()], [401, "POST"]);
  const headers = { authorization: "yes" };
  const accepted = await fetch(url, { method: "POST", body: "x", headers });
  assert.match(await accepted.text(), /^http:\/\/localhost\/+a\/b x$/);
  assert.equal((await fetch(url, { method: "POST", body, headers })).status, 413);
  await server.close(1_000);
});

test("connections that send no complete request time out, and connections with an in-flight request stay open", async () => {
  const clock = new ManualClock();
  const release = Promise.withResolvers<void>();
  let inFlightCount = 0;
  const server = await listenWeb(async () => {
    inFlightCount++;
    await release.promise;
    return new Response("done");
  }, { maxBodyBytes: 10, clock });
  const url = new URL(`http://${server.address}`);
  const head = "POST / HTTP/1.1\r\nhost: a\r\n";
  const closed = ["", head, `${head}content-length: 5\r\n\r\na`].map((text) => {
    const socket = net.connect(Number(url.port), url.hostname).on("error", () => {}).resume();
    if (text !== "") socket.write(text);
    return new Promise((resolve) => socket.once("close", resolve));
  });
  const session = http2.connect(url);
  const responses = Promise.all([post(session, "/", ""), fetch(url).then((response) => response.text())]);
  try {
    await until(() => inFlightCount === 2 && clock.pendingTimers === 3, "all are connected", 30_000);
    await clock.advance(120_000);
    await Promise.all(closed);
    release.resolve();
    assert.deepEqual(await responses, [[200, "done"], "done"]);
  } finally {
    session.destroy();
    let isClosed = false;
    void server.close(0).then(() => isClosed = true);
    await until(() => clock.advance(1_000).then(() => isClosed), "the server has closed", 30_000);
  }
});
