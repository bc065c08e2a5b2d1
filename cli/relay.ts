// SPDX-License-Identifier: Apache-2.0
// `tikv relay`: lets clients of `@tikv/client/edge` reach the cluster over WebSocket.

import process from "node:process";
import { Pd } from "../src/pd/mod.ts";
import { parsePdAddresses } from "../src/pd/connection/address.ts";
import { isRelayToken, RELAY_TOKEN_FORM } from "../src/rpc/edge/relay_protocol.ts";
import { tlsSourceOf } from "../src/rpc/http2/tls.ts";
import { listenRelay } from "../src/server/relay.ts";
import { UsageError } from "./arguments.ts";
import type { OptionName } from "./commands.ts";
import { createWarningLog } from "./connection_log.ts";
import { stopSignal } from "./interrupt.ts";
import { type CommandLine, connectOptionsOf, numberOf, pdAddressesOf, textOf } from "./options.ts";
import type { Print } from "./output.ts";
import { RelayRoutes } from "./relay_routes.ts";

/** Relays until SIGINT or SIGTERM. */
export async function relay(line: CommandLine, print: Print): Promise<number> {
  // An option would be visible in the process list.
  const token = process.env["TIKV_RELAY_TOKEN"];
  if (!isRelayToken(token)) {
    throw new UsageError(
      `relay needs TIKV_RELAY_TOKEN in its environment: ${RELAY_TOKEN_FORM}, such as from "openssl rand -hex 32"`,
    );
  }
  const host = textOf(line, "host");
  // An empty host would bind every interface.
  if (host?.trim() === "") throw new UsageError("--host is empty, expected an address to bind");
  const limits = {
    port: integerOf(line, "port", { min: 0, max: 65_535 }) ?? 4513,
    maxConnections: integerOf(line, "max-connections", { min: 1 }),
    idleMs: integerOf(line, "idle-ms", { min: 1 }),
  };
  const drainMs = integerOf(line, "drain-ms", { min: 0 }) ?? 10_000;
  const { tls, addressMap, timeoutMs, connectTimeoutMs, observe } = await connectOptionsOf(line);
  const { addresses: seeds, isTls = tls !== undefined } = parsePdAddresses(pdAddressesOf(line));
  const pd = await Pd.connect(pdAddressesOf(line), { tls, addressMap, timeoutMs, connectTimeoutMs, observe });
  try {
    const warn = createWarningLog();
    const routes = new RelayRoutes(pd, {
      seeds,
      isTls,
      addressMap: new Map(Object.entries(addressMap ?? {})),
      warn,
    });
    await routes.refresh();
    const server = await listenRelay({
      token,
      route: (address) => routes.route(address),
      tls: isTls ? tlsSourceOf(tls ?? {}) : undefined,
      host,
      ...limits,
      warn,
    });
    try {
      const stopped = stopSignal();
      await print(`Relaying to cluster ${pd.clusterId} on ws://${server.address}\nCtrl-C stops it.`);
      console.error(`${await stopped}: draining ${server.connections} connections`);
    } finally {
      await server.close(drainMs);
    }
    return 0;
  } finally {
    await pd.close();
  }
}

function integerOf(
  line: CommandLine,
  name: OptionName,
  { min, max = Number.MAX_SAFE_INTEGER }: { readonly min: number; readonly max?: number },
): number | undefined {
  const value = numberOf(line, name);
  if (value === undefined || (Number.isInteger(value) && value >= min && value <= max)) return value;
  const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
  throw new UsageError(`--${name} is "${value}", expected an integer ${range}`);
}
