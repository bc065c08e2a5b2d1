// SPDX-License-Identifier: Apache-2.0

import { isPromise } from "../../async/runtime.ts";
import { type Clock, microtask, type Timer } from "../../async/time/clock.ts";
import type { ConnectionId, Metadata } from "../transport.ts";
import { ConnectionLost } from "./connection_lost.ts";
import type {
  DialListener,
  EstablishedConnection,
  Http2Peer,
  Http2Stream,
  PendingDial,
  SessionLimits,
} from "./connector.ts";

export interface SessionConfig {
  readonly id: ConnectionId;
  readonly clock: Clock;
  readonly limits: SessionLimits;
  readonly dial: (listener: DialListener) => PendingDial;
}

export interface SessionCall {
  /** Delivers the stream, possibly synchronously from `Http2ClientSession.open()`. */
  onOpen(stream: Http2Stream): void;
  /** The stream could not be opened because the session was closing. Nothing was sent. */
  onOpenFailed(): void;
  /** The dial failed after the call's stream was opened early. */
  reject(connectionError: ConnectionLost, connection: ConnectionId): void;
  /** The connection was lost; the stream delivers nothing more. */
  onLost(connectionError: ConnectionLost): void;
  /** The peer raised its initial window after this stream opened. */
  onWindowUpdate(): void;
  /** Whether the call is a half-closed stream without a deadline, which the peer is about to end too. */
  readonly isEnding: boolean;
}

export interface SessionOwner {
  onStateChange(session: Http2ClientSession, reason: string | undefined): void;
  /**
   * Called when the session can open streams again: it is below the stream limit, or a ping was acknowledged.
   */
  onCapacity(session: Http2ClientSession): void;
}

/** Dialing, until the peer's SETTINGS, a failure or the connect timeout. */
interface ConnectingPhase {
  readonly t: "connecting";
  readonly dial: PendingDial;
  readonly timer: Timer;
}

/**
 * Accepts new streams. Moves to draining on GOAWAY or idle timeout, and to closed if the connection is lost.
 */
interface ReadyPhase extends EstablishedConnection {
  readonly t: "ready";
}

/** Rejects new streams while open ones continue. Closes after the last one, or if the connection is lost. */
interface DrainingPhase extends EstablishedConnection {
  readonly t: "draining";
}

/** Terminal. */
interface ClosedPhase {
  readonly t: "closed";
  readonly connectionError: ConnectionLost;
}

type SessionPhase = ConnectingPhase | ReadyPhase | DrainingPhase | ClosedPhase;

export type SessionState = SessionPhase["t"];

export const SESSION_TRANSITIONS: Readonly<Record<SessionState, readonly SessionState[]>> = {
  connecting: ["ready", "closed"],
  ready: ["draining", "closed"],
  draining: ["closed"],
  closed: [],
};

/** One HTTP/2 connection, from dial to close. */
export class Http2ClientSession {
  readonly id: ConnectionId;
  readonly #config: SessionConfig;
  readonly #owner: SessionOwner;
  readonly #clock: Clock;
  readonly #calls: Set<SessionCall> = new Set();
  #state: SessionPhase;
  /** The peer's concurrent stream limit; -1 until its SETTINGS arrive. */
  #maxStreams = -1;
  /** The peer's initial flow-control window for streams. */
  #windowBytes = Infinity;
  /** From GOAWAY: the peer did not process streams with a higher ID (RFC 9113 6.8). */
  #lastStreamId = Infinity;
  #lastReadAt = 0;
  #lastUsedAt = 0;
  /** Whether new streams must wait for a ping acknowledgement. */
  #isPingPending = false;
  #pingTimer: Timer | undefined;
  #wakeTimer: Timer | undefined;
  #lingerTimer: Timer | undefined;
  #wakeAt = Infinity;

  /** Starts dialing. `owner` is never called before the constructor returns. */
  constructor(config: SessionConfig, owner: SessionOwner) {
    this.id = config.id;
    this.#config = config;
    this.#owner = owner;
    this.#clock = config.clock;
    this.#state = this.#startDial();
  }

  get state(): SessionState {
    return this.#state.t;
  }

  /** The pending step of the dial, if any. */
  get dialStage(): string | undefined {
    return this.#state.t === "connecting" ? this.#state.dial.describeStage() : undefined;
  }

  /** Whether `open()` works although the dial is pending. */
  get canOpenEarly(): boolean {
    return this.#state.t === "connecting" && this.#state.dial.request !== undefined;
  }

  get streams(): number {
    return this.#calls.size;
  }

  get windowBytes(): number {
    return this.#windowBytes;
  }

  /** Whether the peer's SETTINGS ever arrived. */
  get wasReady(): boolean {
    return this.#maxStreams >= 0;
  }

  /** Why the session closed, if it has. */
  get connectionError(): ConnectionLost | undefined {
    return this.#state.t === "closed" ? this.#state.connectionError : undefined;
  }

  /**
   * Returns whether a stream may be opened. If an idle connection has received nothing for `pingIntervalMs`,
   * sends a ping and returns false; `onCapacity()` follows the acknowledgement. This keeps a call from
   * failing on a connection that died while idle.
   */
  canOpen(): boolean {
    if (this.#state.t !== "ready" || this.#isPingPending) return false;
    if (this.#calls.size > 0) return this.#calls.size < this.#maxStreams;
    if (this.#maxStreams <= 0) return false;
    if (this.#clock.now() - this.#lastReadAt < this.#config.limits.pingIntervalMs) return true;
    this.#isPingPending = true;
    this.#ping(this.#state.h2);
    return false;
  }

  /** Opens a stream, after `canOpen()`. Returns false if the session turns out to be closing. */
  open(call: SessionCall, headers: Metadata): boolean {
    const state = this.#state;
    let stream: Http2Stream | Promise<Http2Stream> | undefined;
    try {
      if (state.t === "ready") stream = state.opener.request(headers);
      else if (state.t === "connecting") stream = state.dial.request?.(headers);
      if (stream === undefined) return false;
    } catch {
      // The runtime detected the close or a GOAWAY before emitting its event.
      this.drain("the connection was about to close");
      return false;
    }
    this.#calls.add(call);
    this.#scheduleWake(this.#config.limits.pingIntervalMs);
    if (isPromise(stream)) this.#awaitStream(call, stream);
    else call.onOpen(stream);
    return true;
  }

  /** Called when a call's stream has closed. */
  release(call: SessionCall): void {
    const wasFull = this.#calls.size >= this.#maxStreams;
    if (!this.#calls.delete(call)) return;
    if (this.#calls.size === 0) {
      this.#lastUsedAt = this.#clock.now();
      if (this.#state.t === "draining") return this.close(DRAINED);
      this.#scheduleWake(this.#config.limits.idleCloseMs);
    }
    if (wasFull && this.#state.t === "ready") this.#owner.onCapacity(this);
  }

  /** Records activity, which postpones the next ping. */
  recordRead(stream: Http2Stream): void {
    this.#lastReadAt = this.#clock.now();
    if (this.#state.t === "ready" || this.#state.t === "draining") this.#state.opener.recordRead(stream);
  }

  /** Returns whether the peer's GOAWAY shows that it did not process this stream. */
  isBeyondGoaway(streamId: number | undefined): boolean {
    return streamId === undefined || streamId > this.#lastStreamId;
  }

  /** Returns false once the connection is unusable, even before its close event. */
  isUsable(): boolean {
    const state = this.#state;
    return (state.t === "ready" || state.t === "draining") && !state.h2.destroyed && !state.socket.destroyed;
  }

  /** Rejects new streams and closes after the last open one. */
  drain(reason: string): void {
    if (this.#state.t !== "ready") return;
    this.#transition({ ...this.#state, t: "draining" }, reason);
    if (this.#calls.size === 0) this.close(DRAINED);
  }

  /**
   * Closes the connection, after a grace period if all remaining streams are half-closed and about to end.
   */
  finish(connectionError: ConnectionLost): void {
    const isEnding = this.#calls.size > 0 && [...this.#calls].every((call) => call.isEnding);
    if (this.#state.t !== "ready" || !isEnding) return this.close(connectionError);
    this.drain(connectionError.message);
    this.#lingerTimer = this.#clock.timer(LINGER_MS, () => this.close(connectionError), { background: true });
  }

  /** Closes the connection and fails its calls. */
  close(connectionError: ConnectionLost): void {
    const state = this.#state;
    if (state.t === "closed") return;
    this.#wakeTimer?.cancel();
    this.#pingTimer?.cancel();
    this.#lingerTimer?.cancel();
    // Transition first: Bun emits the close event synchronously from destroy().
    this.#transition({ t: "closed", connectionError }, connectionError.message);
    if (state.t === "connecting") {
      state.timer.cancel();
      state.dial.cancel();
      for (const call of this.#calls) call.reject(connectionError, this.id);
      this.#calls.clear();
      return;
    }
    const destroy = (): void => {
      state.opener.destroy(connectionError);
      state.socket.destroy();
      for (const call of [...this.#calls]) call.onLost(connectionError);
      this.#calls.clear();
    };
    // Deferred: destroying a session from one of its event handlers crashes Deno.
    if (state.opener.canDestroyInMicrotask) microtask(destroy);
    else this.#clock.timer(0, destroy);
  }

  #startDial(): ConnectingPhase {
    const { connectTimeoutMs } = this.#config.limits;
    const dial = this.#config.dial({
      onConnected: (connected) => this.#onConnected(connected),
      onLost: (connectionError) => this.close(connectionError),
    });
    const timer = this.#clock.timer(connectTimeoutMs, () => {
      this.close(new ConnectionLost(`${dial.describeStage()} within ${connectTimeoutMs} ms`));
    });
    return { t: "connecting", dial, timer };
  }

  #awaitStream(call: SessionCall, pendingStream: Promise<Http2Stream>): void {
    pendingStream.then((stream) => call.onOpen(stream), () => {
      // If the connection was lost, the call has already been notified.
      if (!this.#calls.has(call)) return;
      this.drain("the connection was about to close");
      this.release(call);
      call.onOpenFailed();
    });
  }

  #onConnected({ h2, opener, socket }: EstablishedConnection): void {
    if (this.#state.t !== "connecting") return;
    this.#state.timer.cancel();
    this.#applySettings(h2);
    h2.on("remoteSettings", () => this.#applySettings(h2));
    h2.on("goaway", (code: number, lastStreamId: number) => {
      this.#lastStreamId = Math.min(this.#lastStreamId, lastStreamId);
      this.drain(`the peer sent GOAWAY with code ${code}`);
    });
    this.#lastReadAt = this.#lastUsedAt = this.#clock.now();
    this.#transition({ t: "ready", h2, opener, socket }, undefined);
    const { pingIntervalMs, idleCloseMs } = this.#config.limits;
    this.#scheduleWake(this.#calls.size > 0 ? pingIntervalMs : idleCloseMs);
  }

  #applySettings(h2: Http2Peer): void {
    const hadCapacity = this.#calls.size < this.#maxStreams;
    this.#maxStreams = h2.remoteSettings.maxConcurrentStreams ?? Infinity;
    const previousWindow = this.#windowBytes;
    this.#windowBytes = h2.remoteSettings.initialWindowSize ?? Infinity;
    if (this.#windowBytes > previousWindow) { for (const call of [...this.#calls]) call.onWindowUpdate(); }
    if (!hadCapacity && this.#state.t === "ready") this.#owner.onCapacity(this);
  }

  #transition(next: SessionPhase, reason: string | undefined): void {
    const from = this.#state.t;
    if (!SESSION_TRANSITIONS[from].includes(next.t)) throw new Error(`Cannot move from ${from} to ${next.t}`);
    this.#state = next;
    this.#owner.onStateChange(this, reason);
  }

  /**
   * Schedules the timer for both pings and the idle close. The timer is not reset on every call; when it
   * fires, it checks the elapsed time and re-arms for the remainder.
   */
  #scheduleWake(ms: number): void {
    const wakeAt = this.#clock.now() + ms;
    if (this.#wakeAt <= wakeAt || this.#state.t === "closed") return;
    this.#wakeTimer?.cancel();
    this.#wakeAt = wakeAt;
    this.#wakeTimer = this.#clock.timer(ms, () => this.#wake(), { background: true });
  }

  #wake(): void {
    this.#wakeAt = Infinity;
    const state = this.#state;
    if (state.t !== "ready" && state.t !== "draining") return;
    const { pingIntervalMs, idleCloseMs } = this.#config.limits;
    const now = this.#clock.now();
    if (this.#calls.size > 0) {
      const remainingMs = this.#lastReadAt + pingIntervalMs - now;
      if (remainingMs <= 0) this.#ping(state.h2);
      this.#scheduleWake(remainingMs > 0 ? remainingMs : pingIntervalMs);
      return;
    }
    const remainingMs = this.#lastUsedAt + idleCloseMs - now;
    // A call is waiting for the ping, so the connection is not idle.
    if (this.#isPingPending) return this.#scheduleWake(pingIntervalMs);
    if (remainingMs > 0) return this.#scheduleWake(remainingMs);
    this.drain(`it was idle for ${idleCloseMs} ms`);
  }

  #ping(h2: Http2Peer): void {
    if (this.#pingTimer !== undefined) return;
    const { pingTimeoutMs } = this.#config.limits;
    const expire = (): void => {
      this.close(new ConnectionLost(`the peer did not respond to a ping within ${pingTimeoutMs} ms`));
    };
    // If the event loop was blocked, the acknowledgement may be unread in the socket. Timers run before I/O,
    // so wait one more turn before failing.
    this.#pingTimer = this.#clock.timer(pingTimeoutMs, () => {
      this.#pingTimer = this.#clock.timer(GRACE_MS, expire, { background: true });
    }, { background: true });
    try {
      h2.ping((error) => this.#onPingAck(error));
    } catch (error) {
      this.close(new ConnectionLost("the connection was about to close", { cause: error }));
    }
  }

  #onPingAck(error: Error | null): void {
    // An error means that the session is being destroyed; its events report the cause.
    if (error !== null && error !== undefined) return;
    this.#pingTimer?.cancel();
    this.#pingTimer = undefined;
    this.#lastReadAt = this.#clock.now();
    if (!this.#isPingPending) return;
    this.#isPingPending = false;
    if (this.#state.t === "ready") this.#owner.onCapacity(this);
  }
}

/** How long half-closed streams may take to finish on close: about one round trip. */
const LINGER_MS = 100;

/** Extra time for a ping acknowledgement, enough for one turn of the event loop. */
const GRACE_MS = 5;

/** Shared, because capturing a stack trace is expensive and no call receives this error. */
const DRAINED = /* @__PURE__ */ new ConnectionLost("the connection was closed after its last call");
