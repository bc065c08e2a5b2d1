// SPDX-License-Identifier: Apache-2.0
// `tikv serve-kv`: a KV database for `Deno.openKv()` and `@deno/kv`.

import process from "node:process";
import { isAccessToken, TOKEN_FORMAT } from "../../src/kv_connect/handler.ts";
import { serveKv } from "../../src/kv_connect/mod.ts";
import { UsageError } from "../args/arguments.ts";
import { type CommandLine, getNumberOption } from "../args/options.ts";
import type { ClientCommand } from "../client/connect.ts";
import { waitForStopSignal } from "../terminal/interrupt.ts";
import { parseGcSchedule, runScheduledGc } from "./gc.ts";

/** Serves until SIGINT or SIGTERM. */
export function serveKvCommand(args: CommandLine): ClientCommand {
  // Read from the environment, because a command-line option would be visible in the process list.
  const accessToken = process.env["DENO_KV_ACCESS_TOKEN"];
  if (accessToken === undefined) {
    throw new UsageError(
      "serve-kv needs DENO_KV_ACCESS_TOKEN in its environment: clients authenticate with it",
    );
  }
  if (!isAccessToken(accessToken)) {
    throw new UsageError(`DENO_KV_ACCESS_TOKEN is invalid: expected ${TOKEN_FORMAT}`);
  }
  const port = getNumberOption(args, "port");
  const { host, prefix } = args.values;
  const hasGc = args.values["gc-keep"] !== undefined || args.values["gc-every"] !== undefined;
  const schedule = hasGc ? parseGcSchedule(args, "gc-keep", "gc-every") : undefined;
  return async (client, print) => {
    const stopSignalPromise = waitForStopSignal();
    const server = await serveKv(client, {
      accessToken,
      port,
      host: host === undefined ? undefined : String(host),
      prefix: prefix === undefined ? undefined : String(prefix),
    });
    await print(`Deno.openKv("${server.url}")\nCtrl-C stops it.`);
    const abortController = new AbortController();
    const gcTask = schedule &&
      runScheduledGc(client, { ...schedule, args, signal: abortController.signal }, print);
    console.error(`${await stopSignalPromise}: stopping`);
    abortController.abort();
    await gcTask;
    await server.close();
    return 0;
  };
}
