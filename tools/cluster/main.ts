// SPDX-License-Identifier: Apache-2.0
// `deno task cluster`: starts real TiKV and PD on loopback, and runs the tests on them.

import { existsSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { type Binaries, tikvBinaries } from "./binaries.ts";
import type { ClusterSpec } from "./config.ts";
import { LocalCluster } from "./local_cluster.ts";
import { contractSuite, runOnCluster, tikvSteps, upgradeStep } from "../gate/cluster_steps.ts";
import { finalReport, type Outcome, runSteps, selectSteps } from "../gate/step.ts";
import { RUNTIMES } from "../gate/suite.ts";
import { CACHE_DIR, runtimeBinary } from "../runtimes.ts";

const FOLDER = join(Deno.env.get("TIKV_STATE_DIR") ?? CACHE_DIR, "cluster");

const HELP = `Usage: deno task cluster COMMAND [--version nightly]

  up       start a cluster and print its environment variables
  down     stop that cluster and delete its data
  smoke    run the contract suite in Deno, Bun and Node on a temporary cluster
  test     run every kind of real-TiKV test [--long] [--only STEP,STEP] [--list]
  upgrade  run a rolling upgrade under load --from FOLDER|RELEASE

Options of up and smoke:
  --api-version v1|v1ttl|v2  --mode raw|txn  --stores 3  --tls-ca FILE --tls-cert FILE --tls-key FILE

pd-server and tikv-server are taken from the folder TIKV_BIN. If it is not set, tiup installs --version.`;

const OPTIONS = {
  "api-version": { type: "string", default: "v1" },
  "mode": { type: "string", default: "raw" },
  "stores": { type: "string", default: "3" },
  "version": { type: "string", default: "nightly" },
  "tls-ca": { type: "string" },
  "tls-cert": { type: "string" },
  "tls-key": { type: "string" },
  "only": { type: "string", default: "" },
  "list": { type: "boolean" },
  "long": { type: "boolean", default: false },
  "from": { type: "string" },
} as const;

type Values = ReturnType<typeof parseArgs<{ options: typeof OPTIONS }>>["values"];

async function specOf(values: Values): Promise<ClusterSpec> {
  const apiVersion = values["api-version"].replace(/^[12]$/, "v$&");
  if (apiVersion !== "v1" && apiVersion !== "v1ttl" && apiVersion !== "v2") {
    throw new TypeError(`Invalid --api-version "${apiVersion}": expected v1, v1ttl or v2`);
  }
  const stores = Number(values.stores);
  if (!Number.isInteger(stores) || stores < 1) {
    throw new TypeError(`Invalid --stores "${values.stores}": expected a positive integer`);
  }
  const { "tls-ca": ca, "tls-cert": cert, "tls-key": key } = values;
  const tls = ca && cert && key
    ? { ca: realpathSync(ca), cert: realpathSync(cert), key: realpathSync(key) }
    : undefined;
  if (!tls && (ca || cert || key)) throw new TypeError("TLS needs all of --tls-ca, --tls-cert and --tls-key");
  return { apiVersion, stores, tls, binaries: await tikvBinaries(values.version) };
}

function report(outcome: Outcome): number {
  console.log(finalReport(outcome));
  return outcome.failed === 0 ? 0 : 1;
}

async function test({ only, list, long, version }: Values): Promise<number> {
  let found: Promise<Binaries> | undefined;
  const binaries = (): Promise<Binaries> => found ??= tikvBinaries(version);
  const steps = selectSteps(tikvSteps(binaries, { isLong: long }), only);
  if (list) {
    for (const { name } of steps) console.log(name);
    return 0;
  }
  await binaries();
  for (const runtime of RUNTIMES) await runtimeBinary(runtime);
  return report(await runSteps(steps));
}

async function upgrade({ from, version }: Values): Promise<number> {
  if (!from) {
    throw new TypeError("upgrade needs --from: a folder with the old binaries, or a release such as v8.5.7");
  }
  const isRelease = /^v\d[^/\\]*$/.test(from);
  const oldBinaries = await tikvBinaries(from, isRelease ? "" : from);
  return report(await runSteps([upgradeStep(oldBinaries, await tikvBinaries(version))]));
}

async function main(): Promise<number> {
  const { values, positionals } = parseArgs({ args: Deno.args, allowPositionals: true, options: OPTIONS });
  const { mode } = values;
  if (mode !== "raw" && mode !== "txn") throw new TypeError(`Invalid --mode "${mode}": expected raw or txn`);
  const running = existsSync(join(FOLDER, "spec.json")) ? new LocalCluster(FOLDER) : undefined;
  switch (positionals[0]) {
    case "up": {
      if (running) {
        throw new TypeError(`A cluster was already started at ${running.pdAddresses}: run down first`);
      }
      const { environment } = await LocalCluster.start(FOLDER, await specOf(values));
      for (const variable of Object.entries({ ...environment, TIKV_MODE: mode })) {
        console.log(variable.join("="));
      }
      return 0;
    }
    case "down": {
      for (const crash of running?.crashes() ?? []) console.error(crash);
      await running?.destroy();
      return 0;
    }
    case "smoke": {
      const suites = RUNTIMES.map((runtime) => contractSuite(mode, runtime));
      return report(await runOnCluster(await specOf(values), { name: "smoke", suites, print: console.log }));
    }
    case "test":
      return await test(values);
    case "upgrade":
      return await upgrade(values);
    default:
      throw new TypeError(HELP);
  }
}

try {
  Deno.exit(await main());
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  Deno.exit(error instanceof TypeError ? 2 : 1);
}
