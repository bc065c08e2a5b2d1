// SPDX-License-Identifier: Apache-2.0
// Runs the suites over the HTTP/2 sessions of `@connectrpc/connect-node`, in Node and Bun.

import { createConnectNodeTransport } from "../../src/rpc/connect_node/mod.ts";
import { playgroundBackend, type PlaygroundBackendOptions } from "./playground_backend.ts";
import { runSuites } from "./suites.ts";

const transportOption: PlaygroundBackendOptions["over"] = {
  name: "connect-node",
  transport: createConnectNodeTransport,
};

if (!("Deno" in globalThis)) {
  runSuites(playgroundBackend({ apiVersion: "v1ttl", hasPorts: true, over: transportOption }));
  runSuites(
    playgroundBackend({ apiVersion: 2, mode: "txn", hasPorts: true, hasTls: true, over: transportOption }),
  );
}
