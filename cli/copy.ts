// SPDX-License-Identifier: Apache-2.0
// `tikv copy`: a range of one cluster into another, which then follows it.

import {
  type ChangeEvent,
  type Client,
  connect,
  type Entry,
  type HeldHistory,
  keyAfter,
  KeyMap,
  TikvError,
  type Timestamp,
} from "../mod.ts";
import { crc64 } from "../src/bytes/crc64.ts";
import { type KeyRange, toRange } from "../src/bytes/key_range.ts";
import { utf8Encode } from "../src/bytes/utf8.ts";
import { NULL_KEYSPACE_ID } from "../src/codec/keyspace.ts";
import { UsageError } from "./arguments.ts";
import { withEntries } from "./checksum.ts";
import { type CopyState, readCopyState, writeCopyState } from "./copy_state.ts";
import { durationOf, showDuration, showMoment } from "./duration.ts";
import { showBytes } from "./encoding.ts";
import { InputError } from "./input.ts";
import { InterruptedError, withInterrupt } from "./interrupt.ts";
import { type CommandLine, connectOptionsOf, textOf } from "./options.ts";
import { json, type Print } from "./output.ts";
import { Status } from "./progress.ts";
import { rangeOf } from "./range.ts";
import type { ClientWork } from "./work.ts";

/** Copies what is there, compares both, and goes on with what changes until Ctrl-C, or with `--once` not. */
export function copy(line: CommandLine): ClientWork {
  const to = textOf(line, "to");
  if (to === undefined) {
    throw new UsageError("copy needs --to HOST:PORT, the placement driver of the other cluster");
  }
  const keepMs = durationOf(line, "keep") ?? KEEP_MS;
  return async (source, print) => {
    const target = await connect(to, { ...await targetOptionsOf(line, to), mode: "txn" });
    try {
      const range = toRange(rangeOf(line) ?? {});
      const bounds = [range.start, range.end].map((key) => showBytes(key, "escaped")).join('" to "');
      const [from, into] = [placeOf(source), placeOf(target)];
      if (from === into) {
        throw new InputError(
          `both addresses are of the same data, cluster ${from}: nothing is copied ` +
            "(of two playgrounds, start one with --cluster-id 2)",
        );
      }
      const what = `"${bounds}" from cluster ${from} to ${into}`;
      return await new Copy({ line, source, target, range, what, keepMs, print }).run();
    } finally {
      await target.close();
    }
  };
}

/** The cluster, and the keyspace if its keys have one. */
function placeOf({ clusterId, pd }: Client): string {
  const { keyspaceId } = pd.gcSteps.scope;
  return keyspaceId === NULL_KEYSPACE_ID ? `${clusterId}` : `${clusterId} keyspace ${keyspaceId}`;
}

/** As for the first cluster, but that the address may have a keyspace of its own. */
async function targetOptionsOf(line: CommandLine, to: string): Promise<Parameters<typeof connect>[1]> {
  const { keyspace, ...options } = await connectOptionsOf(line);
  return to.includes("keyspace") ? options : { ...options, keyspace };
}

interface CopyOptions {
  readonly line: CommandLine;
  readonly source: Client;
  readonly target: Client;
  readonly range: KeyRange;
  readonly what: string;
  readonly keepMs: number;
  readonly print: Print;
}

class Copy {
  readonly #options: CopyOptions;
  readonly #status = new Status();
  readonly #path: string | undefined;
  #state: CopyState | undefined;
  #savedAt = 0;

  constructor(options: CopyOptions) {
    this.#options = options;
    this.#path = textOf(options.line, "state");
  }

  async run(): Promise<number> {
    const { what } = this.#options;
    this.#state = this.#path === undefined ? undefined : await readCopyState(this.#path, what);
    try {
      return await withInterrupt((signal) => this.#run(signal));
    } catch (error) {
      const how = this.#isTooLate(error)
        ? `what has changed since is not known any more: remove "${this.#path}" and begin anew with --replace`
        : await this.#pause();
      if (error instanceof InterruptedError) throw new InterruptedError(`stopped: ${how}`);
      console.error(`tikv: the copy has ended: ${how}`);
      throw error;
    } finally {
      this.#status.end();
    }
  }

  /** Whether garbage collection has passed what the next run would begin with as well. */
  #isTooLate(error: unknown): boolean {
    return this.#path !== undefined && TikvError.is(error) && error.kind === "snapshot-too-old";
  }

  /** Saves how far it is, and lets PD keep what the next run needs. */
  async #pause(): Promise<string> {
    const { source, keepMs } = this.#options;
    if (this.#path === undefined || this.#state === undefined) return "there is no --state to go on from";
    await this.#save(true);
    try {
      await source.pd.gc.setBarrier({
        name: this.#waitingName,
        ts: this.#state.doneTs ?? this.#state.ts,
        ttlMs: keepMs,
      });
      return `the same command goes on, within ${showDuration(keepMs)}`;
    } catch {
      return "the same command goes on, soon: PD could not be told to keep the history";
    }
  }

  get #waitingName(): string {
    return `tikv-copy-${crc64(utf8Encode(this.#options.what)).toString(16)}`;
  }

  async #run(signal: AbortSignal): Promise<number> {
    const { source, keepMs } = this.#options;
    if (this.#state === undefined) {
      await this.#assertFollowable(signal);
      await this.#assertFree();
    }
    const ts = this.#state?.ts ?? await source.pd.timestamp();
    const { what, range } = this.#options;
    this.#state ??= { what, ts, next: range.start, cursor: undefined, doneTs: undefined };
    if (this.#state.next !== undefined) {
      await using history = await source.holdHistory({ ts, ttlMs: keepMs, signal });
      await this.#copyMoment(AbortSignal.any([signal, history.signal]));
      return await this.#follow(signal, history);
    }
    return await this.#follow(signal);
  }

  /** Not every range, and no old store, can be followed: that is found out before anything is removed or written. */
  async #assertFollowable(signal: AbortSignal): Promise<void> {
    const { source, range } = this.#options;
    const enough = AbortSignal.timeout(PROBE_MS);
    try {
      for await (const _ of source.changes(range, { signal: AbortSignal.any([signal, enough]) })) return;
    } catch (error) {
      if (error !== enough.reason) throw error;
    }
  }

  /** What is there would be mixed with the copy. */
  async #assertFree(): Promise<void> {
    const { target, range, line } = this.#options;
    const snapshot = await target.snapshot();
    // The first request that the stores of the other cluster get.
    await snapshot.scanKeys(range, { limit: 1 }).toArray().catch((error) => {
      if (!TikvError.is(error) || error.kind !== "unsupported") throw error;
      const how = "its keys need --to 'tikv://HOST:PORT?keyspaceName=NAME' if it has API version 2";
      throw new InputError(`the other cluster refuses to be read: ${how} (${error.message})`);
    });
    for await (const keys of snapshot.scanKeys(range).pages()) {
      if (line.values.replace !== true) {
        const seen = showBytes(keys[0] ?? new Uint8Array(), "typed");
        throw new InputError(
          `the other cluster has keys there, such as ${seen}: say --replace to remove them`,
        );
      }
      await target.transaction((txn) => keys.forEach((key) => txn.delete(key)));
    }
  }

  async #copyMoment(signal: AbortSignal): Promise<void> {
    const { source, target, range } = this.#options;
    const state = this.#state;
    if (state === undefined) return;
    const snapshot = await source.snapshot({ ts: state.ts, cacheBytes: 0 });
    let entries = 0;
    const rest = { start: state.next ?? range.start, end: range.end };
    for await (const page of snapshot.scan(rest, { signal }).pages()) {
      for (const chunk of chunksOf(page)) {
        await target.transaction((txn) => chunk.forEach(({ key, value }) => txn.put(key, value)));
        entries += chunk.length;
        const last = chunk.at(-1);
        if (last !== undefined) this.#state = { ...state, next: keyAfter(last.key) };
        await this.#save(false);
        this.#status.show(`copied: ${entries} entries`);
      }
    }
    this.#state = { ...state, next: undefined };
    await this.#save(true);
  }

  /** Applies changes in their order, several transactions in one, and compares once it has caught up. */
  async #follow(signal: AbortSignal, history?: HeldHistory): Promise<number> {
    const { source, range, line, keepMs } = this.#options;
    const state = this.#state;
    if (state === undefined) return 0;
    const goal = await source.pd.timestamp();
    let isCompared = false;
    let waiting: ChangeEvent[] = [];
    let bytes = 0;
    let count = 0;
    let hasBegun = false;
    const since = state.cursor ?? state.ts;
    for await (const event of source.changes(range, { since, signal, historyTtlMs: keepMs })) {
      waiting.push(event);
      for (const { key, value } of event.changes) bytes += key.length + (value?.length ?? 0);
      if (event.kind === "transaction" && bytes < BATCH_BYTES) continue;
      // From now on the reading itself keeps the history that it needs.
      if (!hasBegun) {
        hasBegun = true;
        await history?.release();
        await source.pd.gc.deleteBarrier(this.#waitingName);
      }
      count += waiting.filter(({ kind }) => kind === "transaction").length;
      await this.#apply(waiting);
      // Another transaction may have the same timestamp.
      const doneTs = (event.kind === "resolved" ? event.ts : event.ts - 1n) as Timestamp;
      this.#state = { ...state, cursor: event.cursor, doneTs };
      waiting = [];
      bytes = 0;
      await this.#save(false);
      this.#status.show(`follows: ${count} transactions, up to ${showMoment(event.ts)}`);
      if (isCompared || event.kind !== "resolved" || event.ts < goal) continue;
      isCompared = true;
      const isEqual = await this.#compare(event.ts, signal);
      if (line.values.once === true || !isEqual) {
        await this.#save(true);
        return isEqual ? 0 : DIFFERENT;
      }
    }
    return 0;
  }

  async #apply(events: readonly ChangeEvent[]): Promise<void> {
    const latest = new KeyMap<Uint8Array | undefined>();
    for (const { changes } of events) for (const { key, value } of changes) latest.set(key, value);
    if (latest.size === 0) return;
    await this.#options.target.transaction((txn) => {
      for (const [key, value] of latest) {
        if (value === undefined) txn.delete(key);
        else txn.put(key, value);
      }
    });
  }

  /** Nothing is applied meanwhile, so that the copy stands still at the moment. */
  async #compare(ts: Timestamp, signal: AbortSignal): Promise<boolean> {
    const { source, target, range, line, print } = this.#options;
    const [there, here] = await Promise.all([
      sumOf(source, range, { ts, signal }),
      sumOf(target, range, { ts: undefined, signal }),
    ]);
    const isEqual = there.entries === here.entries && there.checksum === here.checksum;
    this.#status.end();
    if (line.isJson) await print(json({ isEqual, timestamp: ts, source: there, target: here }));
    else if (isEqual) {
      await print(`equal at ${showMoment(ts)}: ${here.entries} entries, checksum ${here.checksum}`);
    } else {
      const seen = ({ entries, checksum }: Sum): string => `${entries} entries with checksum ${checksum}`;
      await print(`different at ${showMoment(ts)}: ${seen(there)} here, ${seen(here)} there`);
    }
    return isEqual;
  }

  async #save(isUrgent: boolean): Promise<void> {
    const now = performance.now();
    if (this.#path === undefined || this.#state === undefined) return;
    if (!isUrgent && now - this.#savedAt < SAVE_MS) return;
    this.#savedAt = now;
    await writeCopyState(this.#path, this.#state);
  }
}

/** Parts of a page that are small enough for one transaction. */
function* chunksOf(page: readonly Entry[]): Generator<readonly Entry[], void> {
  let start = 0;
  let bytes = 0;
  for (const [index, { key, value }] of page.entries()) {
    bytes += key.length + value.length;
    if (bytes < BATCH_BYTES) continue;
    yield page.slice(start, index + 1);
    start = index + 1;
    bytes = 0;
  }
  if (start < page.length) yield page.slice(start);
}

interface Sum {
  readonly entries: number;
  readonly checksum: bigint;
}

async function sumOf(
  client: Client,
  range: KeyRange,
  { ts, signal }: { readonly ts: Timestamp | undefined; readonly signal: AbortSignal },
): Promise<Sum> {
  const snapshot = await client.snapshot({ ts, cacheBytes: 0 });
  let entries = 0;
  let checksum = 0n;
  for await (const page of snapshot.scan(range, { signal }).pages()) {
    entries += page.length;
    checksum = withEntries(checksum, page);
  }
  return { entries, checksum };
}

const BATCH_BYTES = 1 << 20;
const SAVE_MS = 2_000;
/** Refusals come at once; the first word of a large range may take longer. */
const PROBE_MS = 5_000;
const KEEP_MS = 3_600_000;
/** As for a comparison that did not hold. */
const DIFFERENT = 1;
