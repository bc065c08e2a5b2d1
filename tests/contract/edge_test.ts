// SPDX-License-Identifier: Apache-2.0
// Runs the suites over the HTTP/2 client of `@tikv/client/edge`.

import { streamTransport } from "../../src/rpc/edge/mod.ts";
import { socketDialer } from "../helpers/transports.ts";
import { playgroundBackend } from "./playground_backend.ts";
import { runSuites } from "./suites.ts";

const transportOption = { name: "the edge transport", transport: streamTransport(socketDialer) };

runSuites(playgroundBackend({ apiVersion: "v1ttl", hasPorts: true, over: transportOption }));
runSuites(
  playgroundBackend({
    apiVersion: 2,
    mode: "txn",
    hasPorts: true,
    hasTls: true,
    hasServices: true,
    over: transportOption,
  }),
);
