// SPDX-License-Identifier: Apache-2.0
// Tracing channels of `node:diagnostics_channel`, for process-wide instrumentation such as APM agents.

import { loadBuiltin } from "../async/runtime.ts";

/** The message that subscribers receive. It never contains keys, values or the result. */
export interface ChannelMessage {
  /** The operation name, such as `raw.get`, or `dial` for a connection. */
  readonly operation: string;
  readonly keyspace?: string | undefined;
  /** The server address; set only for connections. */
  readonly serverAddress?: string | undefined;
  readonly serverPort?: number | undefined;
}

export class TracingChannel {
  readonly #channel: RuntimeChannel | undefined;

  /** @param channel undefined if the runtime lacks tracing channels */
  constructor(channel: RuntimeChannel | undefined) {
    this.#channel = channel;
  }

  /** Callers skip tracing when this is false. */
  get isActive(): boolean {
    const channel = this.#channel;
    // Bun lacks `hasSubscribers` on the tracing channel itself.
    return channel !== undefined && (
      channel.start.hasSubscribers || channel.end.hasSubscribers || channel.asyncStart.hasSubscribers ||
      channel.asyncEnd.hasSubscribers || channel.error.hasSubscribers
    );
  }

  /** Runs the work, and publishes its start and end. */
  async run<T>(message: ChannelMessage, work: () => Promise<T>): Promise<T> {
    let result: { readonly value: T } | undefined;
    // Subscribers receive the promise's result, so keep user data out of it.
    const trace = async (): Promise<void> => {
      result = { value: await work() };
    };
    await (this.#channel?.tracePromise(trace, { ...message }) ?? trace());
    return (result as { readonly value: T } | undefined)?.value as T;
  }
}

export interface TracingChannels {
  /** `tikv:command`: each call, and each page of a scan. */
  readonly command: TracingChannel;
  /** `tikv:transaction`: `client.transaction()` as a whole. */
  readonly transaction: TracingChannel;
  /** `tikv:connect`: each connection attempt. */
  readonly connect: TracingChannel;
}

interface DiagnosticsChannel {
  tracingChannel(name: string): RuntimeChannel;
}

interface Subscribable {
  readonly hasSubscribers: boolean;
}

/** The part of the runtime's `TracingChannel` that is used. */
interface RuntimeChannel {
  readonly start: Subscribable;
  readonly end: Subscribable;
  readonly asyncStart: Subscribable;
  readonly asyncEnd: Subscribable;
  readonly error: Subscribable;
  tracePromise<T>(work: () => Promise<T>, message: object): Promise<T>;
}

const diagnosticsChannel = loadBuiltin<DiagnosticsChannel>("node:diagnostics_channel");

/** The channels are process-wide, not per client. */
export const TRACING_CHANNELS: TracingChannels = {
  command: new TracingChannel(diagnosticsChannel?.tracingChannel?.("tikv:command")),
  transaction: new TracingChannel(diagnosticsChannel?.tracingChannel?.("tikv:transaction")),
  connect: new TracingChannel(diagnosticsChannel?.tracingChannel?.("tikv:connect")),
};
