// SPDX-License-Identifier: Apache-2.0
// What a watch or live query needs from the change feed: which of its keys were committed, but not in which order.
//
// Subscriptions to the same ranges share one feed. It buffers no rows and is read in the background, so no consumer
// holds back its GC barrier. It only keeps the regions subscribed; their rows go to the client's `CommitIndex`.

import { onAborted } from "../async/sync/abort.ts";
import { Deadline } from "../async/time/deadline.ts";
import { hex } from "../bytes/hex.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import type { CommitListener, Interest } from "./commit_index.ts";
import type { FeedDependencies } from "./feed_dependencies.ts";
import { type FeedHub, getOrCreateHub } from "./feed_hub.ts";
import { ReadTurn } from "./read_turn.ts";

export interface SubscriptionListener extends CommitListener {
  /** `Subscription.resolvedTs` has advanced. */
  onResolved?(): void;
  /** The feed has failed or the signal has aborted, and the subscription is closed. */
  onError(error: unknown): void;
}

/** Reports progress without rows: a resolved timestamp, or undefined once a second if the reader should poll. */
export interface ProgressSource {
  readonly startTs?: bigint;
  nextOrStall(): Promise<{ readonly ts: bigint } | undefined>;
  /** A pending `nextOrStall()` rejects. */
  close(): Promise<void>;
}

export interface SubscriptionOptions {
  /** Sorted and disjoint. */
  readonly ranges: readonly KeyRange[];
  readonly listener: SubscriptionListener;
  readonly signal: AbortSignal | undefined;
  /** Cancels only the start. */
  readonly startSignal: AbortSignal;
  /** Starts the feed, unless it is running. */
  readonly start: (signal: AbortSignal) => Promise<ProgressSource>;
}

/** Resolves once the feed covers all commits after any timestamp that is fetched from then on. */
export async function subscribe(deps: FeedDependencies, options: SubscriptionOptions): Promise<Subscription> {
  const { ranges, start, signal, startSignal } = options;
  signal?.throwIfAborted();
  const hub = getOrCreateHub(deps);
  const feeds = FEEDS.get(hub) ?? new Map<string, SharedFeed>();
  FEEDS.set(hub, feeds);
  const id = ranges.map(({ start, end }) => `${hex(start)}-${hex(end)}`).join();
  const isFirst = !feeds.has(id);
  const feed = feeds.get(id) ?? new SharedFeed(start, () => feeds.delete(id));
  feeds.set(id, feed);
  const subscription = new Subscription(deps, { feed, listener: options.listener, signal });
  const never = Deadline.never(deps.session.settings.environment.clock);
  try {
    const started = never.withSignal(startSignal).race(feed.started, START_ACTION);
    const { startTs } = await (signal ? never.withSignal(signal).race(started, START_ACTION) : started);
    if (isFirst) subscription.startTs = startTs;
    return subscription;
  } catch (error) {
    void subscription.close();
    throw error;
  }
}

/** One listener's share of a feed. */
export class Subscription {
  /** A timestamp fetched after the subscription began, if it started the feed. */
  startTs: bigint | undefined;
  readonly readTurn: ReadTurn;
  readonly #hub: FeedHub;
  readonly #feed: SharedFeed;
  readonly #listener: SubscriptionListener;
  readonly #stopAbortListener: (() => void) | undefined;
  #stopListening: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  constructor(
    deps: FeedDependencies,
    { feed, listener, signal }: Pick<SubscriptionOptions, "listener" | "signal"> & { feed: SharedFeed },
  ) {
    this.readTurn = new ReadTurn(deps);
    this.#hub = getOrCreateHub(deps);
    this.#feed = feed;
    this.#listener = listener;
    feed.members.set(this, listener);
    this.#stopAbortListener = signal && onAborted(signal, () => {
      void this.close();
      // Do not make an aborted consumer wait for PD.
      this.#closing = Promise.resolve();
      listener.onError(signal.reason);
    });
  }

  /** All commits in the ranges up to this timestamp have been reported. */
  get resolvedTs(): bigint {
    return this.#feed.resolvedTs;
  }

  /**
   * A bound on the commits that were reported before now. With async commit or 1PC, a commitTs can be ahead of PD's
   * TSO, so even a new snapshot may be older.
   */
  get maxCommitTs(): bigint {
    return this.#hub.commits.maxCommitTs;
  }

  /** Replaces the keys whose commits the listener receives. They must be within the subscribed ranges. */
  listenTo(interest: Interest | undefined): void {
    this.#stopListening?.();
    this.#stopListening = interest && this.#closing === undefined
      ? this.#hub.commits.add(this.#listener, interest)
      : undefined;
  }

  /** Emits a rate-limited warning. */
  warn(message: string, cause: unknown): void {
    this.#hub.warn(message, message, cause);
  }

  /** Idempotent. Never rejects. */
  close(): Promise<void> {
    this.#stopAbortListener?.();
    this.listenTo(undefined);
    return this.#closing ??= this.#feed.remove(this);
  }
}

class SharedFeed {
  readonly members: Map<Subscription, SubscriptionListener> = new Map();
  readonly started: Promise<ProgressSource>;
  resolvedTs = 0n;
  readonly #abortController = new AbortController();
  readonly #onEnd: () => void;
  #source: ProgressSource | undefined;

  constructor(start: SubscriptionOptions["start"], onEnd: () => void) {
    this.#onEnd = onEnd;
    this.started = start(this.#abortController.signal);
    void this.#run();
  }

  async remove(member: Subscription): Promise<void> {
    if (!this.members.delete(member) || this.members.size > 0) return;
    this.#onEnd();
    this.#abortController.abort();
    await this.#source?.close();
  }

  async #run(): Promise<void> {
    try {
      const source = this.#source = await this.started;
      if (this.#abortController.signal.aborted) return await source.close();
      for (;;) {
        const event = await source.nextOrStall();
        this.resolvedTs = event?.ts ?? this.resolvedTs;
        for (const listener of this.members.values()) {
          if (event === undefined) listener.onGap();
          else listener.onResolved?.();
        }
      }
    } catch (error) {
      for (const [member, listener] of [...this.members]) {
        void member.close();
        listener.onError(error);
      }
    }
  }
}

/** The running feeds of each client, by their ranges. */
const FEEDS = new WeakMap<FeedHub, Map<string, SharedFeed>>();
const START_ACTION = "start the change feed";
