// SPDX-License-Identifier: Apache-2.0
// `tikv playground`: an emulated cluster on real ports, for any TiKV client.

import {
  type ApiVersion,
  Playground,
  type PlaygroundOptions,
  type PlaygroundTls,
} from "../../src/playground/mod.ts";
import { didYouMean, UsageError } from "../args/arguments.ts";
import { type CommandLine, readOptionFile } from "../args/options.ts";
import type { OptionName } from "../commands.ts";
import { waitForStopSignal } from "../terminal/interrupt.ts";

const DEFAULT_PD_PORT = 2379;

type PlaygroundValues = {
  readonly [Name in OptionName]?: Name extends "keyspace" | "split" ? readonly string[]
    : Name extends "services" ? boolean
    : string;
};

function integerOption(
  values: PlaygroundValues,
  name: "stores" | "pd-members" | "pd-port" | "store-port" | "seed",
): number | undefined {
  const text = values[name];
  if (text === undefined) return undefined;
  if (!/^\d+$/.test(text)) throw new UsageError(`--${name} is "${text}", expected a whole number`);
  const value = Number(text);
  if (name.endsWith("-port") && value > 65_535) {
    throw new UsageError(`--${name} is ${value}, expected 0 to 65535`);
  }
  return value;
}

function parseClusterId({ "cluster-id": text }: PlaygroundValues): bigint | undefined {
  if (text === undefined) return undefined;
  const id = /^\d+$/.test(text) ? BigInt(text) : 0n;
  if (id > 0n && id < 2n ** 64n) return id;
  throw new UsageError(`--cluster-id is "${text}", expected a whole number from 1 to 2^64 - 1`);
}

function enumOption<T extends string>(
  name: string,
  value: string | undefined,
  allowed: readonly T[],
): T | undefined {
  if (value === undefined) return undefined;
  const match = allowed.find((item) => item === value);
  if (match !== undefined) return match;
  throw new UsageError(
    `--${name} is "${value}", expected ${allowed.join(", ")}${didYouMean(value, allowed)}`,
  );
}

async function loadTls(values: PlaygroundValues): Promise<PlaygroundTls | undefined> {
  const { "tls-cert": cert, "tls-key": key, "tls-ca": ca } = values;
  if (cert === undefined && key === undefined && ca === undefined) return undefined;
  if (cert === undefined || key === undefined) throw new UsageError("TLS needs --tls-cert and --tls-key");
  return {
    cert: await readOptionFile("tls-cert", cert),
    key: await readOptionFile("tls-key", key),
    ca: ca === undefined ? undefined : await readOptionFile("tls-ca", ca),
  };
}

async function loadPlaygroundOptions(values: PlaygroundValues): Promise<PlaygroundOptions> {
  const members = integerOption(values, "pd-members");
  if (members !== undefined && members !== 1 && members !== 3) {
    throw new UsageError(`--pd-members is ${members}, expected 1 or 3`);
  }
  return {
    dataDir: values["data-dir"],
    version: enumOption("server-version", values["server-version"], ["8.5", "latest"] as const),
    stores: integerOption(values, "stores"),
    pdMembers: members,
    services: values.services === true ? {} : undefined,
    apiVersion: enumOption<ApiVersion>(
      "api-version",
      values["api-version"]?.replace(/^[12]$/, "v$&"),
      ["v1", "v1ttl", "v2"],
    ),
    dataMode: enumOption("mode", values.mode, ["raw", "txn"] as const),
    keyspaces: values.keyspace,
    splitKeys: values.split,
    clusterId: parseClusterId(values),
    seed: integerOption(values, "seed"),
    crashAction: "restart",
    onCrash: ({ storeId, method, reason }) =>
      console.error(`store-${storeId} crashed as TiKV would, and restarted: ${method}: ${reason}`),
    ports: {
      pdPort: integerOption(values, "pd-port") ?? DEFAULT_PD_PORT,
      storePort: integerOption(values, "store-port"),
      host: values.host,
      advertiseHost: values["advertise-host"],
      tls: await loadTls(values),
    },
  };
}

function formatBanner(cluster: Playground, { dataDir, ports }: PlaygroundOptions): string {
  const isTls = ports?.tls !== undefined;
  const pd = cluster.pdAddresses;
  const [firstAddress = ""] = pd;
  const url = `${isTls ? "https" : "http"}://${firstAddress}`;
  const version = { v1: "", v1ttl: 'apiVersion: "v1ttl"', v2: "apiVersion: 2" }[cluster.apiVersion];
  const connectOptions = [version, isTls ? "tls: { ca, cert, key }" : ""].filter((part) => part !== "");
  const lines = [
    `TiKV playground: ${cluster.stores().length} store(s), API ${cluster.apiVersion}, ${
      dataDir === undefined ? "in memory only" : `data in ${JSON.stringify(dataDir)}`
    }`,
    "",
    ...pd.map((address, index) => `  pd-${index + 1}     ${address}`),
    ...cluster.services.servers().map(({ name, address }) => `  ${name}  ${address}`),
    ...cluster.stores().map(({ id, address }) => `  store-${id}  ${address}`),
    "",
    "TypeScript:",
    `  import { connect } from "@tikv/client";`,
    `  const client = await connect("${url}"${
      connectOptions.length === 0 ? "" : `, { ${connectOptions.join(", ")} }`
    });`,
    "Go:",
    ...formatGoExample(cluster, isTls).map((line) => `  ${line}`),
    "Command line:",
    `  npx @tikv/client ${formatConnectFlags(cluster, isTls)} doctor`,
    "",
    dataDir === undefined
      ? "All data is gone when this process ends. Ctrl-C stops it."
      : "For development only: data survives a restart, but is not replicated. Ctrl-C stops it.",
  ];
  return lines.join("\n");
}

/** The options with which other `tikv` commands connect to the cluster. */
function formatConnectFlags({ pdAddresses, apiVersion }: Playground, isTls: boolean): string {
  return [
    `--pd ${pdAddresses.join()}`,
    ...apiVersion === "v1" ? [] : [`--api-version ${apiVersion}`],
    ...isTls ? ["--tls-ca FILE --tls-cert FILE --tls-key FILE"] : [],
  ].join(" ");
}

/** Example client-go code for the cluster's data mode, or for both modes if it is not fixed yet. */
function formatGoExample(cluster: Playground, isTls: boolean): string[] {
  const isV2 = cluster.apiVersion === "v2";
  const { mode } = cluster.connectOptions();
  const pd = `[]string{${cluster.pdAddresses.map((item) => `"${item}"`).join(", ")}}`;
  const rawOptions = [
    isV2 ? ", rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2)" : "",
    isTls ? ", rawkv.WithSecurity(config.NewSecurity(ca, cert, key, nil))" : "",
  ].join("");
  // txnkv takes its certificates from the global configuration.
  const txnOptions = isV2 ? ", txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2)" : "";
  const lines: string[] = [];
  if (mode !== "raw" && cluster.apiVersion !== "v1ttl") {
    lines.push(`client, err := txnkv.NewClient(${pd}${txnOptions})`);
  }
  if (mode !== "txn") lines.push(`client, err := rawkv.NewClientWithOpts(ctx, ${pd}${rawOptions})`);
  return lines;
}

/** Runs a cluster until SIGINT or SIGTERM, and returns the exit code. */
export async function playground(args: CommandLine): Promise<number> {
  const options = await loadPlaygroundOptions(args.values as PlaygroundValues);
  const stopSignalPromise = waitForStopSignal();
  const failure = Promise.withResolvers<undefined>();
  let cluster: Playground;
  try {
    cluster = await Playground.start({ ...options, onStorageError: () => failure.resolve(undefined) });
  } catch (error) {
    if (error instanceof RangeError) throw new UsageError(error.message);
    console.error(error instanceof Error ? error.message : String(error));
    const cause = error instanceof Error ? error.cause : undefined;
    if (cause instanceof Error && "code" in cause && cause.code === "EADDRINUSE") {
      console.error("--pd-port 0 takes a free port for PD, and --store-port 0 for the stores");
    }
    return 1;
  }
  console.log(formatBanner(cluster, options));
  const signal = await Promise.race([stopSignalPromise, failure.promise]);
  if (signal !== undefined) console.log(`${signal}: stopping`);
  try {
    await cluster.close();
  } catch (error) {
    console.error(error instanceof Error ? error.message : String(error));
    return 1;
  }
  return 0;
}
