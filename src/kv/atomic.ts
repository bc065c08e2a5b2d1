// SPDX-License-Identifier: Apache-2.0

import { parseHex } from "../bytes/hex.ts";
import { describeType } from "../bytes/utf8.ts";
import { packEntryKey } from "./key.ts";
import { checkSchedule } from "./limits.ts";
import type { AtomicWrite, Check, Message, Mutation } from "./request.ts";
import { formatVersionstamp, packValue } from "./row.ts";
import type {
  AtomicCheck,
  AtomicOperation,
  KvCommitError,
  KvCommitResult,
  KvEnqueueOptions,
  KvKey,
  KvMutation,
} from "./types.ts";
import { KvU64 } from "./u64.ts";
import { encodeV8 } from "./v8_write.ts";

/** A placeholder for the commit's versionstamp, as the last part of a key. */
export const COMMIT_VERSIONSTAMP: symbol = Symbol.for("@tikv/client/commitVersionstamp");

/** Collects an atomic write. Keys and values are copied when they are added. */
export class AtomicBatch implements AtomicOperation {
  /** Hides the throwing `then()` of Deno's class, so that an async function can return an operation. */
  readonly then = undefined;
  readonly #checks: Check[] = [];
  readonly #mutations: Mutation[] = [];
  readonly #enqueues: Message[] = [];
  readonly #blobReads: Promise<void>[] = [];
  readonly #calls: RecordedCall[] = [];
  readonly #write: (write: AtomicWrite) => Promise<bigint | undefined>;
  #error: unknown;

  constructor(write: (write: AtomicWrite) => Promise<bigint | undefined>) {
    this.#write = write;
  }

  check(...checks: AtomicCheck[]): this {
    for (const { key, versionstamp } of checks) {
      this.#add(["check", { key, versionstamp }], () => {
        this.#checks.push({ key: packEntryKey(key), versionstamp: parseVersionstamp(versionstamp) });
      });
    }
    return this;
  }

  mutate(...mutations: KvMutation[]): this {
    for (const mutation of mutations) {
      const { key, type } = mutation;
      if (!MUTATION_TYPES.includes(type)) {
        throw new TypeError(`Invalid mutation type "${type}": expected one of ${MUTATION_TYPES.join(", ")}`);
      }
      if (type !== "delete" && !Reflect.has(mutation, "value")) {
        throw new TypeError(`Invalid mutation: "${type}" needs a value`);
      }
      if (type === "set") this.set(key, mutation.value, { expireIn: mutation.expireIn ?? undefined });
      else if (type === "delete") this.delete(key);
      else this.#addAtomicOp(type, key, mutation.value);
    }
    return this;
  }

  sum(key: KvKey, n: bigint): this {
    return this.#addAtomicOp("sum", key, new KvU64(n));
  }

  min(key: KvKey, n: bigint): this {
    return this.#addAtomicOp("min", key, new KvU64(n));
  }

  max(key: KvKey, n: bigint): this {
    return this.#addAtomicOp("max", key, new KvU64(n));
  }

  set(key: KvKey, value: unknown, options?: { expireIn?: number | undefined }): this {
    const expireIn = options?.expireIn;
    if (expireIn !== undefined && !(Number.isFinite(expireIn) && expireIn >= 0)) {
      throw new TypeError(`expireIn must be a non-negative number: received ${expireIn}`);
    }
    const ttlMs = expireIn === undefined ? undefined : Math.ceil(expireIn);
    const data = packValue(value, this.#blobReads);
    return this.#add(["set", key, value, ...ttlMs === undefined ? [] : [options]], () => {
      if ((ttlMs ?? 0) > MAX_EXPIRE_MS) throw new TypeError(`expireIn is too large: received ${ttlMs}`);
      const isVersionstamped = Array.isArray(key) && key.at(-1) === COMMIT_VERSIONSTAMP;
      const packed = packEntryKey(isVersionstamped ? key.slice(0, -1) : key);
      this.#mutations.push({ type: "set", key: packed, value: data, expiry: { ttlMs }, isVersionstamped });
    });
  }

  delete(key: KvKey): this {
    return this.#add(["delete", key], () => this.#mutations.push({ type: "delete", key: packEntryKey(key) }));
  }

  enqueue(value: unknown, options?: KvEnqueueOptions): this {
    const delayMs = options?.delay ?? 0;
    const backoffMs = options?.backoffSchedule?.slice();
    checkSchedule(delayMs, backoffMs);
    const payload = encodeV8(value, this.#blobReads);
    return this.#add(["enqueue", value, ...options === undefined ? [] : [options]], () => {
      const keysIfUndelivered = options?.keysIfUndelivered?.map(packEntryKey) ?? [];
      this.#enqueues.push({ payload, delayMs, keysIfUndelivered, backoffMs });
    });
  }

  async commit(): Promise<KvCommitResult | KvCommitError> {
    if (this.#error !== undefined) throw this.#error;
    const write = {
      checks: [...this.#checks],
      mutations: [...this.#mutations],
      enqueues: [...this.#enqueues],
      blobReads: [...this.#blobReads],
    };
    const versionstamp = await this.#write(write);
    return versionstamp === undefined
      ? { ok: false }
      : { ok: true, versionstamp: formatVersionstamp(versionstamp) };
  }

  /** Overrides the inspect method of `Deno.AtomicOperation`, which would throw for an `AtomicBatch`. */
  [Symbol.for("Deno.privateCustomInspect")](
    inspect: (value: unknown, options: object) => string,
    options: object,
  ): string {
    const format = (value: unknown): string => inspect(value, { ...options, breakLength: Infinity });
    const lines = this.#calls.map(([name, ...values]) => `\n  ${name}(${values.map(format).join(", ")})`);
    return `AtomicOperation${lines.join("") || " (empty)"}`;
  }

  #addAtomicOp(type: "sum" | "min" | "max", key: KvKey, operand: unknown): this {
    const value = packValue(operand, this.#blobReads);
    return this.#add(
      [type, key, operand],
      () => this.#mutations.push({ type, key: packEntryKey(key), value }),
    );
  }

  /** As in Deno, an invalid key or versionstamp rejects `commit()` instead of throwing here. */
  #add(call: RecordedCall, add: () => void): this {
    this.#calls.push(call);
    try {
      add();
    } catch (error) {
      this.#error ??= error;
    }
    return this;
  }
}

type RecordedCall = readonly [method: string, ...values: unknown[]];

function parseVersionstamp(versionstamp: string | null | undefined): Uint8Array | undefined {
  if (versionstamp === null || versionstamp === undefined) return undefined;
  if (typeof versionstamp === "string" && /^[\da-f]{20}$/i.test(versionstamp)) return parseHex(versionstamp);
  throw new TypeError(
    `Invalid versionstamp: expected 20 hex digits or null, received ${describeType(versionstamp)}`,
  );
}

const MUTATION_TYPES: readonly string[] = ["set", "delete", "sum", "min", "max"];
/** Roughly the latest time that Deno can represent, the year 262,142. */
const MAX_EXPIRE_MS = 8.2e15;
