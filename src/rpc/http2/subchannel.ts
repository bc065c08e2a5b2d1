// SPDX-License-Identifier: Apache-2.0

import type { Clock, Random } from "../../async/time/clock.ts";
import { TikvError } from "../../errors.ts";
import type { Observer } from "../../observe/events.ts";
import type { ConnectionId } from "../transport.ts";
import { ConnectionLost } from "./connection_lost.ts";
import type { SessionConfig, SessionOwner } from "./session.ts";
import { Http2ClientSession } from "./session.ts";

export interface SubchannelWaiter {
  /**
   * Whether the call may be sent before the connection is established. It must be a read, because a failed
   * dial is reported as not executed.
   */
  readonly isRead?: boolean;
  /** Called when the call is queued. `start()` or `reject()` follows later. */
  onQueued?(): void;
  /**
   * Opens the call's stream. Returns false if the session cannot accept it; the subchannel then dials a new
   * connection.
   */
  start(session: Http2ClientSession): boolean;
  /** Fails the call because no connection is available. */
  reject(connectionError: ConnectionLost, connection: ConnectionId | undefined): void;
}

export interface SubchannelConfig {
  readonly address: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: Observer;
  readonly maxWaitingCalls: number;
  /** Called when a dial starts; the returned callback receives its outcome. */
  readonly watchDial?: ((address: string) => (failure: Error | undefined) => void) | undefined;
  /** Returns the options of a new session, with a new connection version. */
  readonly sessionConfig: () => SessionConfig;
}

/**
 * A logical connection to an address, as in gRPC: its current session, older draining sessions, and the
 * waiting calls.
 *
 * Waiting calls share one dial and fail together if it fails. The first redial is immediate; later ones back
 * off from 100 ms to 3 s. A call during the backoff fails fast with the last dial's error, so that its caller
 * can decide whether to wait or try another store.
 */
export class Subchannel implements SessionOwner {
  readonly #config: SubchannelConfig;
  /** In FIFO order. */
  readonly #waiters: Set<SubchannelWaiter> = new Set();
  readonly #sessions: Set<Http2ClientSession> = new Set();
  /** Callbacks from `watchDial`. */
  readonly #dialCallbacks = new Map<Http2ClientSession, (failure: Error | undefined) => void>();
  #currentSession: Http2ClientSession | undefined;
  #failures = 0;
  #retryAt = 0;
  #dialedAt = 0;
  #disconnectedAt: number | undefined;
  // Set during a client-initiated close, so that `connection` events do not report an error.
  #isClosing = false;
  readonly #drainedSessions = new WeakSet<Http2ClientSession>();
  #lastFailure: { readonly connectionError: ConnectionLost; readonly id: ConnectionId } | undefined;
  /** The peer's stream window when the latest connection became ready; 0 before the first. */
  firstWindowBytes = 0;

  constructor(config: SubchannelConfig) {
    this.#config = config;
  }

  get sessions(): Iterable<Http2ClientSession> {
    return this.#sessions;
  }

  /** The pending step of the current dial, if any. */
  get dialStage(): string | undefined {
    return this.#currentSession?.dialStage;
  }

  get waitingCalls(): number {
    return this.#waiters.size;
  }

  /** Returns whether the subchannel has no sessions, waiters or backoff state. */
  isDisposable(): boolean {
    return this.#sessions.size === 0 && this.#waiters.size === 0 && this.#failures === 0;
  }

  /** Starts the call on the current session, or queues it until one is ready. */
  submit(waiter: SubchannelWaiter): void {
    const session = this.#currentSession;
    if (session !== undefined && this.#waiters.size === 0 && session.canOpen() && waiter.start(session)) {
      return;
    }
    if (this.#waiters.size >= this.#config.maxWaitingCalls) {
      const error = new TikvError(
        "overloaded",
        `Request queue is full: ${this.#waiters.size} requests are waiting for the connection`,
      );
      waiter.reject(new ConnectionLost(error.message, { cause: error }), undefined);
      return;
    }
    if (this.#currentSession !== undefined) {
      this.#waiters.add(waiter);
      waiter.onQueued?.();
    } else if (this.#lastFailure !== undefined && this.#now() < this.#retryAt) {
      waiter.reject(this.#lastFailure.connectionError, this.#lastFailure.id);
    } else {
      this.#waiters.add(waiter);
      const dialing = this.#dial();
      if (dialing.canOpenEarly && waiter.isRead && this.#waiters.delete(waiter)) waiter.start(dialing);
      else waiter.onQueued?.();
    }
  }

  /** Removes a cancelled call from the queue. */
  dequeue(waiter: SubchannelWaiter): void {
    this.#waiters.delete(waiter);
  }

  /** Closes the sessions whose version is at most `version`. Waiting calls trigger a new dial. */
  closeSessions(version: number, connectionError: ConnectionLost): void {
    const wasClosing = this.#isClosing;
    this.#isClosing = true;
    for (const session of [...this.#sessions]) {
      if (session.id.version <= version) session.close(connectionError);
    }
    this.#isClosing = wasClosing;
  }

  /** Rejects the waiting calls and closes all sessions. */
  close(connectionError: ConnectionLost): void {
    this.#isClosing = true;
    this.#rejectAll(connectionError, undefined);
    for (const session of [...this.#sessions]) session.finish(connectionError);
  }

  onCapacity(session: Http2ClientSession): void {
    if (session !== this.#currentSession) return;
    for (const waiter of this.#waiters) {
      if (!session.canOpen()) return;
      this.#waiters.delete(waiter);
      if (waiter.start(session)) continue;
      this.#waiters.add(waiter);
      if (this.#currentSession === undefined) this.#dial();
      return;
    }
  }

  onStateChange(session: Http2ClientSession, reason: string | undefined): void {
    const { state } = session;
    if (state === "connecting") return;
    const { address, observer } = this.#config;
    const connection = session.id.version;
    if (state === "ready") {
      const now = this.#now();
      const durationMs = now - this.#dialedAt;
      const outageMs = this.#disconnectedAt === undefined ? undefined : now - this.#disconnectedAt;
      this.#disconnectedAt = undefined;
      observer({ type: "connection", address, state, connection, durationMs, outageMs });
    } else {
      const isError = state === "closed" && !this.#isClosing && !this.#drainedSessions.has(session);
      if (state === "draining") this.#drainedSessions.add(session);
      if (isError) this.#disconnectedAt ??= this.#now();
      observer({ type: "connection", address, state, reason, connection, isError });
    }
    this.#dialCallbacks.get(session)?.(session.connectionError);
    this.#dialCallbacks.delete(session);
    if (state === "ready") {
      this.firstWindowBytes = session.windowBytes;
      this.#failures = 0;
      this.#lastFailure = undefined;
      this.onCapacity(session);
      return;
    }
    if (state === "closed") this.#sessions.delete(session);
    if (session !== this.#currentSession) return;
    this.#currentSession = undefined;
    if (session.connectionError !== undefined && !session.wasReady) {
      this.#onDialFailed(session, session.connectionError);
    } else if (this.#waiters.size > 0) this.#dial();
  }

  #dial(): Http2ClientSession {
    const session = new Http2ClientSession(this.#config.sessionConfig(), this);
    this.#currentSession = session;
    this.#sessions.add(session);
    this.#dialedAt = this.#now();
    const { address, observer, watchDial } = this.#config;
    observer({ type: "connection", address, state: "connecting", connection: session.id.version });
    if (watchDial !== undefined) this.#dialCallbacks.set(session, watchDial(address));
    return session;
  }

  #onDialFailed(session: Http2ClientSession, connectionError: ConnectionLost): void {
    this.#failures++;
    this.#lastFailure = { connectionError, id: session.id };
    this.#retryAt = this.#now() + redialBackoffMs(this.#failures, this.#config.random);
    this.#rejectAll(connectionError, session.id);
  }

  #rejectAll(connectionError: ConnectionLost, connection: ConnectionId | undefined): void {
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const waiter of waiters) waiter.reject(connectionError, connection);
  }

  #now(): number {
    return this.#config.clock.now();
  }
}

/** Returns the redial backoff: 0 after the first failure, then exponential with ±20% jitter. */
export function redialBackoffMs(failures: number, random: Random): number {
  if (failures <= 1) return 0;
  const base = Math.min(MAX_BACKOFF_MS, BASE_BACKOFF_MS * BACKOFF_FACTOR ** (failures - 2));
  return base * (0.8 + 0.4 * random.next());
}

// client-go's values, except that the first retry is immediate.
const BASE_BACKOFF_MS = 100;
const BACKOFF_FACTOR = 1.6;
const MAX_BACKOFF_MS = 3000;
