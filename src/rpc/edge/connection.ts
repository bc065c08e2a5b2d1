// SPDX-License-Identifier: Apache-2.0
// An HTTP/2 client connection (RFC 9113) without I/O: bytes go in through `receive()` and out through `takeOutput()`.

import { EMPTY, joinBytes } from "../../bytes/concat.ts";
import { H2_ERROR, type Http2Peer } from "../http2/connector.ts";
import type { Metadata } from "../transport.ts";
import {
  encodeFrameHeader,
  FLAG,
  FRAME,
  type Frame,
  FRAME_HEADER_BYTES,
  FrameReader,
  MAX_PAYLOAD_BYTES,
  ProtocolViolation,
  stripPadding,
  uint31At,
  uint32At,
  uint32Bytes,
} from "./frames.ts";
import { assertHeaderListSize, encodeHeaders, HpackDecoder, MAX_HEADER_BYTES } from "./hpack.ts";
import { Stream, type StreamHost } from "./stream.ts";

interface ConnectionListeners {
  remoteSettings(): void;
  goaway(code: number, lastStreamId: number): void;
}

/** A header block that CONTINUATION frames will complete. */
interface PartialHeaderBlock {
  readonly first: Frame;
  readonly parts: Uint8Array[];
  bytes: number;
}

/** The protocol state of one connection. `Http2ClientSession` enforces the peer's stream limit. */
export class Connection implements Http2Peer, StreamHost {
  readonly remoteSettings = { maxConcurrentStreams: Infinity, initialWindowSize: INITIAL_WINDOW_BYTES };
  destroyed = false;
  readonly #onOutput: (canWait?: boolean) => void;
  readonly #windowBytes: number;
  readonly #listeners: Partial<ConnectionListeners> = {};
  readonly #reader = new FrameReader();
  readonly #hpack = new HpackDecoder();
  readonly #streams = new Map<number, Stream>();
  /** Streams that may have DATA to send, in round-robin order. */
  readonly #sendingStreams = new Set<Stream>();
  /** Frames that are not flow-controlled. They precede all queued DATA. */
  #controlFrames: Uint8Array[] = [PREFACE];
  #queuedAcks = 0;
  #block: PartialHeaderBlock | undefined;
  #hasSettings = false;
  #nextStreamId = 1;
  #sendWindow = INITIAL_WINDOW_BYTES;
  #unacknowledgedBytes = 0;
  #onPingAck: ((error: null) => void) | undefined;

  /**
   * @param onOutput called when output may be available from `takeOutput()`, except for the preface. `canWait`
   * is set for a SETTINGS or PING acknowledgement.
   */
  constructor(windowBytes: number, onOutput: (canWait?: boolean) => void) {
    this.#windowBytes = windowBytes;
    this.#onOutput = () => {};
    const payload = joinBytes([
      setting(ENABLE_PUSH, 0),
      setting(INITIAL_WINDOW_SIZE, windowBytes),
      setting(MAX_HEADER_LIST_SIZE, MAX_HEADER_BYTES),
    ]);
    this.#send({ type: FRAME.SETTINGS, flags: 0, streamId: 0, payload });
    // An increment of 0 is a protocol error.
    if (windowBytes > INITIAL_WINDOW_BYTES) this.#sendWindowUpdate(0, windowBytes - INITIAL_WINDOW_BYTES);
    this.#onOutput = onOutput;
  }

  get streams(): number {
    return this.#streams.size;
  }

  /** Sets the listener for an event, replacing any previous one. */
  on<E extends keyof ConnectionListeners>(event: E, listener: ConnectionListeners[E]): void {
    this.#listeners[event] = listener;
  }

  /** Opens a stream. Throws if the connection has ended or is out of stream IDs. */
  request(headers: Metadata): Stream {
    const streamId = this.#nextStreamId;
    if (this.destroyed || streamId > MAX_31_BITS) throw new Error("The connection accepts no more streams");
    this.#nextStreamId += 2;
    const block = encodeHeaders(headers);
    for (let offset = 0; offset < block.length; offset += MAX_PAYLOAD_BYTES) {
      const end = offset + MAX_PAYLOAD_BYTES;
      const type = offset === 0 ? FRAME.HEADERS : FRAME.CONTINUATION;
      const flags = end >= block.length ? FLAG.END_HEADERS : 0;
      this.#send({ type, flags, streamId, payload: block.subarray(offset, end) });
    }
    const stream = new Stream(this, { id: streamId, sendWindow: this.remoteSettings.initialWindowSize });
    this.#streams.set(streamId, stream);
    return stream;
  }

  /** Sends a PING. Only one may be outstanding. */
  ping(callback: (error: null) => void): void {
    this.#onPingAck = callback;
    this.#send({ type: FRAME.PING, flags: 0, streamId: 0, payload: new Uint8Array(8) });
  }

  /** Closes all streams and queues a GOAWAY. */
  destroy(code: number): void {
    if (this.destroyed) return;
    this.destroyed = true;
    for (const stream of this.#streams.values()) stream.abort(H2_ERROR.CANCEL);
    this.#send({
      type: FRAME.GOAWAY,
      flags: 0,
      streamId: 0,
      payload: Uint8Array.of(0, 0, 0, 0, 0, 0, 0, code),
    });
  }

  wake(stream: Stream): void {
    this.#sendingStreams.add(stream);
    this.#onOutput();
  }

  remove(stream: Stream, resetCode: number | undefined): void {
    this.#streams.delete(stream.id);
    this.#sendingStreams.delete(stream);
    if (resetCode === undefined) return;
    this.#send({ type: FRAME.RST_STREAM, flags: 0, streamId: stream.id, payload: uint32Bytes(resetCode) });
  }

  /** Returns the next bytes to write, if any. DATA stays queued in its stream until it is taken here. */
  takeOutput(): Uint8Array | undefined {
    const out = this.#controlFrames;
    this.#controlFrames = [];
    this.#queuedAcks = 0;
    let budget = MAX_WRITE_BYTES;
    // Re-adding a stream moves it to the end of this iteration.
    for (const stream of this.#sendingStreams) {
      if (budget <= 0) break;
      this.#sendingStreams.delete(stream);
      const size = stream.takeFrame(out, this.#sendWindow);
      if (size === undefined) continue;
      this.#sendWindow -= size;
      budget -= FRAME_HEADER_BYTES + size;
      if (stream.writableLength > 0) this.#sendingStreams.add(stream);
    }
    return out.length === 0 ? undefined : joinBytes(out);
  }

  /** Processes received bytes. If it throws, the connection must be destroyed. */
  receive(chunk: Uint8Array): void {
    for (const frame of this.#reader.read(chunk)) {
      if (this.destroyed) return;
      this.#validate(frame);
      this.#dispatch(frame);
    }
  }

  #validate({ type, flags, streamId, payload: { length } }: Frame): void {
    if (!this.#hasSettings && (type !== FRAME.SETTINGS || (flags & FLAG.ACK) !== 0)) {
      throw new ProtocolViolation("its first frame is not SETTINGS");
    }
    if (this.#block?.first.streamId !== (type === FRAME.CONTINUATION ? streamId : undefined)) {
      throw new ProtocolViolation("a header block is interleaved with other frames");
    }
    if (type === FRAME.PUSH_PROMISE) throw new ProtocolViolation("it pushed a stream");
    const rule = FRAME_RULES[type];
    // Frames of unknown types and PRIORITY are ignored.
    if (rule === undefined) return;
    const isOpened = streamId % 2 === 1 && streamId < this.#nextStreamId;
    if (streamId === 0 ? rule.scope === "stream" : rule.scope === "connection" || !isOpened) {
      throw new ProtocolViolation(`a frame of type ${type} is on stream ${streamId}`);
    }
    if (rule.isValidLength?.(length, flags) === false) {
      throw new ProtocolViolation(`a frame of type ${type} has ${length} bytes`, H2_ERROR.FRAME_SIZE_ERROR);
    }
  }

  #dispatch(frame: Frame): void {
    const { type, flags, streamId, payload } = frame;
    const isAck = (flags & FLAG.ACK) !== 0;
    switch (type) {
      case FRAME.DATA:
        return this.#onData(frame);
      case FRAME.HEADERS:
      case FRAME.CONTINUATION:
        return this.#onHeaders(frame);
      case FRAME.RST_STREAM:
        return this.#streams.get(streamId)?.abort(uint32At(payload, 0));
      case FRAME.SETTINGS:
        return isAck ? undefined : this.#onSettings(payload);
      case FRAME.PING:
        if (!isAck) return this.#sendAck({ ...frame, flags: FLAG.ACK, payload: payload.slice() });
        return this.#onPingAck?.(null);
      case FRAME.GOAWAY:
        return this.#onGoaway(uint32At(payload, 4), uint31At(payload, 0));
      case FRAME.WINDOW_UPDATE:
        return this.#onWindowUpdate(streamId, uint31At(payload, 0));
    }
  }

  /**
   * Calls consume DATA synchronously, so the windows are replenished as it arrives. Padding counts toward
   * flow control.
   */
  #onData(frame: Frame): void {
    const { streamId, flags, payload: { length } } = frame;
    const data = stripPadding(frame);
    this.#unacknowledgedBytes = this.#replenishWindow(0, this.#unacknowledgedBytes + length);
    const stream = this.#streams.get(streamId);
    if (stream === undefined) return;
    stream.unacknowledgedBytes = this.#replenishWindow(streamId, stream.unacknowledgedBytes + length);
    stream.receiveData(data, flags);
  }

  #replenishWindow(streamId: number, bytes: number): number {
    if (bytes < this.#windowBytes / 4) return bytes;
    this.#sendWindowUpdate(streamId, bytes);
    return 0;
  }

  #sendWindowUpdate(streamId: number, bytes: number): void {
    this.#sendAck({ type: FRAME.WINDOW_UPDATE, flags: 0, streamId, payload: uint32Bytes(bytes) });
  }

  #onHeaders(frame: Frame): void {
    let fragment = frame.payload;
    if (frame.type === FRAME.HEADERS) {
      const priorityBytes = (frame.flags & FLAG.PRIORITY) === 0 ? 0 : 5;
      fragment = stripPadding(frame);
      if (fragment.length < priorityBytes) {
        throw new ProtocolViolation("HEADERS is truncated", H2_ERROR.FRAME_SIZE_ERROR);
      }
      fragment = fragment.subarray(priorityBytes);
    }
    const block = this.#block ??= { first: frame, parts: [], bytes: 0 };
    // Count frame headers toward the limit too, so that a flood of empty CONTINUATION frames is bounded.
    assertHeaderListSize(block.bytes += FRAME_HEADER_BYTES + fragment.length);
    if ((frame.flags & FLAG.END_HEADERS) === 0) return void block.parts.push(fragment.slice());
    this.#block = undefined;
    // Decode even if the stream is closed, because the block updates the HPACK dynamic table.
    const fields = this.#hpack.decode(
      block.first === frame ? fragment : joinBytes([...block.parts, fragment]),
    );
    this.#streams.get(frame.streamId)?.receiveHeaders(fields, block.first.flags);
  }

  #onSettings(payload: Uint8Array): void {
    const settings = this.remoteSettings;
    let windowSize = settings.initialWindowSize;
    for (let offset = 0; offset < payload.length; offset += 6) {
      const id = uint32At(payload, offset) >>> 16;
      const value = uint32At(payload, offset + 2);
      const [min = 0, max = Infinity] = SETTING_RANGES[id] ?? [];
      if (value < min || value > max) throw new ProtocolViolation(`its setting ${id} is ${value}`);
      if (id === MAX_CONCURRENT_STREAMS) settings.maxConcurrentStreams = value;
      if (id === INITIAL_WINDOW_SIZE) windowSize = value;
    }
    const delta = windowSize - settings.initialWindowSize;
    settings.initialWindowSize = windowSize;
    if (delta !== 0) { for (const stream of this.#streams.values()) this.#adjustWindow(stream, delta); }
    this.#hasSettings = true;
    this.#sendAck({ type: FRAME.SETTINGS, flags: FLAG.ACK, streamId: 0, payload: EMPTY });
    this.#listeners.remoteSettings?.();
  }

  #onWindowUpdate(streamId: number, bytes: number): void {
    if (bytes === 0) throw new ProtocolViolation("a WINDOW_UPDATE has no increment");
    const stream = this.#streams.get(streamId);
    if (stream !== undefined) return this.#adjustWindow(stream, bytes);
    if (streamId !== 0) return;
    const wasBlocked = this.#sendWindow === 0;
    this.#sendWindow = checkedWindow(this.#sendWindow + bytes);
    if (wasBlocked) { for (const openStream of this.#streams.values()) this.wake(openStream); }
  }

  #adjustWindow(stream: Stream, bytes: number): void {
    stream.sendWindow = checkedWindow(stream.sendWindow + bytes);
    if (stream.writableLength > 0) this.wake(stream);
  }

  #onGoaway(code: number, lastStreamId: number): void {
    this.#listeners.goaway?.(code, lastStreamId);
    for (const stream of this.#streams.values()) {
      if (stream.id > lastStreamId) stream.abort(H2_ERROR.REFUSED_STREAM);
    }
    if (code !== H2_ERROR.NO_ERROR) throw new Error(`the peer sent GOAWAY with code ${code}`);
  }

  /**
   * Queues a SETTINGS ACK, PING ACK or WINDOW_UPDATE. The count is bounded, so that a peer that sends without
   * reading cannot exhaust memory.
   */
  #sendAck(frame: Frame): void {
    if (++this.#queuedAcks > MAX_QUEUED_ACKS) {
      throw new ProtocolViolation(
        "it does not read the acknowledgements it requests",
        H2_ERROR.ENHANCE_YOUR_CALM,
      );
    }
    this.#send(frame);
  }

  #send(frame: Frame): void {
    this.#controlFrames.push(encodeFrameHeader(frame, frame.payload.length), frame.payload);
    this.#onOutput(frame.flags === FLAG.ACK);
  }
}

function setting(id: number, value: number): Uint8Array {
  return Uint8Array.of(0, id, value >>> 24, value >>> 16, value >>> 8, value);
}

function checkedWindow(bytes: number): number {
  if (bytes <= MAX_31_BITS) return bytes;
  throw new ProtocolViolation("a flow-control window overflows", H2_ERROR.FLOW_CONTROL_ERROR);
}

interface FrameRule {
  readonly scope: "connection" | "stream" | "both";
  readonly isValidLength?: (length: number, flags: number) => boolean;
}

/** Where a frame of each type may occur, and its valid lengths. */
const FRAME_RULES: Readonly<Record<number, FrameRule>> = {
  [FRAME.DATA]: { scope: "stream" },
  [FRAME.HEADERS]: { scope: "stream" },
  [FRAME.CONTINUATION]: { scope: "stream" },
  [FRAME.RST_STREAM]: { scope: "stream", isValidLength: (length) => length === 4 },
  [FRAME.SETTINGS]: {
    scope: "connection",
    isValidLength: (length, flags) => (flags & FLAG.ACK ? length : length % 6) === 0,
  },
  [FRAME.PING]: { scope: "connection", isValidLength: (length) => length === 8 },
  [FRAME.GOAWAY]: { scope: "connection", isValidLength: (length) => length >= 8 },
  [FRAME.WINDOW_UPDATE]: { scope: "both", isValidLength: (length) => length === 4 },
};

const PREFACE = /* @__PURE__ */ new TextEncoder().encode("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const MAX_31_BITS = 0x7fff_ffff;
const INITIAL_WINDOW_BYTES = 65_535;
const MAX_QUEUED_ACKS = 10_000;
/** Maximum DATA bytes per write, well below the 1 MiB WebSocket message limit of edge platforms. */
const MAX_WRITE_BYTES = 256 * 1024;

// Setting identifiers (RFC 9113, section 6.5.2).
const ENABLE_PUSH = 2;
const MAX_CONCURRENT_STREAMS = 3;
const INITIAL_WINDOW_SIZE = 4;
const MAX_FRAME_SIZE = 5;
const MAX_HEADER_LIST_SIZE = 6;
const SETTING_RANGES: Readonly<Record<number, readonly [number, number]>> = {
  [ENABLE_PUSH]: [0, 1],
  [INITIAL_WINDOW_SIZE]: [0, MAX_31_BITS],
  [MAX_FRAME_SIZE]: [MAX_PAYLOAD_BYTES, 0xff_ffff],
};
