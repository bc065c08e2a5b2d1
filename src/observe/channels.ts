// SPDX-License-Identifier: Apache-2.0
// The tracing channels of `node:diagnostics_channel`, which tools for whole processes listen to. Every runtime
// has them without an import.

import { runtimeModule } from "../async/runtime.ts";

/** What subscribers get of each call. Keys and values are in none, nor is the result. */
export interface ChannelMessage {
  /** Such as `raw.get`; of connections `dial`. */
  readonly operation: string;
  readonly keyspace?: string | undefined;
  /** Of connections: who is called. */
  readonly serverAddress?: string | undefined;
  readonly serverPort?: number | undefined;
}

/** One channel, for the calls of one kind. */
export class TracingChannel {
  readonly #channel: RuntimeChannel | undefined;

  /** @param channel undefined where the runtime has none */
  constructor(channel: RuntimeChannel | undefined) {
    this.#channel = channel;
  }

  /** Whether anybody listens: otherwise nothing is done for it. */
  get isHeard(): boolean {
    const channel = this.#channel;
    // The channel as a whole cannot be asked in Bun.
    return channel !== undefined && (
      channel.start.hasSubscribers || channel.end.hasSubscribers || channel.asyncStart.hasSubscribers ||
      channel.asyncEnd.hasSubscribers || channel.error.hasSubscribers
    );
  }

  /** Does work that subscribers hear the beginning and the end of. */
  async run<T>(message: ChannelMessage, work: () => Promise<T>): Promise<T> {
    let result: { readonly value: T } | undefined;
    // Subscribers get what the promise resolves with, and values are none of their business.
    const trace = async (): Promise<void> => {
      result = { value: await work() };
    };
    await (this.#channel?.tracePromise(trace, { ...message }) ?? trace());
    return (result as { readonly value: T } | undefined)?.value as T;
  }
}

/** The channels of this library. */
export interface TracingChannels {
  /** `tikv:command`: each call, and each page of a scan. */
  readonly command: TracingChannel;
  /** `tikv:transaction`: `client.transaction()` as a whole. */
  readonly transaction: TracingChannel;
  /** `tikv:connect`: each connection, until it can be used. */
  readonly connect: TracingChannel;
}

interface DiagnosticsChannel {
  tracingChannel(name: string): RuntimeChannel;
}

interface Listened {
  readonly hasSubscribers: boolean;
}

/** The part of the runtime's `TracingChannel` that is used. */
interface RuntimeChannel {
  readonly start: Listened;
  readonly end: Listened;
  readonly asyncStart: Listened;
  readonly asyncEnd: Listened;
  readonly error: Listened;
  tracePromise<T>(work: () => Promise<T>, message: object): Promise<T>;
}

const RUNTIME = runtimeModule<DiagnosticsChannel>("node:diagnostics_channel");

/** They are those of the process, as whoever listens is. */
export const TRACING_CHANNELS: TracingChannels = {
  command: new TracingChannel(RUNTIME?.tracingChannel?.("tikv:command")),
  transaction: new TracingChannel(RUNTIME?.tracingChannel?.("tikv:transaction")),
  connect: new TracingChannel(RUNTIME?.tracingChannel?.("tikv:connect")),
};
