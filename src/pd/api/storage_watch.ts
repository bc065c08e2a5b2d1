// SPDX-License-Identifier: Apache-2.0
// Changes of the storage of PD as they happen. One stream carries them; when it breaks, or another member
// leads, the next one begins behind the last revision that was told.

import * as compact from "../../../gen/compact.ts";
import { ErrorType, Event_EventType, type WatchResponse } from "../../../gen/meta_storagepb_pb.ts";
import { withCallerFrames } from "../../async/operation/caller_frames.ts";
import { Deadline } from "../../async/time/deadline.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { copyTree } from "../../bytes/ownership.ts";
import { TikvError } from "../../errors.ts";
import { errorOfConnect, once } from "../connection/channel.ts";
import { actionOf, isUncoded, PdCompactedError } from "../errors.ts";
import type { PdLink } from "../connection/link.ts";
import { waitBeforeRetry } from "../pd_wait.ts";
import type { PdStorageChange, PdStorageRevision, StorageCalls, StorageRange } from "./storage_calls.ts";

/** What is watched. */
export interface StorageWatch {
  /** Of the public call, such as `"pd.storage.watch"`. */
  readonly name: string;
  readonly range: StorageRange;
  readonly afterRevision: bigint | undefined;
  readonly withPrevious: boolean;
  readonly signal: AbortSignal | undefined;
}

/** The changes of a range, one revision after the other, until the signal is aborted or PD's client closes. */
export async function* watchStorage(
  link: PdLink,
  calls: StorageCalls,
  watch: StorageWatch,
): AsyncGenerator<PdStorageRevision, void> {
  const { clock } = link.environment;
  const whole = link.operation(watch.name, new Deadline(clock, Infinity, watch.signal));
  let held: ReturnType<typeof link.scope.hold> | undefined;
  link.options.idleness?.hold();
  try {
    held = link.scope.hold(whole.deadline.signal);
    const deadline = new Deadline(clock, Infinity, held.signal);
    let after = watch.afterRevision;
    for (;;) {
      // Each round is for itself: the waits of the last one are over.
      const operation = whole.fork({ deadline });
      // Whoever answers this leads PD, and can be reached.
      const current = await calls.revision({ deadline, operation });
      const stream = new WatchStream(link, calls, { watch, deadline, after: after ?? current });
      try {
        for (;;) {
          const reply = await next(stream, operation);
          if (reply === undefined) break;
          yield* revisionsOf(reply, watch.withPrevious);
          // Only what the caller has come back from is behind it.
          stream.after = reply.events.at(-1)?.kv?.modRevision ?? stream.after;
        }
      } finally {
        stream.close();
      }
      after = stream.after;
    }
  } catch (error) {
    throw withCallerFrames(whole.fail(error));
  } finally {
    held?.release();
    link.options.idleness?.release();
  }
}

/** The next answer; undefined when the stream is to be opened anew. */
async function next(stream: WatchStream, operation: Operation): Promise<WatchResponse | undefined> {
  try {
    return await stream.next();
  } catch (error) {
    operation.deadline.throwIfExpired(WHAT);
    if (!canGoOn(error)) throw error;
    // A new leader may be asked at once; a stream that broke as soon as it was there may break again.
    if (stream.isMoved || stream.hasAnswered) return undefined;
    await waitBeforeRetry(operation, error);
    return undefined;
  }
}

function canGoOn(error: unknown): boolean {
  // The caller was too slow for what came in: PD has it still.
  if (TikvError.is(error) && error.kind === "overloaded") return true;
  return actionOf(error) !== "fail" || isUncoded(error);
}

interface WatchStreamOptions {
  readonly watch: StorageWatch;
  readonly deadline: Deadline;
  readonly after: bigint;
}

/** A stream to the member that leads PD when it is opened. */
class WatchStream {
  /** Everything up to this revision has been told. */
  after: bigint;
  /** Another member leads now. */
  isMoved = false;
  hasAnswered = false;
  readonly #link: PdLink;
  readonly #calls: StorageCalls;
  readonly #address: string;
  readonly #deadline: Deadline;
  readonly #controller = new AbortController();
  readonly #stops: (() => void)[];
  readonly #replies: AsyncIterator<WatchResponse>;

  constructor(link: PdLink, calls: StorageCalls, { watch, deadline, after }: WatchStreamOptions) {
    this.after = after;
    this.#link = link;
    this.#calls = calls;
    this.#address = link.members.current.leader.address;
    this.#deadline = new Deadline(deadline.clock, Infinity, this.#controller.signal);
    this.#stops = [
      deadline.onExpired(WHAT, (reason) => this.#controller.abort(reason)),
      // A member that lost its lead may be cut off from the others, and tell nothing any more.
      link.members.onLeader(({ address }) => {
        this.isMoved = true;
        this.#controller.abort(
          new TikvError("connection", `Cannot ${WHAT}: the PD leader is now ${address}`),
        );
      }),
    ];
    this.#replies = this.#open(watch);
  }

  /** The next answer. It waits as long as nothing changes. */
  async next(): Promise<WatchResponse> {
    const reply = this.#deadline.race(this.#replies.next(), WHAT);
    const stopPulse = this.#pulse();
    try {
      const { done, value } = await reply;
      if (done === true) throw this.#lost("PD ended the stream");
      this.hasAnswered = true;
      return this.#checked(value);
    } catch (error) {
      throw errorOfConnect(error, compact.MetaStorage_Watch, this.#address);
    } finally {
      stopPulse();
    }
  }

  close(): void {
    for (const stop of this.#stops) stop();
    this.#controller.abort(new TikvError("connection", "The watch was closed"));
  }

  async *#open({ range, withPrevious }: StorageWatch): AsyncGenerator<WatchResponse, void> {
    const { clusterId } = this.#link.header;
    const request = {
      header: { clusterId },
      key: range.key,
      rangeEnd: range.rangeEnd,
      startRevision: this.after + 1n,
      prevKv: withPrevious,
    };
    const { message } = await this.#link.channel.connect(this.#address).stream(
      compact.MetaStorage_Watch,
      this.#controller.signal,
      undefined,
      undefined,
      once(request),
    );
    yield* message;
  }

  /**
   * PD forgets old revisions, so a watch that is quiet for long has to know a newer one from which it could go
   * on. What PD had reached a whole interval ago, and has told no change of since, is such a one.
   */
  #pulse(): () => void {
    const { clock } = this.#link.environment;
    let asked: bigint | undefined;
    const beat = (): ReturnType<typeof clock.timer> =>
      clock.timer(QUIET_MS, () => {
        if (asked !== undefined && asked > this.after) this.after = asked;
        asked = undefined;
        this.#calls.revision({ deadline: this.#deadline.within(QUIET_MS / 2) }).then((revision) => {
          asked = revision;
        }, () => {
          // The next one may be answered. Until then the watch goes on from where it would have.
        });
        timer = beat();
      }, { background: true });
    let timer = beat();
    return () => timer.cancel();
  }

  #checked(reply: WatchResponse): WatchResponse {
    const error = reply.header?.error;
    if (error === undefined || error.type === ErrorType.OK) return reply;
    if (error.type === ErrorType.DATA_COMPACTED) {
      const { compactRevision: oldest } = reply;
      const seen =
        `history before revision ${oldest} was compacted, but the watch needs everything after ${this.after}`;
      throw new PdCompactedError(`Cannot ${WHAT} at ${this.#address}: ${seen}`, oldest);
    }
    // The watch of the member itself has failed, not what was asked.
    throw this.#lost(`PD returned ${error.message}`);
  }

  #lost(seen: string): TikvError {
    return new TikvError("connection", `Cannot ${WHAT} at ${this.#address}: ${seen}`);
  }
}

/** An answer has whole revisions: all that was changed at once comes at once. */
function* revisionsOf({ events }: WatchResponse, withPrevious: boolean): Generator<PdStorageRevision, void> {
  let revision: bigint | undefined;
  let changes: PdStorageChange[] = [];
  for (const { type, kv, prevKv } of events) {
    if (kv === undefined) continue;
    if (revision !== undefined && kv.modRevision !== revision) {
      yield { revision, changes };
      changes = [];
    }
    revision = kv.modRevision;
    changes.push(copyTree({
      key: kv.key,
      value: type === Event_EventType.DELETE ? undefined : kv.value,
      ...(withPrevious ? { previous: prevKv?.value } : {}),
    }));
  }
  if (revision !== undefined) yield { revision, changes };
}

const WHAT = "watch the storage of PD";
/** PD keeps revisions for an hour (`defaultAutoCompactionRetention` in `server/config/config.go` at a186e0cc). */
const QUIET_MS = 600_000;
