// SPDX-License-Identifier: Apache-2.0

import { copyBytes } from "../bytes/concat.ts";
import { KeySet } from "../bytes/key_map.ts";
import { type KeyRange, type RangeInput, toRange } from "../bytes/key_range.ts";
import { deepCopy, toBytesCopy } from "../bytes/ownership.ts";
import { describeType, type KeyInput } from "../bytes/utf8.ts";
import { TikvError } from "../errors.ts";
import { checkCallOptions, checkNumber } from "../config/checks.ts";
import type { Operation } from "../async/operation/operation.ts";
import { attachToJson } from "../bytes/json_form.ts";
import { STALE } from "../region/send.ts";
import type { Region } from "../region/cache/region.ts";
import { textErrorOf } from "../region/failure/response_error.ts";
import type { Descriptor } from "../rpc/commands/descriptor.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import type { Command, CommandName, Commands } from "../rpc/commands/table.ts";
import type { CallOptions } from "../types.ts";
import { batchByCount, runShards, shardItems, shardRange } from "./shard.ts";
import { serverError } from "./server_error.ts";
import { runOperation } from "../observe/lifecycle.ts";
import type { Session } from "./dispatch.ts";

/** A plan that has a request but no target yet. */
export interface PlanStart<I, O> {
  /** Sends the request to every region of a range. `bodyOf` returns the fields for one region's subrange. */
  toRegionsOf(range: RangeInput, bodyOf: (range: KeyRange) => Partial<I>): Plan<O, O[]>;
  /** Groups the keys by region and sends one request per group. `bodyOf` returns the fields for a group. */
  toKeys(keys: Iterable<KeyInput>, bodyOf: (keys: readonly Uint8Array[]) => Partial<I>): Plan<O, O[]>;
  /**
   * Sends the request to every TiKV store, including those being decommissioned, but not removed stores or
   * TiFlash. An unreachable store fails the plan.
   *
   * Keys are encoded for the client's data mode: its `dataMode` option, or the API it used first.
   */
  toStores(): Plan<O, O[]>;
}

/** An immutable plan with a target. `O` is the response type and `A` the result. */
export interface Plan<O, A> {
  /**
   * Reloads a region that has split or moved, and retries its request. Without this, the plan fails with
   * `region-unavailable`.
   */
  retryRegionErrors(): Plan<O, A>;
  /**
   * Sets the maximum number of concurrent requests.
   *
   * @param parts the default is `regionConcurrency` of the client
   */
  concurrency(parts: number): Plan<O, A>;
  /** Folds the responses in arrival order instead of collecting them. `step` must not mutate `initial`. */
  merge<B>(initial: B, step: (result: B, response: O) => B): Plan<O, B>;
  /**
   * Runs the plan and resolves with its result. The first failure, including an error string in a response,
   * cancels the remaining requests. Key errors such as locks are not failures; the caller must check the
   * responses for them.
   */
  run(options?: CallOptions): Promise<A>;
}

/** Sends store-level requests, which have no region. */
export interface StoreTargets {
  /** Lists the TiKV stores that hold data. */
  list(operation: Operation): Promise<readonly PlanStore[]>;
  send<I, O>(store: PlanStore, request: PlanStoreRequest<I, O>, operation: Operation): Promise<O>;
}

export interface PlanStore {
  readonly id: bigint;
  readonly address: string;
}

export interface PlanStoreRequest<I, O> {
  readonly command: Descriptor<I, O>;
  readonly body: I;
  /** @default the client's `longAttemptTimeoutMs` */
  readonly attemptTimeoutMs?: number | undefined;
}

export interface PlanContext {
  readonly session: Session;
  readonly stores: StoreTargets;
  readonly defaults: CallOptions;
}

/** Starts a plan for a request; see {@linkcode PlanStart}. */
export function createPlan<I, O>(
  context: PlanContext,
  userCommand: Command<I, O>,
  body: Partial<I>,
): PlanStart<I, O> {
  if (typeof userCommand?.encode !== "function" || !Object.hasOwn(COMMANDS, userCommand.name)) {
    throw new TypeError(`Cannot plan ${describeType(userCommand)}: expected one of the requests in "Rpc"`);
  }
  const command = resolveDescriptor(userCommand);
  if (typeof body !== "object" || body === null) {
    throw new TypeError(
      `Cannot use ${describeType(body)} as the body of ${command.name}: expected an object`,
    );
  }
  const commonFields = deepCopy(body);
  // The caller's types guarantee that the two partial bodies form a complete one.
  const mergeBody = (shardFields: Partial<I>): I => ({ ...commonFields, ...deepCopy(shardFields) }) as I;
  const plan = (target: PlanTarget<O>): Plan<O, O[]> =>
    new PlanBuilder(context, { command, target }, planDefaults(collect<O>()));
  return {
    toRegionsOf: (range, bodyOf) =>
      plan(regionsTarget(context, { command, range: toRange(range), bodyOf, mergeBody })),
    toKeys: (keys, bodyOf) => {
      const uniqueKeys = [...new KeySet([...keys].map(toBytesCopy))];
      return plan(keysTarget(context, { command, keys: uniqueKeys, bodyOf, mergeBody }));
    },
    toStores: () => plan(storesTarget(context, { command, body: mergeBody({}) })),
  };
}

/**
 * Returns the descriptor of a command, which may be a user's modified copy. A copy keeps the RPC's safety
 * checks, but a custom `encode` or `decode` disables the built-in fast path.
 */
function resolveDescriptor<I, O>(userCommand: Command<I, O>): Descriptor<I, O> {
  const builtin = COMMANDS[userCommand.name] as unknown as Descriptor<I, O>;
  const command: Descriptor<I, O> = { ...builtin, ...userCommand };
  return {
    ...command,
    ...command.encode !== builtin.encode &&
      { quirks: { ...builtin.quirks, encodeInChunks: () => undefined } },
    // `fromBinary()` returns views of its input, and the receive buffer is reused.
    ...command.decode !== builtin.decode &&
      { decode: (bytes) => command.decode(copyBytes(bytes)), decodeFrom: undefined },
  };
}

/** One request of a plan, and how to reshard it after a region error. */
interface PlanShard<O> {
  /** Absent for a range whose regions have not been looked up yet. */
  readonly send?: ((operation: Operation) => Promise<O | typeof STALE>) | undefined;
  reshard(operation: Operation): Promise<readonly PlanShard<O>[]>;
}

type PlanTarget<O> = (operation: Operation) => Promise<readonly PlanShard<O>[]>;

interface PlanOptions<O, A> {
  readonly retries: boolean;
  readonly parts: number | undefined;
  readonly merge: Merge<A, O>;
}

function planDefaults<O, A>(merge: Merge<A, O>): PlanOptions<O, A> {
  return { retries: false, parts: undefined, merge };
}

class PlanBuilder<O, A> implements Plan<O, A> {
  readonly #context: PlanContext;
  readonly #request: { readonly command: Descriptor<unknown, O>; readonly target: PlanTarget<O> };
  readonly #options: PlanOptions<O, A>;

  constructor(
    context: PlanContext,
    request: { readonly command: Descriptor<unknown, O>; readonly target: PlanTarget<O> },
    options: PlanOptions<O, A>,
  ) {
    this.#context = context;
    this.#request = request;
    this.#options = options;
  }

  retryRegionErrors(): Plan<O, A> {
    return new PlanBuilder(this.#context, this.#request, { ...this.#options, retries: true });
  }

  concurrency(parts: number): Plan<O, A> {
    checkNumber("concurrency", parts, { min: 1, max: Number.MAX_SAFE_INTEGER, isWhole: true });
    return new PlanBuilder(this.#context, this.#request, { ...this.#options, parts });
  }

  merge<B>(initial: B, step: (result: B, response: O) => B): Plan<O, B> {
    if (typeof step !== "function") {
      throw new TypeError(`Cannot merge with ${describeType(step)}: expected a function`);
    }
    const merge: Merge<B, O> = { initial: () => initial, step };
    return new PlanBuilder(this.#context, this.#request, { ...this.#options, merge });
  }

  async run(options?: CallOptions): Promise<A> {
    checkCallOptions(options);
    const { session, defaults } = this.#context;
    const { command, target } = this.#request;
    const { retries, merge, parts } = this.#options;
    const concurrency = parts ?? session.routing.concurrency;
    let result = merge.initial();
    await runOperation(session, { name: `plan.${command.name}`, options, defaults }, async (operation) => {
      await runShards(await target(operation), async (shard, child) => {
        if (shard.send === undefined) return await shard.reshard(child);
        const response = await shard.send(child).catch((error: unknown) => {
          throw child.deadline.isAbortReason(error) ? error : withHint(command, error);
        });
        if (response !== STALE) {
          const errorText = textErrorOf(response);
          if (errorText !== undefined) throw serverError(command.name, errorText);
          const responseCopy = deepCopy(response);
          attachToJson(responseCopy as object);
          result = merge.step(result, responseCopy);
          return undefined;
        }
        if (retries) return await shard.reshard(child);
        throw new TikvError(
          "region-unavailable",
          `Cannot send ${command.name}: its region has split or moved, ` +
            "or its leader was lost; use retryRegionErrors() to retry",
        );
      }, { operation, concurrency });
    });
    return result;
  }
}

/** Adds the descriptor's hint to the error for an RPC that TiKV has removed. */
function withHint({ unsupportedReason: hint }: Descriptor<unknown, unknown>, error: unknown): unknown {
  if (hint === undefined || !TikvError.is(error) || error.kind !== "unsupported") return error;
  return new TikvError("unsupported", `${error.message}; ${hint}`, { cause: error, context: error.context });
}

function regionsTarget<I, O>(
  { session }: PlanContext,
  { command, range, bodyOf, mergeBody }: {
    readonly command: Descriptor<I, O>;
    readonly range: KeyRange;
    readonly bodyOf: (range: KeyRange) => Partial<I>;
    readonly mergeBody: (shardFields: Partial<I>) => I;
  },
): PlanTarget<O> {
  const { regions, sender } = session.routing;
  const createShards = async (input: KeyRange, operation: Operation): Promise<PlanShard<O>[]> => {
    const parts = await shardRange(input, regions, operation);
    return parts.map(({ region, range: shard }) => ({
      send: region === undefined
        ? undefined
        : (operation) =>
          sender.send(region, sender.request(command, mergeBody(bodyOf(deepCopy(shard)))), operation),
      reshard: (operation) => createShards(shard, operation),
    }));
  };
  return (operation) => createShards(range, operation);
}

function keysTarget<I, O>(
  { session }: PlanContext,
  { command, keys, bodyOf, mergeBody }: {
    readonly command: Descriptor<I, O>;
    readonly keys: readonly Uint8Array[];
    readonly bodyOf: (keys: readonly Uint8Array[]) => Partial<I>;
    readonly mergeBody: (shardFields: Partial<I>) => I;
  },
): PlanTarget<O> {
  const { regions, sender } = session.routing;
  const createShard = (region: Region, items: readonly Uint8Array[]): PlanShard<O> => ({
    send: (operation) =>
      sender.send(region, sender.request(command, mergeBody(bodyOf(deepCopy(items)))), operation),
    reshard: (operation) => createShards(items, operation),
  });
  const createShards = async (
    input: readonly Uint8Array[],
    operation: Operation,
  ): Promise<PlanShard<O>[]> => {
    const toBatches = (items: readonly Uint8Array[]) => batchByCount(items, KEYS_PER_REQUEST);
    const parts = await shardItems(input, { regions, operation, keyOf: (key) => key, toBatches });
    return parts.map(({ region, items }) => createShard(region, items));
  };
  return (operation) => createShards(keys, operation);
}

function storesTarget<I, O>({ stores }: PlanContext, request: PlanStoreRequest<I, O>): PlanTarget<O> {
  return async (operation) => {
    const list = await stores.list(operation);
    return list.map((store) => ({
      send: (operation) => stores.send(store, request, operation),
      reshard: () => Promise.resolve([]),
    }));
  };
}

/** A reducer that folds responses into one result. */
export interface Merge<A, O> {
  readonly initial: () => A;
  readonly step: (result: A, response: O) => A;
}

/** Collects the responses in arrival order. */
export function collect<O>(): Merge<O[], O> {
  return {
    initial: () => [],
    step: (responses, response) => {
      responses.push(response);
      return responses;
    },
  };
}

/** The name of a request in {@linkcode Rpc}: the RPC name with a lowercase first letter. */
export type RpcName<C extends CommandName = CommandName> = C extends `KV${infer Rest}` ? `kv${Rest}`
  : Uncapitalize<C>;

/** All store RPCs, by {@linkcode RpcName}. */
export type RpcCommands = { readonly [C in CommandName as RpcName<C>]: Commands[C] };

/**
 * The store RPCs available to plans.
 *
 * `kvGC`, `registerLockObserver`, `checkLockObserver`, `removeLockObserver` and `physicalScanLock` exist only
 * in old TiKV versions, and otherwise fail with `unsupported`. `compact` is for TiFlash, which store plans
 * skip.
 */
export const Rpc: RpcCommands = /* @__PURE__ */ createRpc();

function createRpc(): RpcCommands {
  const lowercasePrefix = (name: string): string => name.replace(/^(KV|.)/, (start) => start.toLowerCase());
  const entries = Object.values(COMMANDS).map((command) => [lowercasePrefix(command.name), command]);
  return Object.freeze(Object.fromEntries(entries)) as RpcCommands;
}

// The batch size of RawBatchGet. For smaller batches, the caller splits the keys.
const KEYS_PER_REQUEST = 512;
