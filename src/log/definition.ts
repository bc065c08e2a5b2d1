// SPDX-License-Identifier: Apache-2.0

import { concatBytes, EMPTY } from "../bytes/concat.ts";
import { hex } from "../bytes/hex.ts";
import { describeType, type KeyInput, toBytes } from "../bytes/utf8.ts";
import { LazyIterator } from "../changes/lazy_iterator.ts";
import { getInternals } from "../client/internals.ts";
import type { Codec } from "../codec/codec.ts";
import { type ByteKeys, ROOT_CODEC, subCodec } from "../codec/coding.ts";
import { checkMethods } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import { anySignal } from "../async/sync/abort.ts";
import type { Timestamp } from "../types.ts";
import { LogFollower } from "./follower.ts";
import { type LogLayout, POSITION_OPTION } from "./layout.ts";
import { readHandover, readLog, type StoredLog, trimLog } from "./reader.ts";
import type {
  Log,
  LogClient,
  LogFollowOptions,
  LogHandoverOptions,
  LogOptions,
  LogReadOptions,
  LogTrimOptions,
} from "./types.ts";
import { LogWriters } from "./writer.ts";

/**
 * Defines an ordered log. The definition holds no connection and should be shared by the whole program.
 *
 * @experimental
 */
export function defineLog<V extends Codec<unknown>>(options: LogOptions<V>): Log<V> {
  const { prefix, windowMs } = DEFINITION_SCHEMA.read("the options of the log", options);
  const layout: LogLayout<V> = {
    codec: subCodec<ByteKeys, V>(ROOT_CODEC, prefix, { value: options.value }),
    windowMs,
  };
  const writers = new LogWriters(layout);
  const resolveLog = (client: LogClient, within: Uint8Array): StoredLog<V> => {
    if (typeof client?.snapshot !== "function") {
      throw new TypeError(`Cannot use ${describeType(client)} to read or trim a log: expected a client`);
    }
    const prefix = concatBytes(within, layout.codec.prefix);
    return { client, layout, prefix, id: hex(prefix) };
  };
  return {
    in: (txn) => writers.bind(txn),
    async read(client, options = {}): ReturnType<Log<V>["read"]> {
      const { within, ...request } = READ_SCHEMA.ofCall(options);
      return await readLog(resolveLog(client, within), request);
    },
    follow(client, options = {}): ReturnType<Log<V>["follow"]> {
      const { within, after, pollMs, signal } = FOLLOW_SCHEMA.ofCall(options);
      const log = resolveLog(client, within);
      const guard = { assertInScope: () => getInternals(client).assertInScope?.() };
      return {
        [Symbol.asyncIterator]: () =>
          new LazyIterator(
            guard,
            (closeSignal) =>
              Promise.resolve(
                new LogFollower(log, {
                  after,
                  pollMs,
                  signal: anySignal(signal, closeSignal) ?? closeSignal,
                }),
              ),
            (entry) => entry,
          ),
      };
    },
    async handover(client, options): ReturnType<Log<V>["handover"]> {
      const { within, ...request } = HANDOVER_SCHEMA.ofCall(options);
      return await readHandover(resolveLog(client, within), request);
    },
    async trim(client, options): Promise<number> {
      const { within, ...request } = TRIM_SCHEMA.ofCall(options);
      return await trimLog(resolveLog(client, within), request);
    },
  };
}

const KEY_OPTION = schema.custom((_, key: KeyInput) => toBytes(key));
const DEFINITION_SCHEMA = schema.object<LogOptions<Codec<unknown>>, { prefix: Uint8Array }>({
  prefix: KEY_OPTION.required(),
  value: schema.asGiven<Codec<unknown>>((name, value) =>
    checkMethods(name, value ?? null, ["encode", "decode"])
  ).required(),
  windowMs: schema.integer(1, 3_600_000).default(1_000),
});

interface StartOptions {
  readonly within: Uint8Array;
  readonly after: string | undefined;
}
const START_FIELDS = { within: KEY_OPTION.default(EMPTY), after: POSITION_OPTION };
const READ_SCHEMA = schema.call<LogReadOptions, StartOptions>({
  ...START_FIELDS,
  limit: schema.integer(1).default(1_000),
  reverse: schema.boolean.default(false),
});
const FOLLOW_SCHEMA = schema.object<LogFollowOptions, StartOptions>({
  ...START_FIELDS,
  pollMs: schema.duration.default(250),
  signal: schema.signal,
});
const HANDOVER_SCHEMA = schema.call<LogHandoverOptions, { within: Uint8Array; since: Timestamp }>({
  within: START_FIELDS.within,
  since: schema.timestamp.required(),
});
const TRIM_SCHEMA = schema.call<LogTrimOptions, { within: Uint8Array; through: string }>({
  within: START_FIELDS.within,
  through: POSITION_OPTION.required(),
});
