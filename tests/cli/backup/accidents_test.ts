// SPDX-License-Identifier: Apache-2.0
// Injects cluster, process, clock and file faults in random order. Every restore, also from an off-site copy,
// must match a model or fail with an error that explains why. The one exception is a copy that has no file from
// after a silent loss was detected: it must report the time as unconfirmed. Runs on the playground, or on the
// TiKV in TIKV_CLUSTER_DIR, whose servers it restarts and whose clock it advances by hours.
// TIKV_SEED sets the seed, and TIKV_BACKUP_ROUNDS how often each fault is injected.

import assert from "node:assert/strict";
import { cp, readdir, readFile, rename, rm, truncate } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { scanSegment } from "../../../cli/backup/segment_scan.ts";
import { type Client, connect, physicalMsOf, TikvError, type Timestamp, timestampOf } from "../../../mod.ts";
import { hex } from "../../../src/bytes/hex.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { LocalCluster } from "../../../tools/cluster/local_cluster.ts";
import { poll } from "../../../tools/cluster/poll.ts";
import type { RuntimeName } from "../../../tools/runtimes.ts";
import {
  assertExit,
  type CliProcess,
  delayedCommit,
  deleteRangeDirectly,
  fileNamesIn,
  flipBit,
  historyIds,
  jumpingClock,
  readManifest,
  shiftHostClock,
  startCli,
  stateOf,
  untilRestorable,
  upload,
} from "../../helpers/backup_fixture.ts";
import { type CliResult, temporaryFiles, tikv } from "../../helpers/command_line.ts";

const { TIKV_CLUSTER_DIR: FOLDER, TIKV_SEED: SEED = "1", TIKV_BACKUP_ROUNDS: ROUNDS = "1" } = process.env;
const PREFIX = "accident/";
const CAUSE =
  /is in a gap[^]*(?:The log has a gap|missing|damaged)|is outside the|is missing|is damaged|no complete snap/;
const HOUR_MS = 3_600_000;
const MONTH_MS = 720 * HOUR_MS;

type State = Map<string, string>;

/** The history of the source, computed from the test's own actions. */
class Model {
  readonly #events: { fromTs: Timestamp; toTs: Timestamp; apply(state: State): void }[] = [];

  /**
   * Records an event that took effect at `fromTs`, or at an unknown timestamp between `fromTs` and `toTs`.
   */
  add([fromTs, toTs = fromTs]: [Timestamp, Timestamp?], apply: (state: State) => void): void {
    this.#events.push({ fromTs, toTs, apply });
    this.#events.sort((a, b) => Number(a.toTs - b.toTs));
  }

  /** Returns a model with the events up to `ts`. */
  fork(ts: Timestamp): Model {
    const model = new Model();
    model.#events.push(...this.#events.filter(({ toTs }) => toTs <= ts));
    return model;
  }

  /** The timestamps just before and at the end of each state change. */
  get times(): bigint[] {
    return this.#events.flatMap(({ fromTs, toTs }) => [fromTs - 1n, toTs]);
  }

  stateAt(ts: bigint, bound: "fromTs" | "toTs" = "toTs"): State {
    const state: State = new Map();
    for (const event of this.#events) if (event[bound] <= ts) event.apply(state);
    return state;
  }

  matches(
    actual: readonly string[],
    ts: bigint,
    isCompared: (entry: string) => boolean = () => true,
  ): boolean {
    return (["toTs", "fromTs"] as const).some((bound) =>
      this.#entriesAt(ts, bound).filter(isCompared).join() === actual.filter(isCompared).join()
    );
  }

  assertEqual(actual: readonly string[], ts: bigint): void {
    if (!this.matches(actual, ts)) assert.deepEqual(actual, this.#entriesAt(ts, "toTs"), `at ${ts}`);
  }

  #entriesAt(ts: bigint, bound: "fromTs" | "toTs"): string[] {
    return [...this.stateAt(ts, bound)].sort(([a], [b]) => a < b ? -1 : 1)
      .map(([key, value]) => `${key}=${hex(utf8Encode(value))}`);
  }
}

/** A cluster whose data directories can be copied and restored while it is stopped. */
interface Source {
  readonly disks: readonly string[];
  readonly apiVersion: "v1" | "v1ttl" | "v2";
  start(): Promise<readonly string[]>;
  stop(): Promise<void>;
  /** Makes PD's clock jump forward to `ts`. */
  setClock(ts: Timestamp): Promise<void>;
  /** Puts PD's wall clock behind `nowTs`, so that the physical time of its timestamps stands still. */
  setClockBack(nowTs: Timestamp): Promise<void>;
}

function createSource(dataDir: string): Source {
  if (FOLDER === undefined) {
    let cluster: Playground | undefined;
    const clock = jumpingClock();
    return {
      disks: [dataDir],
      apiVersion: "v1",
      start: async () =>
        (cluster = await Playground.start({ dataDir, clock, dataMode: "txn", ports: {} })).pdAddresses,
      stop: async () => await cluster?.close(),
      setClock: (ts) => Promise.resolve(void (clock.offsetMs = physicalMsOf(ts) - Date.now())),
      setClockBack: () => Promise.resolve(void (clock.offsetMs -= HOUR_MS)),
    };
  }
  const cluster = new LocalCluster(FOLDER);
  const servers = [...cluster.members, ...cluster.stores];
  return {
    disks: servers.map(({ path }) => path),
    apiVersion: cluster.spec.apiVersion,
    async start(): Promise<readonly string[]> {
      for (const server of servers) if (server.isStopped) await server.start();
      await cluster.ready();
      return cluster.pdAddresses;
    },
    async stop(): Promise<void> {
      for (const server of servers.toReversed()) await server.stop();
    },
    async setClock(ts): Promise<void> {
      const url = `http://${cluster.pdAddresses[0]?.replace("http://", "")}/pd/api/v1/admin/reset-ts`;
      const response = await fetch(url, { method: "POST", body: JSON.stringify({ tso: String(ts) }) });
      assert.equal(response.status, 200, await response.text());
    },
    // PD sees only that its last timestamp is ahead of the wall clock (`UpdateTimestamp` in pkg/tso/tso.go).
    setClockBack(nowTs): Promise<void> {
      return this.setClock(nowTs + timestampOf(HOUR_MS) as Timestamp);
    },
  };
}

class Drill implements AsyncDisposable {
  readonly outcomes = { exact: 0, rejected: 0, chosen: 0, unconfirmed: 0 };
  readonly #random = new SeededRandom(Number(SEED));
  #model = new Model();
  /** The histories that ended when an image was put back. Only the off-site copy still has them. */
  readonly #abandonedModels: { readonly model: Model; readonly endTs: Timestamp }[] = [];
  readonly #offsite: string;
  /** A state that the off-site copy has restored, and that later uploads must not destroy. */
  #uploaded: { readonly ts: bigint; readonly state: readonly string[] } | undefined;
  /** The files with a flipped bit. No name can protect a copy from these. */
  readonly #damagedNames = new Set<string>();
  /** A change that the log missed in the current fault, and the files that existed once that was detected. */
  #loss: { readonly ts: Timestamp; readonly prefix: string; readonly names: readonly string[] } | undefined;
  readonly #source: Source;
  readonly #directory: string;
  #connection: { readonly client: Client; readonly at: readonly string[] } | undefined;
  #count = 0;

  constructor(file: (name: string) => string) {
    this.#source = createSource(file("data"));
    this.#directory = file("backup");
    this.#offsite = file("offsite");
  }

  get #client(): Client {
    return this.#connection?.client ?? assert.fail();
  }

  get #command(): string[] {
    return [...this.#connection?.at ?? [], "backup", this.#directory, "--prefix", PREFIX];
  }

  async run(rounds: number): Promise<void> {
    await this.#connect();
    await this.#write();
    await this.#catchUp();
    await this.#upload();
    const faults = Object.entries(this.#faults);
    for (
      const [name, injectFault] of this.#shuffled(Array.from({ length: rounds }, () => faults).flat())
    ) {
      try {
        await cp(this.#directory, `${this.#directory}.before`, { recursive: true });
        await this.#write();
        await injectFault();
        await this.#audit();
        await this.#write();
        await this.#catchUp();
        await this.#audit();
        await this.#upload({ isInterrupted: true });
        if (this.#loss !== undefined) await this.#restore(this.#offsite, this.#loss.ts);
        this.#loss = undefined;
        await this.#upload({ isPlain: this.#pick([true, false]) });
        await rm(`${this.#directory}.before`, { recursive: true });
      } catch (cause) {
        throw new Error(`After "${name}"`, { cause });
      }
    }
    for (const ts of this.#model.times) await this.#restore(this.#directory, ts);
    assertExit(await tikv(...this.#command, "--once", "--snapshot", "--retain", "0s", "--hold-gc", "0s"), 0);
    assertExit(await tikv("backup", "verify", this.#directory), 0);
  }

  readonly #faults: Record<string, () => Promise<void>> = {
    "kill, and an image of the running backup put back": async () => {
      const [directory, image] = [this.#directory, `${this.#directory}.running`];
      await using cli = await this.#start(...this.#pick([[], ["--snapshot-every", "1s"]]));
      await untilRestorable(directory, await this.#write(), cli);
      await upload(directory, image);
      await untilRestorable(directory, await this.#write(), cli);
      await this.#write();
      await delay(this.#random.next() * 1_500);
      await cli.kill();
      await this.#restore(directory, "latest");
      await this.#upload();
      // In place, because an image keeps the directory's inode.
      for (const name of await readdir(directory)) await rm(join(directory, name), { recursive: true });
      await upload(image, directory);
      await rm(image, { recursive: true });
      await this.#upload();
    },
    "full disk": async () => {
      await this.#write(4_000);
      const options = { maxFileBlocks: 1 + this.#randomInt(4) };
      await using cli = await startCli(
        [...this.#command, "--once", ...this.#pick([[], ["--snapshot"]])],
        options,
      );
      assert.equal(await cli.exited, 3, cli.output);
    },
    "bit flip": async () => {
      const name = this.#pick(await this.#fileNames());
      await flipBit(join(this.#directory, name), this.#random.next());
      if (!name.startsWith("manifest")) this.#damagedNames.add(name);
    },
    "range deletion past a stopped backup": () => this.#deleteRange({ ignoreBackups: true }),
    "range deletion with a stopped backup": () => this.#deleteRange({}),
    "range deletion with a running backup": async () => {
      await using cli = await this.#start(...this.#pick([[], ["--snapshot-every", "1s"]]));
      await untilRestorable(this.#directory, await this.#write(), cli);
      await this.#write();
      await this.#deleteRange({});
      await delay(this.#random.next() * 1_500);
    },
    "range deletion by another client": async () => {
      // Only the next snapshot can detect this deletion.
      const loss = await this.#delete((prefix) => deleteRangeDirectly(this.#client, prefix));
      await this.#catchUp("--snapshot");
      this.#loss = { ...loss, names: await this.#fileNames() };
    },
    "late commit": async () => {
      await using cli = await this.#start();
      await untilRestorable(this.#directory, await this.#client.pd.timestamp(), cli);
      const key = `late/${this.#count++}`;
      const { ts, commit } = await delayedCommit(this.#client, PREFIX + key);
      await untilRestorable(this.#directory, await this.#write(), cli);
      await commit();
      this.#model.add([ts], (state) => state.set(key, "late"));
      await poll(
        "the gap is recorded",
        // Not only in the manifest, which the audit may destroy.
        async () => {
          const { logs } = await readManifest(this.#directory);
          const { name = "" } = logs.findLast(({ entries }) => entries > 0) ?? {};
          const { coverageRecords } = await scanSegment(this.#directory, name);
          return coverageRecords.some(({ gaps }) => gaps.some(({ fromTs }) => fromTs === ts - 1n));
        },
      );
      this.#loss = { ts, prefix: `${key}=`, names: await this.#fileNames() };
    },
    "source put back from a disk copy": async () => {
      const savedState = this.#model.stateAt(await this.#client.pd.timestamp());
      const [fromTs, toTs] = await this.#putImageBack([]);
      this.#model.add([fromTs, toTs], (state) => {
        state.clear();
        for (const [key, value] of savedState) state.set(key, value);
      });
    },
    "source and directory put back from one image": async () => {
      // The image has the open tail of a running backup.
      await using cli = await this.#start();
      await untilRestorable(this.#directory, await this.#write(), cli);
      await cli.kill();
      const imageTs = await this.#client.pd.timestamp();
      const [endTs] = await this.#putImageBack([this.#directory]);
      this.#abandonedModels.push({ model: this.#model, endTs });
      this.#model = this.#model.fork(imageTs);
      await this.#upload();
    },
    "directory lost, and a new backup started": async () => {
      const lost = `${this.#directory}.lost`;
      await rename(this.#directory, lost);
      assertExit(await tikv(...this.#command, "--once"), 0, /of this range had reached/);
      // Until it expires, the first backup would delay range deletions.
      await tikv(...this.#connection?.at ?? [], "backup", lost, "--once", "--snapshot", "--hold-gc", "0s");
      await rm(lost, { recursive: true });
    },
    "directory lost, and its off-site copy continued": async () => {
      await this.#catchUp(...this.#pick([[], ["--snapshot"]]));
      await rm(this.#directory, { recursive: true });
      await upload(this.#offsite, this.#directory);
      const [id = ""] = await historyIds(this.#directory);
      assertExit(await tikv("backup", "rebuild", this.#directory, "--history", id), 0);
      await rm(join(this.#directory, "set-aside"), { recursive: true, force: true });
    },
    "PD's clock jumps backward, then forward": async () => {
      const oldestTs = (await readManifest(this.#directory)).snapshots[0]?.ts;
      await this.#source.setClockBack(await this.#client.pd.timestamp());
      await this.#write();
      await this.#catchUp("--snapshot");
      await this.#source.setClock(await this.#client.pd.timestamp() + timestampOf(2 * HOUR_MS) as Timestamp);
      await this.#catchUp("--retain", "1h");
      assert.equal((await readManifest(this.#directory)).snapshots[0]?.ts, oldestTs);
      assertExit(await tikv("backup", "status", this.#directory), 1, /in the future/);
    },
    "the host's clock jumps backward, then forward": async () => {
      const oldestTs = (await readManifest(this.#directory)).snapshots[0]?.ts;
      for (
        const [offsetMs, alarm] of [[-MONTH_MS, /in the future/], [MONTH_MS, /exceeds --max-lag/]] as const
      ) {
        using _clock = shiftHostClock(offsetMs);
        await this.#write();
        await this.#catchUp("--retain", "7d", ...offsetMs < 0 ? ["--snapshot"] : []);
        assert.equal((await readManifest(this.#directory)).snapshots[0]?.ts, oldestTs);
        assertExit(await tikv("backup", "status", this.#directory, "--max-lag", "1h"), 1, alarm);
      }
    },
  };

  /**
   * Takes an image of the source and of `directories`, backs up and uploads another commit, and puts the image
   * back. Returns the timestamps before and after that.
   */
  async #putImageBack(directories: readonly string[]): Promise<[Timestamp, Timestamp]> {
    await this.#whileStopped(directories, (disk) => cp(disk, `${disk}.image`, { recursive: true }));
    await this.#write();
    await this.#catchUp(...this.#pick([[], ["--snapshot"]]));
    await this.#upload();
    const fromTs = await this.#client.pd.timestamp();
    await this.#whileStopped(
      directories,
      (disk) => rm(disk, { recursive: true }).then(() => rename(`${disk}.image`, disk)),
    );
    // The restored PD's TSO may be behind the timestamps that PD issued before the restore.
    const nowTs = await this.#client.pd.timestamp();
    if (nowTs <= fromTs) await this.#source.setClock(fromTs + timestampOf(10_000) as Timestamp);
    const toTs = await poll("PD passes its earlier time", async () => {
      const ts = await this.#client.pd.timestamp();
      return ts > fromTs && ts;
    });
    return [fromTs, toTs];
  }

  /**
   * Copies the directory off-site, and checks that the copy still restores what it did before. A plain copy
   * overwrites files; the other kind is the off-site recipe.
   */
  async #upload({ isInterrupted = false, isPlain = true } = {}): Promise<void> {
    const existing = await fileNamesIn(this.#offsite).catch((): string[] => []);
    const isCopied = (name: string): boolean =>
      existing.includes(name)
        ? isPlain && !this.#damagedNames.has(name)
        : isPlain || !/^(?:live|manifest)/.test(name);
    const share = isInterrupted ? this.#pick([0.2, 0.5]) : 1;
    await upload(
      this.#directory,
      this.#offsite,
      (name) => isCopied(name) && this.#random.next() < share,
    );
    const ids = await historyIds(this.#offsite);
    if (this.#uploaded !== undefined) {
      const { ts, state } = this.#uploaded;
      let isKept = false;
      for (const id of ids) {
        const outcome = await this.#restoreHistory(this.#offsite, ts, ["--history", id, "--skip-damaged"]);
        // A gap that was found since then rightly ends a window.
        isKept = "state" in outcome
          ? outcome.state.join() === state.join()
          : /The log has a gap/.test(outcome.cause);
        if (isKept) break;
      }
      assert.ok(isKept, `the off-site copy has lost ${ts}`);
    }
    const outcome = await this.#restoreHistory(this.#offsite, "latest", ["--history", ids[0] ?? ""]);
    if ("state" in outcome) this.#uploaded = outcome;
    else assert.ok(isInterrupted, outcome.cause);
    if (!isInterrupted) await this.#restore(this.#offsite, this.#pick(this.#model.times));
  }

  /** Restores from the backup directory, and from a copy of it with one additional fault. */
  async #audit(): Promise<void> {
    const [directory, before, copy] = [
      this.#directory,
      `${this.#directory}.before`,
      `${this.#directory}.copy`,
    ];
    await cp(directory, copy, { recursive: true });
    const names = await this.#fileNames();
    const [mutableFiles, sealedFiles] = [true, false].map((isMutable) =>
      names.filter((name) => /^(?:tail|live|manifest)/.test(name) === isMutable)
    );
    const corruptPath = join(copy, this.#pick(names));
    await this.#pick([
      () => flipBit(corruptPath, this.#random.next()),
      () => truncate(corruptPath, this.#randomInt(600)),
      () => rm(corruptPath),
      // An interrupted transfer.
      () =>
        Promise.all(
          (sealedFiles ?? []).filter(() => this.#random.next() < 0.2).map((name) => rm(join(copy, name))),
        ),
      // A copy taken during a backup run: the manifest and the tail are older, or newer, than the other
      // files.
      async () => {
        for (const name of mutableFiles ?? []) await rm(join(copy, name));
        await upload(before, copy, (name) => /^(?:tail|live|manifest)/.test(name));
      },
      async () => {
        const earlierFiles = await readdir(before);
        for (const name of sealedFiles ?? []) if (!earlierFiles.includes(name)) await rm(join(copy, name));
      },
    ])();
    for (const from of [directory, copy]) {
      const { times } = this.#model;
      for (const until of ["latest", this.#pick(times.slice(-8)), this.#pick(times)]) {
        await this.#restore(from, until);
      }
    }
    await rm(copy, { recursive: true });
  }

  /** Restores from any history. Returns the restored timestamp, or undefined if the restore is rejected. */
  async #restore(directory: string, until: bigint | string): Promise<bigint | undefined> {
    const flags = this.#pick([[], ["--skip-damaged"]]);
    let outcome = await this.#restoreHistory(directory, until, flags);
    if ("cause" in outcome && /pass --history/.test(outcome.cause)) {
      const id = this.#pick(await historyIds(directory));
      outcome = await this.#restoreHistory(directory, until, [...flags, "--history", id]);
      this.outcomes.chosen++;
    }
    return "ts" in outcome ? outcome.ts : undefined;
  }

  async #restoreHistory(
    directory: string,
    until: bigint | string,
    flags: readonly string[],
  ): Promise<{ ts: bigint; state: string[] } | { cause: string }> {
    const target = `accident-restore/${this.#count++}/`;
    const args = ["--until", String(until), "--to-prefix", target, "--json", ...flags];
    const result = await tikv(...this.#connection?.at ?? [], "restore", directory, ...args);
    const state = await stateOf(this.#client, target);
    if (result.code !== 0) {
      assertExit(
        result,
        2,
        flags.includes("--history") ? CAUSE : RegExp(`${CAUSE.source}|has \\d+ histories`),
      );
      assert.deepEqual(state, []);
      this.outcomes.rejected++;
      return { cause: result.err };
    }
    const ts = BigInt(JSON.parse(result.out).timestamp);
    assert.ok(until === "latest" || ts === until);
    // An abandoned history has no state after its end.
    const models = directory === this.#offsite
      ? this.#abandonedModels.filter(({ endTs }) => ts <= endTs)
      : [];
    if (directory === this.#offsite && await this.#isUnawareOfLoss(state, ts)) {
      assert.match(result.err, /no later snapshot has confirmed this time/);
      this.outcomes.unconfirmed++;
      return { ts, state };
    }
    if (!models.some(({ model }) => model.matches(state, ts))) this.#model.assertEqual(state, ts);
    this.outcomes.exact++;
    return { ts, state };
  }

  /** Whether a state is wrong only in the keys of the current loss, of which no off-site file can know. */
  async #isUnawareOfLoss(state: readonly string[], ts: bigint): Promise<boolean> {
    const loss = this.#loss;
    if (loss === undefined || this.#model.matches(state, ts)) return false;
    const { gaps } = await readManifest(this.#directory);
    const laterNames = (await this.#fileNames()).filter((name) => !loss.names.includes(name));
    for (const name of await fileNamesIn(this.#offsite)) {
      const content = await readFile(join(this.#offsite, name), "latin1");
      const hasRecord = RegExp(`"cause": ?"[^}]*"toTs": ?"${gaps.at(-1)?.toTs}"`).test(content);
      if (hasRecord || laterNames.includes(name)) return false;
    }
    return this.#model.matches(state, ts, (entry) => !entry.startsWith(loss.prefix));
  }

  /**
   * Runs the backup once, and again with --snapshot if the error requires it. The latest state must then be
   * restorable.
   */
  async #catchUp(...args: string[]): Promise<void> {
    const nowTs = await this.#client.pd.timestamp();
    const runOnce = (...extraArgs: string[]): Promise<CliResult> =>
      tikv(...this.#command, "--once", ...args, ...extraArgs);
    const result = await runOnce();
    assertExit(/Pass --snapshot/.test(result.err) ? await runOnce("--snapshot") : result, 0);
    assert.ok((await this.#restore(this.#directory, "latest") ?? 0n) >= nowTs);
  }

  #start(...args: string[]): Promise<CliProcess> {
    const runtime = this.#pick<RuntimeName>(["deno", "bun", "node"]);
    return startCli([...this.#command, ...args], { runtime });
  }

  /** Commits one transaction with puts and deletes under several key prefixes. */
  async #write(valueLength: number = 8): Promise<Timestamp> {
    const text = (): string =>
      Array.from({ length: valueLength }, () => this.#randomInt(36).toString(36)).join("");
    const writes = new Map<string, string | undefined>();
    for (let group = 0; group < 3; group++) {
      writes.set(`${group}/${this.#randomInt(6)}`, undefined).set(`${group}/${this.#randomInt(6)}`, text());
    }
    const txn = await this.#client.begin({ commit: "2pc" });
    for (const [key, value] of writes) {
      if (value === undefined) txn.delete(PREFIX + key);
      else txn.put(PREFIX + key, value);
    }
    await txn.commit();
    // Resolves the secondary locks, which a range deletion would orphan.
    await stateOf(this.#client, PREFIX);
    const ts = txn.commitTs ?? assert.fail();
    this.#model.add([ts], (state) => {
      for (const [key, value] of writes) {
        if (value === undefined) state.delete(key);
        else state.set(key, value);
      }
    });
    return ts;
  }

  async #deleteRange(options: { readonly ignoreBackups?: boolean }): Promise<void> {
    const method = this.#pick(["delete", "destroy"] as const);
    await this.#delete(async (prefix) => {
      await this.#client.ranges[method]({ prefix }, options).catch(async (error) => {
        if (!TikvError.is(error) || error.kind !== "misuse") throw error;
        await this.#catchUp();
        await this.#client.ranges[method]({ prefix });
      });
    });
  }

  /** Returns the deleted prefix, and a timestamp just after the deletion. */
  async #delete(remove: (prefix: string) => Promise<void>): Promise<{ ts: Timestamp; prefix: string }> {
    const group = `${this.#randomInt(3)}/`;
    const fromTs = await this.#client.pd.timestamp();
    await remove(PREFIX + group);
    const toTs = await this.#client.pd.timestamp();
    this.#model.add([fromTs, toTs], (state) => {
      for (const key of state.keys()) if (key.startsWith(group)) state.delete(key);
    });
    return { ts: toTs, prefix: group };
  }

  async #connect(): Promise<void> {
    const [addresses, { apiVersion }] = [await this.#source.start(), this.#source];
    const client = await connect(addresses, { apiVersion, dataMode: "txn", timeoutMs: 120_000 });
    this.#connection = {
      client,
      at: ["--pd", addresses.join(), "--api-version", apiVersion, "--timeout-ms", "120000"],
    };
  }

  async #whileStopped(directories: readonly string[], work: (disk: string) => Promise<void>): Promise<void> {
    await this.#client.close();
    await this.#source.stop();
    for (const disk of [...this.#source.disks, ...directories]) await work(disk);
    await this.#connect();
  }

  async #fileNames(): Promise<string[]> {
    return await fileNamesIn(this.#directory);
  }

  #randomInt(limit: number): number {
    return Math.floor(this.#random.next() * limit);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#randomInt(items.length)] ?? assert.fail();
  }

  #shuffled<T>(items: readonly T[]): T[] {
    return items.map((item) => ({ item, order: this.#random.next() })).sort((a, b) => a.order - b.order)
      .map(({ item }) => item);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#connection?.client.close();
    if (FOLDER === undefined) await this.#source.stop();
  }
}

test(
  `after any fault, a restore matches the model or is rejected (seed ${SEED})`,
  { timeout: 3_600_000 },
  async (t) => {
    await using file = await temporaryFiles();
    await using drill = new Drill(file);
    await drill.run(Number(ROUNDS));
    const { exact, rejected, chosen, unconfirmed } = drill.outcomes;
    t.diagnostic(
      `${exact} exact restores, ${unconfirmed} inexact and unconfirmed, ${rejected} rejected, ` +
        `${chosen} of them for a choice of history`,
    );
    assert.ok(exact > 20 && rejected > 0);
  },
);
