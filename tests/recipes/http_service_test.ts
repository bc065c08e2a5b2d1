// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { request } from "node:http";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { until } from "../helpers/until.ts";
import { openRecipe } from "./recipe.ts";

/** Sends a request; `status` resolves to undefined if it is aborted. */
function send(
  port: number,
  method: string,
  body?: string,
): { status: Promise<number | undefined>; abort(): void } {
  const clientRequest = request({ host: "127.0.0.1", port, path: "/users/ada", method });
  const status = new Promise<number | undefined>((resolve) => {
    clientRequest.once("error", () => resolve(undefined));
    clientRequest.once("response", (response) => {
      response.resume();
      response.once("end", () => resolve(response.statusCode));
    });
  });
  clientRequest.end(body);
  return { status, abort: () => void clientRequest.destroy() };
}

test("the HTTP service cancels the write of an aborted request, and drains requests on shutdown", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using client = await connect(cluster);
  await using recipe = await openRecipe("docs/recipes/http-service.md");
  const env = { TIKV_PD_ADDRS: `http://${cluster.pdAddresses[0]}`, PORT: "0" };
  const service = recipe.run("server.ts", { env });
  const port = Number((await service.waitFor(/port: (\d+)/))[1]);

  const lockingTxn = await client.begin({ mode: "pessimistic" });
  await lockingTxn.lock(["user/ada"]);
  const abortedRequest = send(port, "PUT", '{"name":"Eve"}');
  await until(() => cluster.calls.get("KvPrewrite") > 0, "the write blocked by the lock", 30_000);
  abortedRequest.abort();
  await service.waitFor(/PUT \/users\/ada 499/);
  await lockingTxn.rollback();
  assert.equal(await send(port, "GET").status, 404);
  assert.equal(await send(port, "PUT", "no JSON").status, 400);
  assert.equal(await send(port, "PUT", "null").status, 400);
  assert.equal(await send(port, "PUT", '{"name":"Ada"}').status, 200);

  const delayRule = cluster.faults.add({ method: "KvGet", times: 1 }, fault.delay(300));
  const inFlightRequest = send(port, "GET");
  await until(() => delayRule.hits > 0, "the slow read", 30_000);
  service.terminate();
  assert.equal(await inFlightRequest.status, 200);
  assert.equal(await service.exited, 0, service.output());
  assert.match(service.output(), /GET \/users\/ada 200\nstopped\n$/);
});

test("the HTTP service returns 503 while it is overloaded", async () => {
  await using cluster = await Playground.start({ ports: {} });
  await using client = await connect(cluster);
  await using recipe = await openRecipe("docs/recipes/http-service.md");
  const env = { TIKV_PD_ADDRS: `http://${cluster.pdAddresses[0]}`, PORT: "0", MAX_PENDING_CALLS: "1" };
  const port = Number((await recipe.run("server.ts", { env }).waitFor(/port: (\d+)/))[1]);

  const lockingTxn = await client.begin({ mode: "pessimistic" });
  await lockingTxn.lock(["user/ada"]);
  const pendingRequest = send(port, "PUT", '{"name":"Ada"}');
  await until(() => cluster.calls.get("KvPrewrite") > 0, "the write blocked by the lock", 30_000);
  assert.equal(await send(port, "GET").status, 503);
  await lockingTxn.rollback();
  assert.equal(await pendingRequest.status, 200);
  assert.equal(await send(port, "GET").status, 200);
});
