// SPDX-License-Identifier: Apache-2.0
// `tikv doctor`: checks connectivity, configuration and health, and suggests fixes.

import {
  type ApiVersion,
  type Client,
  connect,
  physicalMsOf,
  TikvError,
  type Timestamp,
} from "../../../mod.ts";
import { parsePdAddresses } from "../../../src/pd/connection/address.ts";
import { isEncodedBoundary } from "../../../src/pd/metadata/key_mode.ts";
import { Pd, type PdStore } from "../../../src/pd/mod.ts";
import { formatDuration, formatTime } from "../../args/duration.ts";
import {
  type CliConnectOptions,
  type CommandLine,
  getPdAddresses,
  isApiV1,
  loadConnectOptions,
} from "../../args/options.ts";
import { isModeUnsupported } from "../../client/data_mode.ts";
import { DataProbe, THOROUGH_SAMPLE } from "../../client/data_probe.ts";
import { escapeUnprintable, formatBytes, quoteForMessage } from "../../formats/encoding.ts";
import { formatJson, formatTable, type Print } from "../../terminal/output.ts";
import { fetchGlobalBarriers } from "../gc.ts";
import { type CheckContext, findHint } from "./advice.ts";
import { canResolve, parseHostPort, probeTcp, probeTls } from "./probe.ts";
import { fetchReserveBytes, fetchStateName, storeFindings } from "./stores.ts";

/** One row of the report. The field names are part of the `--json` output. */
interface Finding {
  readonly what: string;
  /** The value advertised by the cluster or given by the user. */
  readonly says: string;
  /** The address after `--address-map`. */
  readonly dialled: string;
  readonly answer: string;
  readonly isGood: boolean;
  readonly advice?: string | undefined;
}

const BOUNDARIES_CHECK = "region boundaries";
const DATA_MODE_CHECK = "data mode";
const MAX_CLOCK_SKEW_MS = 60_000;
const PROBE_KEY = "tikv-doctor/probe";

/** Runs all checks and returns whether they passed. */
export async function doctor(args: CommandLine, print: Print): Promise<boolean> {
  const diagnosis = new Diagnosis(await loadConnectOptions(args), args.values.txn === true);
  await diagnosis.run(getPdAddresses(args));
  await printFindings(diagnosis.findings, args, print);
  return diagnosis.findings.every(({ isGood }) => isGood);
}

/** Runs the checks in order, from the PD seeds to a test read. Findings are kept if a later step fails. */
class Diagnosis {
  readonly findings: Finding[] = [];
  readonly #options: CliConnectOptions;
  readonly #isTxn: boolean;
  readonly #reachableStores: PdStore[] = [];

  constructor(options: CliConnectOptions, isTxn: boolean) {
    this.#options = options;
    this.#isTxn = isTxn;
  }

  async run(seeds: readonly string[]): Promise<void> {
    const connections = await Promise.all(seeds.map((seed) => this.#connectSeed(seed)));
    const members = connections.filter((pd) => pd !== undefined);
    try {
      const [pd] = members;
      if (pd === undefined) return;
      const clusters = new Set(members.map(({ clusterId }) => clusterId));
      if (clusters.size > 1) {
        this.#addFinding({
          what: "clusters",
          says: [...clusters].join(", "),
          advice: "the addresses of --pd belong to different clusters: give those of one",
        });
        return;
      }
      this.#addFinding({ what: "cluster id", says: String(pd.clusterId), isGood: true });
      await this.#checkCluster(pd);
      if (this.#reachableStores.length > 0) await this.#checkRead(seeds);
      if (this.findings.every(({ isGood }) => isGood)) {
        await this.#runCheck(BOUNDARIES_CHECK, () => this.#checkBoundaries(pd));
        await this.#runCheck(DATA_MODE_CHECK, () => this.#checkDataMode(seeds));
        await this.#runCheck("GC safe point", () => this.#checkGc(seeds));
      }
      await this.#runCheck("store health", () => this.#checkHealth(pd));
    } finally {
      await Promise.all(members.map((pd) => pd.close()));
    }
  }

  #addFinding(finding: Partial<Finding> & Pick<Finding, "what">): void {
    const isGood = finding.isGood === true;
    this.findings.push({ says: "", dialled: "", answer: isGood ? "ok" : "", isGood, ...finding });
  }

  /** Connects to a single PD seed, so that each seed gets a separate result. */
  async #connectSeed(seed: string): Promise<Pd | undefined> {
    const says = toHostPort(seed);
    const what = "PD as given";
    const failedCheck = await this.#checkReachable(what, says);
    if (failedCheck !== undefined) {
      this.#addFinding(failedCheck);
      return undefined;
    }
    const { tls, addressMap, timeoutMs, connectTimeoutMs } = this.#options;
    const dialled = this.#mapAddress(says);
    try {
      const pd = await Pd.connect([seed], { tls, addressMap, timeoutMs, connectTimeoutMs });
      this.#addFinding({ what, says, dialled, answer: "serves PD", isGood: true });
      return pd;
    } catch (error) {
      // Other errors indicate an invalid option, not a server problem.
      if (!TikvError.is(error)) throw error;
      const context = { step: "pd", usesTls: await probeTls(parseHostPort(dialled)) } as const;
      this.#addFinding({ what, says, dialled, ...this.#describeError(error, context) });
      return undefined;
    }
  }

  async #checkCluster(pd: Pd): Promise<void> {
    await this.#runCheck("members of PD", async () => {
      for (const { name, isLeader, clientUrls } of await pd.members()) {
        for (const url of clientUrls) {
          await this.#probe(`PD ${name}${isLeader ? " (leader)" : ""}`, toHostPort(url));
        }
      }
    });
    await this.#runCheck("services of PD", async () => {
      for (const url of (await pd.clusterInfo()).tsoUrls) {
        await this.#probe("server of timestamps", toHostPort(url));
      }
    });
    await this.#runCheck("timestamp", async () => {
      const [sentMs, ts, receivedMs] = [Date.now(), await pd.timestamp(), Date.now()];
      this.#addFinding({ what: "timestamp", says: String(ts), isGood: true });
      const [aheadMs, behindMs] = [physicalMsOf(ts) - receivedMs, sentMs - physicalMsOf(ts)];
      if (Math.max(aheadMs, behindMs) <= MAX_CLOCK_SKEW_MS) return;
      this.#addFinding({
        what: "PD's clock",
        says: formatTime(ts),
        answer: `${formatDuration(Math.max(aheadMs, behindMs))} ${
          aheadMs > 0 ? "ahead of" : "behind"
        } this host`,
        isGood: true,
        advice:
          "GC, expiry and restores to a time follow PD's clock: check the clocks of PD and of this host",
      });
    });
    await this.#runCheck("stores", async () => {
      const stores = (await pd.stores()).filter(({ state }) => state !== "tombstone");
      if (stores.length === 0) this.#addFinding({ what: "stores", says: "none", advice: "start a store" });
      for (const store of stores) await this.#probeStore(store);
    });
  }

  /** Checks for transactional data on either side of the first raw region boundary. */
  async #checkBoundaries(pd: Pd): Promise<void> {
    for await (const leftRegion of pd.regions({})) {
      if (leftRegion.end.length === 0 || isEncodedBoundary(leftRegion.end)) continue;
      const rightRegion = await pd.region(leftRegion.end);
      if (
        this.#isTxn || await pd.hasTransactionalKeys(leftRegion) ||
        (rightRegion && await pd.hasTransactionalKeys(rightRegion))
      ) {
        this.#addFinding({
          what: BOUNDARIES_CHECK,
          says: `region ${leftRegion.id} ends at a raw key`,
          answer: "unreadable for transactions",
          advice:
            `merge region ${leftRegion.id} with the next one (pd.mergeRegions() or pd-ctl), and split with --txn only`,
        });
      }
      return;
    }
  }

  async #checkDataMode(seeds: readonly string[]): Promise<void> {
    if (!isApiV1(this.#options)) return;
    const client = await connect([...seeds], { ...this.#options, dataMode: "raw" });
    try {
      const [probe, sample] = [new DataProbe(client), { ...THOROUGH_SAMPLE, start: undefined }];
      const [rawKey, isTxn] = [await probe.sampleRawKey(sample), await probe.hasTransactions(sample)];
      if (rawKey === undefined || !isTxn) {
        const says = isTxn ? "transactional" : rawKey === undefined ? "no data found" : "raw";
        return this.#addFinding({ what: DATA_MODE_CHECK, says, isGood: true });
      }
      this.#addFinding({
        what: DATA_MODE_CHECK,
        says: "mixed",
        answer: `transactional data, and raw keys such as ${quoteForMessage(formatBytes(rawKey, "typed"))}`,
        advice:
          "on API V1 the modes can corrupt each other, and a raw write can crash a store that serves a " +
          "change feed: delete the data of one mode, or use API V2",
      });
    } catch (error) {
      // Stores with `storage.enable-ttl` have only raw data, in one column family.
      if (!isModeUnsupported(error)) throw error;
    } finally {
      await client.close();
    }
  }

  /** Delayed GC only wastes space, so its findings are warnings. */
  async #checkGc(seeds: readonly string[]): Promise<void> {
    const client = await connect([...seeds], this.#options);
    try {
      for (const finding of await checkGcState(client, { isTxn: this.#isTxn })) {
        this.#addFinding({ ...finding, isGood: true });
      }
    } finally {
      await client.close();
    }
  }

  async #probeStore(store: PdStore): Promise<void> {
    const { id, state, version, address } = store;
    if (await this.#probe(`store ${id} (${state}, ${version})`, address)) this.#reachableStores.push(store);
  }

  /**
   * Checks disk space and store state. The test read does not cover them: a store can serve reads while it
   * rejects writes.
   */
  async #checkHealth(pd: Pd): Promise<void> {
    const rows = await Promise.all(this.#reachableStores.map(async (listedStore) => {
      const [store = listedStore, stateName, reserveBytes] = await Promise.all([
        pd.store(listedStore.id),
        fetchStateName(pd, listedStore.id),
        fetchReserveBytes(this.#mapAddress(listedStore.statusAddress), this.#options.tls),
      ]);
      return storeFindings(store, { stateName, reserveBytes });
    }));
    for (const finding of rows.flat()) this.#addFinding(finding);
  }

  async #runCheck(what: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.#addFinding({ what, ...this.#describeError(error, { step: "cluster" }) });
    }
  }

  /** Resolves and dials an address as the client would, and records whether it is reachable. */
  async #probe(what: string, says: string): Promise<boolean> {
    const failedCheck = await this.#checkReachable(what, says);
    const dialled = this.#mapAddress(says);
    this.#addFinding(failedCheck ?? { what, says, dialled, answer: "accepts connections", isGood: true });
    return failedCheck === undefined;
  }

  /** Returns a failed finding if the address is unreachable. */
  async #checkReachable(what: string, says: string): Promise<Finding | undefined> {
    const dialled = this.#mapAddress(says);
    const target = parseHostPort(dialled);
    const failure = { what, says, dialled, isGood: false };
    if (!await canResolve(target)) {
      const advice =
        `"${target.host}" does not resolve from here: give --address-map ${says}=HOST:PORT, or run where it does`;
      return { ...failure, answer: "name does not resolve", advice };
    }
    const answer = await probeTcp(target);
    if (answer === undefined) return undefined;
    const advice = dialled === says
      ? "is the process running, and does this network reach it? --address-map dials another address for it"
      : "is the target address in --address-map correct?";
    return { ...failure, answer, advice };
  }

  #mapAddress(address: string): string {
    const map = this.#options.addressMap;
    if (map === undefined) return address;
    return (map instanceof Map ? map.get(address) : (map as Record<string, string>)[address]) ?? address;
  }

  /** An end-to-end read, which exercises the region cache, the store connection and the API version. */
  async #checkRead(seeds: readonly string[]): Promise<void> {
    const { apiVersion = this.#options.keyspace === undefined ? 1 : 2 } = this.#options;
    const what = `read (API version ${apiVersion}${this.#isTxn ? ", transactions" : ""})`;
    const error = await this.#tryRead(seeds, apiVersion);
    if (error === undefined) {
      this.#addFinding({ what, isGood: true });
      return;
    }
    const result = this.#describeError(error, { step: "read" });
    const advice = await this.#suggestApiVersion(seeds, apiVersion, error);
    this.#addFinding({ what, ...result, advice: advice ?? result.advice });
  }

  /** Retries the read with the other API version, and suggests that version if it succeeds. */
  async #suggestApiVersion(
    seeds: readonly string[],
    triedVersion: ApiVersion,
    error: unknown,
  ): Promise<string | undefined> {
    const kind = TikvError.is(error) ? error.kind : undefined;
    if (kind !== "unsupported" && kind !== "keyspace-not-found") return undefined;
    const otherVersion = triedVersion === 2 ? 1 : 2;
    if (await this.#tryRead(seeds, otherVersion) !== undefined) return undefined;
    if (kind === "keyspace-not-found") {
      return "the stores use API version 1, without keyspaces: omit --keyspace";
    }
    const option = otherVersion === 2 ? "v2" : "v1, or v1ttl if storage.enable-ttl is set";
    return `--api-version does not match storage.api-version of the stores: use ${option}`;
  }

  async #tryRead(seeds: readonly string[], apiVersion: ApiVersion): Promise<unknown> {
    const keyspace = apiVersion === 2 ? this.#options.keyspace : undefined;
    try {
      const client = await connect([...seeds], { ...this.#options, apiVersion, keyspace });
      try {
        await (this.#isTxn ? await client.snapshot() : client.raw).get(PROBE_KEY);
      } finally {
        await client.close();
      }
      return undefined;
    } catch (error) {
      return error;
    }
  }

  #describeError(
    error: unknown,
    context: Pick<CheckContext, "step" | "usesTls">,
  ): Pick<Finding, "answer" | "isGood" | "advice"> {
    const { tls, addressMap } = this.#options;
    const advice = findHint(error, {
      ...context,
      hasTls: tls !== undefined,
      hasCertificate: tls?.cert !== undefined,
      hasAddressMap: addressMap !== undefined,
      hasEarlierFailures: this.findings.some(({ isGood }) => !isGood),
    });
    return { answer: error instanceof Error ? error.message : String(error), isGood: false, advice };
  }
}

/** Normalizes a PD address, which may be a URL or lack a port, to `host:port`. */
function toHostPort(url: string): string {
  const [address = url] = parsePdAddresses(url).addresses;
  return address;
}

async function printFindings(findings: readonly Finding[], args: CommandLine, print: Print): Promise<void> {
  if (args.isJson) {
    for (const finding of findings) await print(formatJson(finding));
    return;
  }
  const rows = findings.map((finding) => [
    !finding.isGood ? "BAD" : finding.advice === undefined ? "ok" : "WARN",
    finding.what,
    finding.says,
    finding.dialled,
    finding.answer,
  ]);
  await print(formatTable(["", "what", "says", "dialled", "answer"], rows));
  for (const advice of new Set(findings.map((finding) => finding.advice))) {
    if (advice === undefined) continue;
    const context = new Set(findings.filter((finding) => finding.advice === advice).map(({ what }) => what));
    await print(`\n${escapeUnprintable(`${[...context].join(", ")}: ${advice}`)}`);
  }
}

/** Reports the age of the GC safe point, and barriers that block GC or retain old MVCC versions. */
async function checkGcState(
  client: Client,
  { isTxn }: { readonly isTxn: boolean },
): Promise<Omit<Finding, "dialled" | "isGood">[]> {
  const { txnSafePoint, gcSafePoint, barriers } = await client.pd.safePoints.state();
  const globalBarriers = (await fetchGlobalBarriers(client)).map((barrier) => ({
    ...barrier,
    isGlobal: true,
  }));
  const allBarriers = [...barriers.map((barrier) => ({ ...barrier, isGlobal: false })), ...globalBarriers];
  const nowMs = physicalMsOf(await client.pd.timestamp());
  const ageOf = (ts: Timestamp): number => Math.max(0, nowMs - physicalMsOf(ts));
  const blockingBarriers = allBarriers.filter(({ ts, ttlMs }) =>
    ttlMs > 0 && (ts <= txnSafePoint || ageOf(ts) > STALE_BARRIER_MS)
  );
  const hasRun = physicalMsOf(gcSafePoint) > 0;
  // A cluster with only raw data needs no GC.
  const isGcOverdue = hasRun
    ? ageOf(gcSafePoint) > STALE_SAFE_POINT_MS && blockingBarriers.length === 0
    : isTxn;
  return [
    {
      what: "GC safe point",
      says: formatTime(gcSafePoint),
      answer: hasRun ? `${formatDuration(ageOf(gcSafePoint))} old` : "GC has never run",
      advice: isGcOverdue
        ? "old versions accumulate: schedule GC, such as tikv gc --keep 24h --every 10m"
        : undefined,
    },
    ...blockingBarriers.map(({ name, ts, ttlMs, isGlobal }) => ({
      what: `GC barrier ${name}${isGlobal ? " (global)" : ""}`,
      says: formatTime(ts),
      answer: `${ts <= txnSafePoint ? "blocks GC" : "holds history"}, ${formatDuration(ageOf(ts))} old, ${
        ttlMs === Infinity ? "never expires" : `expires in ${formatDuration(ttlMs)}`
      }`,
      advice: `GC cannot pass it: resume the job that set it, or delete it with pd.safePoints.deleteBarrier(${
        isGlobal ? "name, { isGlobal: true }" : ""
      })`,
    })),
  ];
}

/** A healthy change feed or backup advances its barrier every minute. */
const STALE_BARRIER_MS = 3_600_000;
const STALE_SAFE_POINT_MS = 7 * 86_400_000;
