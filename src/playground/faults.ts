// SPDX-License-Identifier: Apache-2.0
// Fault injection rules: each matches calls and applies an effect. They run in the servers and are invisible
// to clients.

import type { MessageInitShape } from "@bufbuild/protobuf";
import type { ErrorSchema } from "../../gen/errorpb_pb.ts";
import type { Random } from "../async/time/clock.ts";
import { equalBytes } from "../bytes/compare.ts";
import { type KeyInput, toBytes } from "../bytes/utf8.ts";
import { checkNames, optionNames } from "../config/checks.ts";

/** A region error (`errorpb.Error`). */
export type RegionErrorInit = MessageInitShape<typeof ErrorSchema>;

/** A call or batched command, as matched by fault rules. */
export interface FaultTarget {
  /** The RPC name, such as `RawGet` or `GetRegion`. A batched command has the name of its unary RPC. */
  readonly method: string;
  /** The store that was called; undefined for PD. */
  readonly storeId: bigint | undefined;
  /** The name of the PD member that was called; undefined for a store. */
  readonly member: string | undefined;
  /** The region ID of the request, if it has one. */
  readonly regionId: bigint | undefined;
  /** The keys of the request. */
  readonly keys: readonly Uint8Array[];
}

/** Selects the calls that a rule applies to. Omitted fields match anything. */
export interface FaultMatch {
  /** The RPC name or names to match, such as `RawGet`. */
  readonly method?: string | readonly string[] | undefined;
  /** The ID of the target store. */
  readonly storeId?: bigint | undefined;
  /** The name of the target PD member, such as `pd-1`. */
  readonly member?: string | undefined;
  /** The region ID of the request. */
  readonly regionId?: bigint | undefined;
  /** A key of the request, without the keyspace prefix. */
  readonly key?: KeyInput | undefined;
  /** Number of matching calls to skip first. */
  readonly skip?: number | undefined;
  /** Maximum number of times the rule fires. */
  readonly times?: number | undefined;
  /** Probability that the rule fires for a matching call; 1 by default. */
  readonly probability?: number | undefined;
}

/** The effect of a rule on a matching call. Create one with {@linkcode fault}. */
export type FaultEffect =
  | { readonly type: "delay"; readonly ms: number }
  | {
    readonly type: "region-error";
    readonly error: RegionErrorInit | ((target: FaultTarget) => RegionErrorInit);
    /** Whether the command is executed anyway. */
    readonly isExecuted?: boolean | undefined;
  }
  | { readonly type: "request-error"; readonly message: string; readonly isExecuted?: boolean | undefined }
  | { readonly type: "pd-error"; readonly code: number; readonly message: string }
  | { readonly type: "status"; readonly code: number; readonly message: string; readonly isExecuted: boolean }
  | { readonly type: "drop-request" }
  | { readonly type: "drop-reply" }
  | { readonly type: "fail-inside"; readonly isExecuted: boolean }
  | { readonly type: "cut"; readonly isExecuted: boolean }
  | { readonly type: "duplicate" }
  | { readonly type: "corrupt" }
  | { readonly type: "pad"; readonly bytes: number }
  | { readonly type: "unknown-id" };

/** An active fault rule. Disposal removes the rule. */
export interface FaultRule extends Disposable {
  /** Number of times the rule has fired. */
  readonly hits: number;
  /** Whether the rule can still fire. */
  readonly isActive: boolean;
  /** Removes the rule. */
  remove(): void;
}

/** The faults to inject into one call. */
export interface FaultPlan {
  /** The delay before the call is handled. */
  readonly delayMs: number;
  /** The effect applied after the delay. */
  readonly effect: FaultEffect | undefined;
}

/** A cluster's fault rules, evaluated in insertion order. */
export class Faults {
  readonly #random: Random;
  readonly #rules: ActiveFault[] = [];

  /** Creates an empty rule set. `random` is used by rules with a `probability`. */
  constructor(random: Random) {
    this.#random = random;
  }

  /** Adds a rule, which applies until it is exhausted, removed or disposed of. */
  add(match: FaultMatch, effect: FaultEffect): FaultRule {
    checkMatch(match);
    if (typeof effect !== "object" || effect === null || typeof effect.type !== "string") {
      throw new TypeError(`Cannot add the fault: its effect is ${String(effect)}, make one with \`fault\``);
    }
    const rule = new ActiveFault(match, effect, () => {
      const index = this.#rules.indexOf(rule);
      if (index >= 0) this.#rules.splice(index, 1);
    });
    this.#rules.push(rule);
    return rule;
  }

  /** Removes every rule. */
  clear(): void {
    for (const rule of [...this.#rules]) rule.remove();
  }

  /**
   * Evaluates the rules for a call. All delays are summed; of the other effects, only the first applies.
   * Returns undefined if no rule fires.
   */
  plan(target: () => FaultTarget): FaultPlan | undefined {
    if (this.#rules.length === 0) return undefined;
    const call = target();
    let delayMs = 0;
    let effect: FaultEffect | undefined;
    let hasHit = false;
    for (const rule of [...this.#rules]) {
      if (effect !== undefined && rule.effect.type !== "delay") continue;
      if (!rule.hit(call, this.#random)) continue;
      hasHit = true;
      if (rule.effect.type === "delay") delayMs += rule.effect.ms;
      else effect = rule.effect;
    }
    return hasHit ? { delayMs, effect } : undefined;
  }
}

class ActiveFault implements FaultRule {
  readonly effect: FaultEffect;
  readonly #match: FaultMatch;
  readonly #key: Uint8Array | undefined;
  readonly #methods: ReadonlySet<string> | undefined;
  readonly #detach: () => void;
  #matchCount = 0;
  #hits = 0;
  #isActive = true;

  constructor(match: FaultMatch, effect: FaultEffect, detach: () => void) {
    this.#match = match;
    this.effect = effect;
    this.#detach = detach;
    this.#key = match.key === undefined ? undefined : toBytes(match.key);
    const { method } = match;
    this.#methods = method === undefined
      ? undefined
      : new Set(typeof method === "string" ? [method] : method);
  }

  get hits(): number {
    return this.#hits;
  }

  get isActive(): boolean {
    return this.#isActive;
  }

  remove(): void {
    this.#isActive = false;
    this.#detach();
  }

  [Symbol.dispose](): void {
    this.remove();
  }

  hit(target: FaultTarget, random: Random): boolean {
    const { storeId, member, regionId, skip = 0, times = Infinity, probability = 1 } = this.#match;
    if (this.#methods !== undefined && !this.#methods.has(target.method)) return false;
    if (storeId !== undefined && storeId !== target.storeId) return false;
    if (member !== undefined && member !== target.member) return false;
    if (regionId !== undefined && regionId !== target.regionId) return false;
    const key = this.#key;
    if (key !== undefined && !target.keys.some((other) => isSameKey(key, other))) return false;
    this.#matchCount++;
    if (this.#matchCount <= skip) return false;
    if (probability < 1 && random.next() >= probability) return false;
    this.#hits++;
    if (this.#hits >= times) this.remove();
    return true;
  }
}

/** The length of the API V2 key prefix: the mode byte and the keyspace ID. */
const KEYSPACE_PREFIX_BYTES = 4;

function isSameKey(ruleKey: Uint8Array, requestKey: Uint8Array): boolean {
  return equalBytes(ruleKey, requestKey) || equalBytes(ruleKey, requestKey.subarray(KEYSPACE_PREFIX_BYTES));
}

const MATCH_NAMES = optionNames<FaultMatch>({
  method: true,
  storeId: true,
  member: true,
  regionId: true,
  key: true,
  skip: true,
  times: true,
  probability: true,
});

// A rule that never matches, or matches everything by mistake, would make a test pass vacuously.
function checkMatch(match: FaultMatch): void {
  checkNames("the fault's match options", match, MATCH_NAMES);
  for (const name of ["skip", "times"] as const) {
    const value = match[name];
    if (value !== undefined && !(Number.isInteger(value) && value >= 0)) {
      throw new RangeError(`Cannot add the fault: "${name}" is ${value}, expected a whole number from 0`);
    }
  }
  const { probability = 1 } = match;
  if (!(probability >= 0 && probability <= 1)) {
    throw new RangeError(`Cannot add the fault: "probability" is ${probability}, expected 0 to 1`);
  }
}
