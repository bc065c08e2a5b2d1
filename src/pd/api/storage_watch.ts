// SPDX-License-Identifier: Apache-2.0
// MetaStorage watches. When the stream breaks or the PD leader changes, a new stream resumes after the last
// delivered revision.

import * as compact from "../../../gen/compact.ts";
import { ErrorType, Event_EventType, type WatchResponse } from "../../../gen/meta_storagepb_pb.ts";
import { withCallerFrames } from "../../async/operation/caller_frames.ts";
import { Deadline } from "../../async/time/deadline.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { deepCopy } from "../../bytes/ownership.ts";
import { TikvError } from "../../errors.ts";
import { createConnectTransport } from "../../rpc/connect_transport.ts";
import { fromConnectError, singleMessage } from "../connection/channel.ts";
import { actionOf, hasGenericCode, PdCompactedError, waitBeforeRetry } from "../errors.ts";
import type { PdConnection } from "../connection/connection.ts";
import type {
  MetaStorageClient,
  PdStorageChange,
  PdStorageRevision,
  StorageRange,
} from "./meta_storage_client.ts";

export interface StorageWatch {
  /** The name of the public call, such as `"pd.storage.watch"`. */
  readonly name: string;
  readonly range: StorageRange;
  readonly afterRevision: bigint | undefined;
  readonly withPrevious: boolean;
  readonly signal: AbortSignal | undefined;
}

/** Yields a range's changes by revision, until the signal aborts or the client closes. */
export async function* watchStorage(
  conn: PdConnection,
  client: MetaStorageClient,
  watch: StorageWatch,
): AsyncGenerator<PdStorageRevision, void> {
  const { clock } = conn.environment;
  const parent = conn.operation(watch.name, new Deadline(clock, Infinity, watch.signal));
  let cancelScope: ReturnType<typeof conn.scope.track> | undefined;
  conn.options.idleDetector?.hold();
  try {
    cancelScope = conn.scope.track(parent.deadline.signal);
    const deadline = new Deadline(clock, Infinity, cancelScope.signal);
    let lastRevision = watch.afterRevision;
    for (;;) {
      // Reset the backoff for each stream.
      const operation = parent.fork({ deadline });
      // Reading the current revision also locates a reachable PD leader for the stream.
      const currentRevision = await client.revision({ deadline, operation });
      const stream = new WatchStream(conn, client, {
        watch,
        deadline,
        lastRevision: lastRevision ?? currentRevision,
      });
      try {
        for (;;) {
          const response = await next(stream, operation);
          if (response === undefined) break;
          yield* groupByRevision(response, watch.withPrevious);
          // Advance only after the caller has consumed the revisions.
          stream.lastRevision = response.events.at(-1)?.kv?.modRevision ?? stream.lastRevision;
        }
      } finally {
        stream.close();
      }
      lastRevision = stream.lastRevision;
    }
  } catch (error) {
    throw withCallerFrames(parent.fail(error));
  } finally {
    cancelScope?.release();
    conn.options.idleDetector?.release();
  }
}

/** Returns the next response; undefined if the stream must be reopened. */
async function next(stream: WatchStream, operation: Operation): Promise<WatchResponse | undefined> {
  try {
    return await stream.next();
  } catch (error) {
    operation.deadline.throwIfExpired(ACTION);
    if (!canResume(error)) throw error;
    // Back off only if the stream broke before its first response and the leader is unchanged.
    if (stream.leaderChanged || stream.hasResponded) return undefined;
    await waitBeforeRetry(operation, error);
    return undefined;
  }
}

function canResume(error: unknown): boolean {
  // The receive buffer overflowed because the consumer was slow; PD still has the revisions.
  if (TikvError.is(error) && error.kind === "overloaded") return true;
  return actionOf(error) !== "fail" || hasGenericCode(error);
}

interface WatchStreamOptions {
  readonly watch: StorageWatch;
  readonly deadline: Deadline;
  readonly lastRevision: bigint;
}

/** A watch stream to the member that was PD leader when the stream was opened. */
class WatchStream {
  lastRevision: bigint;
  leaderChanged = false;
  hasResponded = false;
  readonly #conn: PdConnection;
  readonly #client: MetaStorageClient;
  readonly #address: string;
  readonly #deadline: Deadline;
  readonly #controller = new AbortController();
  readonly #cleanups: (() => void)[];
  readonly #responses: AsyncIterator<WatchResponse>;

  constructor(
    conn: PdConnection,
    client: MetaStorageClient,
    { watch, deadline, lastRevision }: WatchStreamOptions,
  ) {
    this.lastRevision = lastRevision;
    this.#conn = conn;
    this.#client = client;
    this.#address = conn.members.current.leader.address;
    this.#deadline = new Deadline(deadline.clock, Infinity, this.#controller.signal);
    this.#cleanups = [
      deadline.onExpired(ACTION, (reason) => this.#controller.abort(reason)),
      // Reopen on a leader change: the old leader may be partitioned, and would then send no more events.
      conn.members.onLeader(({ address }) => {
        this.leaderChanged = true;
        this.#controller.abort(
          new TikvError("connection", `Cannot ${ACTION}: the PD leader is now ${address}`),
        );
      }),
    ];
    this.#responses = this.#open(watch);
  }

  /** Waits for the next response, without a timeout. */
  async next(): Promise<WatchResponse> {
    const response = this.#deadline.race(this.#responses.next(), ACTION);
    const stopTracking = this.#trackRevision();
    try {
      const { done, value } = await response;
      if (done === true) throw this.#connectionError("PD ended the stream");
      this.hasResponded = true;
      return this.#checkResponse(value);
    } catch (error) {
      throw fromConnectError(error, compact.MetaStorage_Watch, this.#address);
    } finally {
      stopTracking();
    }
  }

  close(): void {
    for (const stop of this.#cleanups) stop();
    this.#controller.abort(new TikvError("connection", "The watch was closed"));
  }

  async *#open({ range, withPrevious }: StorageWatch): AsyncGenerator<WatchResponse, void> {
    const { clusterId } = this.#conn.header;
    const request = {
      header: { clusterId },
      key: range.key,
      rangeEnd: range.rangeEnd,
      startRevision: this.lastRevision + 1n,
      prevKv: withPrevious,
    };
    const { channel, options: { transport, environment: { clock }, maxResponseBytes } } = this.#conn;
    const endpoint = { address: this.#address, kind: "pd" } as const;
    const connect = channel.control(this.#address) ??
      createConnectTransport(transport, () => endpoint, { clock, maxMessageBytes: maxResponseBytes });
    const { message } = await connect.stream(
      compact.MetaStorage_Watch,
      this.#controller.signal,
      undefined,
      undefined,
      singleMessage(request),
    );
    yield* message;
  }

  /**
   * Periodically advances the resume revision of an idle watch, so that it does not fall behind compaction. A
   * revision polled one interval ago is safe to resume from, because any earlier change would have arrived by
   * now.
   */
  #trackRevision(): () => void {
    const { clock } = this.#conn.environment;
    let polledRevision: bigint | undefined;
    const schedule = (): ReturnType<typeof clock.timer> =>
      clock.timer(REVISION_POLL_MS, () => {
        if (polledRevision !== undefined && polledRevision > this.lastRevision) {
          this.lastRevision = polledRevision;
        }
        polledRevision = undefined;
        this.#client.revision({ deadline: this.#deadline.within(REVISION_POLL_MS / 2) }).then((revision) => {
          polledRevision = revision;
        }, () => {
          // Keep the old resume revision and retry in the next interval.
        });
        timer = schedule();
      }, { background: true });
    let timer = schedule();
    return () => timer.cancel();
  }

  #checkResponse(response: WatchResponse): WatchResponse {
    const error = response.header?.error;
    if (error === undefined || error.type === ErrorType.OK) return response;
    if (error.type === ErrorType.DATA_COMPACTED) {
      const { compactRevision } = response;
      const detail =
        `history before revision ${compactRevision} was compacted, but the watch needs everything after ${this.lastRevision}`;
      throw new PdCompactedError(`Cannot ${ACTION} at ${this.#address}: ${detail}`, compactRevision);
    }
    // The member's etcd watch failed; the request itself is valid.
    throw this.#connectionError(`PD returned ${error.message}`);
  }

  #connectionError(detail: string): TikvError {
    return new TikvError("connection", `Cannot ${ACTION} at ${this.#address}: ${detail}`);
  }
}

/** Groups events by revision. A revision never spans two responses. */
function* groupByRevision(
  { events }: WatchResponse,
  withPrevious: boolean,
): Generator<PdStorageRevision, void> {
  let revision: bigint | undefined;
  let changes: PdStorageChange[] = [];
  for (const { type, kv, prevKv } of events) {
    if (kv === undefined) continue;
    if (revision !== undefined && kv.modRevision !== revision) {
      yield { revision, changes };
      changes = [];
    }
    revision = kv.modRevision;
    changes.push(deepCopy({
      key: kv.key,
      value: type === Event_EventType.DELETE ? undefined : kv.value,
      ...(withPrevious ? { previous: prevKv?.value } : {}),
    }));
  }
  if (revision !== undefined) yield { revision, changes };
}

const ACTION = "watch the storage of PD";
/**
 * Well below the hour for which PD keeps revisions (`defaultAutoCompactionRetention` in
 * `server/config/config.go` at a186e0cc).
 */
const REVISION_POLL_MS = 600_000;
