// SPDX-License-Identifier: Apache-2.0
// `tikv playground --data-dir` under SIGKILL and on a full disk. The runtimes share one data directory.
// `TIKV_KILLS=200` sets the number of kills, and `TIKV_SEED` their timing.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, watch } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { type Client, codec, connect } from "../../mod.ts";
import { systemClock } from "../../src/async/time/clock.ts";
import { Playground, SeededRandom } from "../../src/playground/mod.ts";
import { runtimeBinary, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

const KILL_COUNT = Number(process.env["TIKV_KILLS"] ?? 3);
const SEED = Number(process.env["TIKV_SEED"] ?? 1);
const RUNTIMES = ["bun", "node", "deno"] as const;
const COMMAND = fileURLToPath(new URL("../../tools/playground.ts", import.meta.url));
const NUMBER_CODECS = { key: codec.utf8, value: codec.json<number>() };
const PROTOCOLS = ["2pc", "async", "auto"] as const;
const ACCOUNTS = ["account/a", "account/z"] as const;
const SLOTS = 8;
/** Large enough that the log is compacted every few writes. */
const SLOT_BYTES = 100_000;

interface Server extends AsyncDisposable {
  readonly pid: number;
  /** PD's address; undefined if the process ended before it listened. */
  readonly address: Promise<string | undefined>;
  readonly exited: Promise<{ readonly code: number | null; readonly stderr: string }>;
  kill(): void;
}

/** Starts `tikv playground`, with a file size limit in 512-byte blocks. */
async function serve(
  runtime: typeof RUNTIMES[number],
  dataDir: string,
  fileSizeLimitBlocks = "unlimited",
): Promise<Server> {
  const child = spawn("sh", [
    "-c",
    `trap "" XFSZ; ulimit -f ${fileSizeLimitBlocks}; exec "$@"`,
    "sh",
    await runtimeBinary(runtime),
    ...SCRIPT_ARGUMENTS[runtime],
    COMMAND,
    ...["--data-dir", dataDir, "--pd-port", "0", "--api-version", "v2", "--split", "account/m"],
  ], { stdio: ["ignore", "pipe", "pipe"] });
  let [stdout, stderr] = ["", ""];
  child.stderr.on("data", (data) => stderr += data);
  const exited = once(child, "close").then(([code]) => ({ code, stderr }));
  const listening = new Promise<string | undefined>((resolve) =>
    child.stdout.on("data", (data) => {
      stdout += data;
      if (stdout.includes("For development only")) resolve(/pd-1 +(\S+)/.exec(stdout)?.[1]);
    })
  );
  const kill = (): void => void child.kill("SIGKILL");
  return {
    pid: child.pid ?? 0,
    address: Promise.race([listening, exited.then(() => undefined)]),
    exited,
    kill,
    [Symbol.asyncDispose]: async () => {
      kill();
      await exited;
    },
  };
}

async function connectTo(server: Server, timeoutMs = 60_000): Promise<Client> {
  const address = await server.address ?? assert.fail((await server.exited).stderr);
  return await connect(address, { apiVersion: 2, dataMode: "mixed", timeoutMs });
}

/** The acknowledged writes. Each writer numbers its writes from 1. */
interface AcknowledgedWrites {
  readonly transfers: number[];
  rawWrites: number;
  storageWrites: number;
  lastTs: bigint;
}

function slotValue(write: number): Uint8Array {
  const value = new Uint8Array(SLOT_BYTES).fill(write % 251);
  new DataView(value.buffer).setUint32(0, write);
  return value;
}

/** Returns the writers. Each call of a writer performs one write and records it once it is acknowledged. */
function writers(client: Client, acked: AcknowledgedWrites, signal: AbortSignal): (() => Promise<void>)[] {
  return [
    ...PROTOCOLS.map((commit, writer) => async () => {
      const write = (acked.transfers[writer] ?? 0) + 1;
      await client.transaction(async (txn) => {
        const numbers = txn.sub("", NUMBER_CODECS);
        for (const [index, account] of ACCOUNTS.entries()) {
          const key = `${account}/${writer}`;
          numbers.put(key, (await numbers.get(key) ?? 0) + (index === 0 ? -write : write));
        }
        numbers.put(`history/${writer}/${String(write).padStart(8, "0")}`, write);
      }, { commit, signal, mode: writer === 2 ? "pessimistic" : "optimistic" });
      acked.transfers[writer] = write;
    }),
    async () => {
      const write = acked.rawWrites + 1;
      await client.raw.put(`slot/${write % SLOTS}`, slotValue(write), { signal });
      acked.rawWrites = write;
    },
    async () => {
      await client.pd.storage.put("/counter", String(acked.storageWrites + 1), { signal });
      acked.storageWrites++;
      acked.lastTs = await client.pd.timestamp({ signal });
    },
  ];
}

/** Checks that every acknowledged write is stored. Each writer's in-flight write may be stored too. */
async function verify(client: Client, acked: AcknowledgedWrites): Promise<void> {
  const checkWriteCount = (storedCount: number, acknowledged: number): number => {
    assert.ok(
      storedCount === acknowledged || storedCount === acknowledged + 1,
      `${storedCount} of ${acknowledged} writes`,
    );
    return storedCount;
  };
  const now = await client.pd.timestamp();
  assert.ok(now > acked.lastTs);
  // Resolves the locks of the previous client without waiting for their TTL.
  await client.gc(now, { waitMs: 0 });
  const snapshot = (await client.snapshot()).sub("", NUMBER_CODECS);
  for (const [writer, acknowledged] of acked.transfers.entries()) {
    const history = (await snapshot.scan({ prefix: `history/${writer}/` }).toArray()).map(({ value }) =>
      value
    );
    const count = acked.transfers[writer] = checkWriteCount(history.length, acknowledged);
    assert.deepEqual(history, Array.from({ length: count }, (_, index) => index + 1));
    const [from = 0, to = 0] = await Promise.all(ACCOUNTS.map((key) => snapshot.get(`${key}/${writer}`)));
    assert.deepEqual([from + to, to], [0, count * (count + 1) / 2]);
  }
  const slots = (await client.raw.scan({ prefix: "slot/" }).toArray()).map(({ value }) => value);
  const writes = slots.map((value) => new DataView(value.buffer, value.byteOffset).getUint32(0));
  const last = acked.rawWrites = checkWriteCount(Math.max(0, ...writes), acked.rawWrites);
  assert.equal(slots.length, Math.min(last, SLOTS));
  for (const [index, write] of writes.entries()) {
    assert.ok(write > last - SLOTS);
    assert.deepEqual(slots[index], slotValue(write));
  }
  const counter = Number(new TextDecoder().decode(await client.pd.storage.get("/counter")));
  acked.storageWrites = checkWriteCount(counter, acked.storageWrites);
}

test(`no acknowledged write is lost when the playground is killed ${KILL_COUNT} times (seed ${SEED})`, async (t) => {
  await using file = await temporaryFiles();
  const dataDir = file("data");
  const tempWalPath = join(dataDir, "playground.wal.tmp");
  const random = new SeededRandom(SEED);
  const acked: AcknowledgedWrites = {
    transfers: PROTOCOLS.map(() => 0),
    rawWrites: 0,
    storageWrites: 0,
    lastTs: 0n,
  };
  let [kills, killsDuringCompaction] = [0, 0];
  for (;; kills++) {
    const runtime = RUNTIMES[kills % RUNTIMES.length] ?? "deno";
    await using server = await serve(runtime, dataDir);
    if (kills % 10 === 9) {
      // Kill the server during startup or recovery.
      await new Promise<void>((resolve) => systemClock.timer(random.int(1_000), resolve));
      continue;
    }
    const client = await connectTo(server);
    try {
      await verify(client, acked);
      if (kills >= KILL_COUNT && killsDuringCompaction > 0) break;
      assert.ok(kills < KILL_COUNT + 50, "No kill interrupted a compaction");
      await assert.rejects(Playground.start({ dataDir }), new RegExp(`in use .*PID ${server.pid}`));
      const stop = new AbortController();
      const allWriters = writers(client, acked, stop.signal);
      await Promise.all(allWriters.map((write) => write()));
      const writersDone = Promise.all(allWriters.map(async (write) => {
        while (!stop.signal.aborted) await write().catch((error) => assert.ok(stop.signal.aborted, error));
      }));
      // Alternate between killing at a random time and as soon as a compaction starts.
      const watcher = watch(dataDir, () => kills % 2 === 0 && existsSync(tempWalPath) && server.kill());
      const timer = kills % 2 === 1 ? systemClock.timer(random.int(400), server.kill) : undefined;
      await Promise.race([server.exited, writersDone]).finally(() => {
        watcher.close();
        timer?.cancel();
        stop.abort();
      });
      await writersDone;
      assert.equal((await server.exited).stderr, "");
      if (existsSync(tempWalPath)) killsDuringCompaction++;
    } finally {
      await client.close({ timeoutMs: 1 }).catch(() => {});
    }
  }
  t.diagnostic(
    `${kills} kills, ${killsDuringCompaction} during compaction; ${
      JSON.stringify({ ...acked, lastTs: undefined })
    }`,
  );
});

for (const runtime of RUNTIMES) {
  test(`the playground exits on a full disk without losing an acknowledged write (${runtime})`, async () => {
    await using file = await temporaryFiles();
    const dataDir = file("data");
    await using server = await serve(runtime, dataDir, "4000");
    const client = await connectTo(server);
    const stop = new AbortController();
    const exited = server.exited.finally(() => stop.abort());
    let written = 0;
    await assert.rejects(async () => {
      for (; written < 100; written++) {
        await client.raw.put(`key/${written}`, slotValue(written), { signal: stop.signal });
      }
    }, { kind: "undetermined" });
    await client.close();
    const { code, stderr } = await exited;
    assert.equal(code, 1);
    assert.match(stderr, /^Cannot write to the data directory ".*": .*file too large/im);
    await using cluster = await Playground.start({ dataDir });
    await using reader = await connect(cluster, { timeoutMs: 60_000 });
    assert.deepEqual(await reader.raw.get(`key/${written - 1}`), slotValue(written - 1));
  });
}
