// SPDX-License-Identifier: Apache-2.0

import { isPromise } from "../../async/is_promise.ts";
import { type Clock, microtask, type Timer } from "../../async/time/clock.ts";
import type { ConnectionId, Metadata } from "../transport.ts";
import { ConnectionLost } from "./connection_lost.ts";
import type { Connected, Dialing, DialListener, Http2Peer, Http2Stream, SessionLimits } from "./connector.ts";

/** What a session is made of. */
export interface SessionPlan {
  readonly id: ConnectionId;
  readonly clock: Clock;
  readonly limits: SessionLimits;
  readonly dial: (listener: DialListener) => Dialing;
}

/** A call that has a stream on a session. */
export interface SessionCall {
  /** Here is its stream, perhaps while it still asks for it. */
  opened(stream: Http2Stream): void;
  /** There is none, and nothing was sent: the session was about to end. */
  notOpened(): void;
  /** The connection is gone; nothing comes from the stream any more. */
  lost(loss: ConnectionLost): void;
  /** The peer takes more on new streams than on this one. */
  windowGrew(): void;
  /** A stream without a time limit that this side has ended: the peer is about to end it too. */
  readonly isEnding: boolean;
}

/** Hears what happens to a session. */
export interface SessionOwner {
  /** The session changed its state. */
  sessionMoved(session: Session, reason: string | undefined): void;
  /** A stream can be opened where before there was no room, or no certainty. */
  sessionHasRoom(session: Session): void;
}

/** Dialling. Ends by SETTINGS of the peer, by a failure or by the connect timeout. */
interface Connecting {
  readonly t: "connecting";
  readonly dialing: Dialing;
  readonly timer: Timer;
}

/** Takes streams. Ends by GOAWAY or idleness (draining), or by a loss. */
interface Ready extends Connected {
  readonly t: "ready";
}

/** Takes no new streams, those that are open go on. Ends with the last of them, or by a loss. */
interface Draining extends Connected {
  readonly t: "draining";
}

/** Over, for good. */
interface Closed {
  readonly t: "closed";
  readonly loss: ConnectionLost;
}

type State = Connecting | Ready | Draining | Closed;

/** The names of the states. */
export type SessionState = State["t"];

/** From each state, where a session may go. */
export const SESSION_MOVES: Readonly<Record<SessionState, readonly SessionState[]>> = {
  connecting: ["ready", "closed"],
  ready: ["draining", "closed"],
  draining: ["closed"],
  closed: [],
};

/** One HTTP/2 connection, from the dial to its end. */
export class Session {
  readonly id: ConnectionId;
  readonly #plan: SessionPlan;
  readonly #owner: SessionOwner;
  readonly #clock: Clock;
  readonly #calls: Set<SessionCall> = new Set();
  #state: State;
  /** Negative before the SETTINGS. */
  #maxStreams = -1;
  /** Bytes that the peer takes on a new stream before it makes room. */
  #windowBytes = Infinity;
  /** Streams above it were never seen by the peer (RFC 9113 6.8). */
  #lastStreamId = Infinity;
  #lastReadAt = 0;
  #lastUsedAt = 0;
  /** Waits for an answer to a ping before the next stream. */
  #isVerifying = false;
  #pingTimer: Timer | undefined;
  #wakeTimer: Timer | undefined;
  #farewellTimer: Timer | undefined;
  #wakeAt = Infinity;

  /** Starts to dial; `owner` hears how it goes, never before the constructor has returned. */
  constructor(plan: SessionPlan, owner: SessionOwner) {
    this.id = plan.id;
    this.#plan = plan;
    this.#owner = owner;
    this.#clock = plan.clock;
    this.#state = this.#connecting();
  }

  get state(): SessionState {
    return this.#state.t;
  }

  /** What a session that is not connected yet waits for. */
  get waitsFor(): string | undefined {
    return this.#state.t === "connecting" ? this.#state.dialing.describeStage() : undefined;
  }

  /** Streams that are open. */
  get streams(): number {
    return this.#calls.size;
  }

  /** The peer's flow-control window for a new stream. */
  get windowBytes(): number {
    return this.#windowBytes;
  }

  /** True from the peer's SETTINGS on. */
  get wasReady(): boolean {
    return this.#maxStreams >= 0;
  }

  /** Why the session ended; undefined before. */
  get loss(): ConnectionLost | undefined {
    return this.#state.t === "closed" ? this.#state.loss : undefined;
  }

  /**
   * Whether a stream may be opened. On a connection that was silent for long it starts a ping
   * instead and says no; the owner hears of the room when the answer is there. So the first call
   * after a pause does not fail on a connection that died meanwhile.
   */
  canOpen(): boolean {
    if (this.#state.t !== "ready" || this.#isVerifying) return false;
    if (this.#calls.size > 0) return this.#calls.size < this.#maxStreams;
    if (this.#maxStreams <= 0) return false;
    if (this.#clock.now() - this.#lastReadAt < this.#plan.limits.pingIntervalMs) return true;
    this.#isVerifying = true;
    this.#ping(this.#state.h2);
    return false;
  }

  /** Opens a stream for a call after `canOpen()`; false when the session turned out to be ending. */
  open(call: SessionCall, headers: Metadata): boolean {
    if (this.#state.t !== "ready") return false;
    let stream: Http2Stream | Promise<Http2Stream>;
    try {
      stream = this.#state.link.request(headers);
    } catch {
      // The runtime knew of the end, or of a GOAWAY, before its event came.
      this.drain("the connection was about to close");
      return false;
    }
    this.#calls.add(call);
    this.#wakeWithin(this.#plan.limits.pingIntervalMs);
    if (isPromise(stream)) this.#openSoon(call, stream);
    else call.opened(stream);
    return true;
  }

  /** The stream of the call has closed. */
  release(call: SessionCall): void {
    const wasFull = this.#calls.size >= this.#maxStreams;
    if (!this.#calls.delete(call)) return;
    if (this.#calls.size === 0) {
      this.#lastUsedAt = this.#clock.now();
      if (this.#state.t === "draining") return this.close(drained());
      this.#wakeWithin(this.#plan.limits.idleCloseMs);
    }
    if (wasFull && this.#state.t === "ready") this.#owner.sessionHasRoom(this);
  }

  /** Something arrived on a stream. */
  noteRead(stream: Http2Stream): void {
    this.#lastReadAt = this.#clock.now();
    if (this.#state.t === "ready" || this.#state.t === "draining") this.#state.link.noteRead(stream);
  }

  /** True when the peer said that it never looked at this stream. */
  isBeyondGoaway(streamId: number | undefined): boolean {
    return streamId === undefined || streamId > this.#lastStreamId;
  }

  /** False once the connection is known to be unusable, also before its end was reported. */
  isIntact(): boolean {
    const state = this.#state;
    return (state.t === "ready" || state.t === "draining") && !state.h2.destroyed && !state.socket.destroyed;
  }

  /** Takes no more streams and closes after the last of those that are open. */
  drain(reason: string): void {
    if (this.#state.t !== "ready") return;
    this.#move({ ...this.#state, t: "draining" }, reason);
    if (this.#calls.size === 0) this.close(drained());
  }

  /** Ends the connection: at once, or when the peer has ended streams on which nothing is to come any more. */
  finish(loss: ConnectionLost): void {
    const isEnding = this.#calls.size > 0 && [...this.#calls].every((call) => call.isEnding);
    if (this.#state.t !== "ready" || !isEnding) return this.close(loss);
    this.drain(loss.message);
    this.#farewellTimer = this.#clock.timer(FAREWELL_MS, () => this.close(loss), { background: true });
  }

  /** Ends the connection and every call on it. */
  close(loss: ConnectionLost): void {
    const state = this.#state;
    if (state.t === "closed") return;
    this.#wakeTimer?.cancel();
    this.#pingTimer?.cancel();
    this.#farewellTimer?.cancel();
    // Moved first: Bun reports the end from within destroy().
    this.#move({ t: "closed", loss }, loss.message);
    if (state.t === "connecting") {
      state.timer.cancel();
      state.dialing.cancel();
      return;
    }
    const destroy = (): void => {
      state.link.destroy(loss);
      state.socket.destroy();
      for (const call of [...this.#calls]) call.lost(loss);
      this.#calls.clear();
    };
    // Not from within an event of the session, there it takes Deno's process down.
    if (state.link.isDestroyedSoon) microtask(destroy);
    else this.#clock.timer(0, destroy);
  }

  #connecting(): Connecting {
    const { connectTimeoutMs } = this.#plan.limits;
    const dialing = this.#plan.dial({
      connected: (connected) => this.#connected(connected),
      lost: (loss) => this.close(loss),
    });
    const timer = this.#clock.timer(connectTimeoutMs, () => {
      this.close(new ConnectionLost(`${dialing.describeStage()} within ${connectTimeoutMs} ms`));
    });
    return { t: "connecting", dialing, timer };
  }

  #openSoon(call: SessionCall, opening: Promise<Http2Stream>): void {
    opening.then((stream) => call.opened(stream), () => {
      // After a loss the call has heard of it already.
      if (!this.#calls.has(call)) return;
      this.drain("the connection was about to close");
      this.release(call);
      call.notOpened();
    });
  }

  #connected({ h2, link, socket }: Connected): void {
    if (this.#state.t !== "connecting") return;
    this.#state.timer.cancel();
    this.#takeSettings(h2);
    h2.on("remoteSettings", () => this.#takeSettings(h2));
    h2.on("goaway", (code: number, lastStreamId: number) => {
      this.#lastStreamId = Math.min(this.#lastStreamId, lastStreamId);
      this.drain(`the peer sent GOAWAY with code ${code}`);
    });
    this.#lastReadAt = this.#lastUsedAt = this.#clock.now();
    this.#move({ t: "ready", h2, link, socket }, undefined);
    this.#wakeWithin(this.#plan.limits.idleCloseMs);
  }

  #takeSettings(h2: Http2Peer): void {
    const hadRoom = this.#calls.size < this.#maxStreams;
    this.#maxStreams = h2.remoteSettings.maxConcurrentStreams ?? Infinity;
    const before = this.#windowBytes;
    this.#windowBytes = h2.remoteSettings.initialWindowSize ?? Infinity;
    if (this.#windowBytes > before) { for (const call of [...this.#calls]) call.windowGrew(); }
    if (!hadRoom && this.#state.t === "ready") this.#owner.sessionHasRoom(this);
  }

  /** The one function that moves. */
  #move(next: State, reason: string | undefined): void {
    const from = this.#state.t;
    if (!SESSION_MOVES[from].includes(next.t)) throw new Error(`Cannot move from ${from} to ${next.t}`);
    this.#state = next;
    this.#owner.sessionMoved(this, reason);
  }

  /**
   * One timer serves the pings and the idle close. It is not moved on every call: when it fires
   * it looks how long the silence was, and sleeps again for the rest.
   */
  #wakeWithin(ms: number): void {
    const at = this.#clock.now() + ms;
    if (this.#wakeAt <= at || this.#state.t === "closed") return;
    this.#wakeTimer?.cancel();
    this.#wakeAt = at;
    this.#wakeTimer = this.#clock.timer(ms, () => this.#wake(), { background: true });
  }

  #wake(): void {
    this.#wakeAt = Infinity;
    const state = this.#state;
    if (state.t !== "ready" && state.t !== "draining") return;
    const { pingIntervalMs, idleCloseMs } = this.#plan.limits;
    const now = this.#clock.now();
    if (this.#calls.size > 0) {
      const left = this.#lastReadAt + pingIntervalMs - now;
      if (left <= 0) this.#ping(state.h2);
      this.#wakeWithin(left > 0 ? left : pingIntervalMs);
      return;
    }
    const left = this.#lastUsedAt + idleCloseMs - now;
    // A call that waits for the ping is about to use it.
    if (this.#isVerifying) return this.#wakeWithin(pingIntervalMs);
    if (left > 0) return this.#wakeWithin(left);
    this.drain(`it was idle for ${idleCloseMs} ms`);
  }

  #ping(h2: Http2Peer): void {
    if (this.#pingTimer !== undefined) return;
    const { pingTimeoutMs } = this.#plan.limits;
    const expire = (): void => {
      this.close(new ConnectionLost(`the peer did not respond to a ping within ${pingTimeoutMs} ms`));
    };
    // When the program kept the event loop busy for that long, the answer may lie in the socket
    // unread: timers fire before input is read, so the verdict waits for one more turn.
    this.#pingTimer = this.#clock.timer(pingTimeoutMs, () => {
      this.#pingTimer = this.#clock.timer(GRACE_MS, expire, { background: true });
    }, { background: true });
    try {
      h2.ping((error) => this.#pinged(error));
    } catch (error) {
      this.close(new ConnectionLost("the connection was about to close", { cause: error }));
    }
  }

  #pinged(error: Error | null): void {
    // An error means that the session is being destroyed; its own events tell why.
    if (error !== null && error !== undefined) return;
    this.#pingTimer?.cancel();
    this.#pingTimer = undefined;
    this.#lastReadAt = this.#clock.now();
    if (!this.#isVerifying) return;
    this.#isVerifying = false;
    if (this.#state.t === "ready") this.#owner.sessionHasRoom(this);
  }
}

/** For the way there and back. */
const FAREWELL_MS = 100;

/** Enough for a turn of the event loop. */
const GRACE_MS = 5;

function drained(): ConnectionLost {
  return new ConnectionLost("the connection was closed after its last call");
}
