// SPDX-License-Identifier: Apache-2.0
// One schema per options type: each field defines an option's validation and default, and other names are
// rejected. A missing, extra or mistyped field is a compile error.
//
//   const RETRY = schema.object<RetryOptions>({ attempts: schema.integer(1).default(3) });
//   const { attempts } = RETRY.read("the retry options", options);
//
// Schemas compose by spreading their `fields`.

import { describeType } from "../bytes/utf8.ts";
import type { CallOptions, Timestamp } from "../types.ts";
import {
  assertValidTs,
  checkBoolean,
  checkFunction,
  checkMethods,
  checkNames,
  checkNumber,
  checkOneOf,
  checkSignal,
  checkString,
  checkTimeout,
} from "./checks.ts";

/**
 * The validated form of the options `O`. Numbers, booleans and unions of string literals have a default;
 * other options may be undefined. `Overrides` lists the exceptions, and the options that are converted.
 */
export type Checked<O, Overrides = unknown> =
  & Readonly<Overrides>
  & { readonly [N in Exclude<keyof O, keyof Overrides>]: WithDefault<O[N]> };

/** The current name of each deprecated option. If both are given, the current one takes precedence. */
export type Aliases = Readonly<Record<string, string>>;

type WithDefault<T> = string extends T ? T
  : [T] extends [number | boolean | string | undefined] ? Exclude<T, undefined>
  : T;

/** The field definitions of a schema that converts the options `O` to `S`. */
export type Fields<O, S> = {
  readonly [N in keyof O & keyof S]: Field<Exclude<O[N], undefined>, S[N], S[N]>;
};

/**
 * The definition of one option. `check` converts an `In` to an `Out` or throws; an omitted option has the
 * value `fallback`.
 */
export class Field<in In, out Out, out Default = undefined> {
  readonly check: (name: string, value: In) => Out;
  readonly fallback: Default;
  readonly isRequired: boolean;

  constructor(check: (name: string, value: In) => Out, fallback: Default, isRequired = false) {
    this.check = check;
    this.fallback = fallback;
    this.isRequired = isRequired;
  }

  /** Sets the default value. Every `read()` returns the same instance, so it must be immutable. */
  default(value: Out): Field<In, Out, Out> {
    return new Field(this.check, value);
  }

  /** Makes the option required: `undefined` is passed to the check, which rejects it. */
  required(): Field<In, Out, never> {
    return new Field(this.check, undefined as never, true);
  }

  /** Treats `null` as omitted. Only for backward compatibility with options that already accepted `null`. */
  orNull(): Field<In, Out | Default, Default> {
    return new Field(
      (name, value) => value === null ? this.fallback : this.check(name, value),
      this.fallback,
    );
  }

  /** Adds a further check or a conversion. */
  map<T>(next: (value: Out, name: string) => T): Field<In, T> {
    return custom((name, value) => next(this.check(name, value), name));
  }
}

/** Validates options of type `O` and applies defaults, producing `S`. */
export class Schema<O, S> {
  readonly fields: Fields<O, S>;
  readonly names: ReadonlySet<string>;
  readonly #fieldsByName: ReadonlyMap<string, Field<unknown, unknown, unknown>>;
  readonly #defaults: Readonly<Record<string, unknown>>;
  readonly #hasRequired: boolean;
  readonly #aliases: Aliases;

  constructor(fields: Fields<O, S>, aliases: Aliases = {}) {
    const fieldEntries = Object.entries(fields) as [string, Field<unknown, unknown, unknown>][];
    this.fields = fields;
    const aliasNames = Object.entries(aliases).filter(([, name]) => name in fields).map(([alias]) => alias);
    this.names = new Set([...Object.keys(fields), ...aliasNames]);
    this.#aliases = aliases;
    this.#fieldsByName = new Map(fieldEntries);
    this.#defaults = Object.fromEntries(fieldEntries.map(([name, field]) => [name, field.fallback]));
    this.#hasRequired = fieldEntries.some(([, field]) => field.isRequired);
  }

  /**
   * Validates the options and returns a copy with defaults applied. Error messages refer to the object as
   * `description`, and to each option as `prefix + name`.
   */
  read(description: string, options: O, prefix = ""): S {
    const input = options as Record<string, unknown>;
    checkNames(description, input, this.names);
    // Fast path: visit only the object's own properties, unless it may inherit options or some are required.
    const useOwnKeys = !this.#hasRequired && Object.getPrototypeOf(input) === Object.prototype;
    const checked = { ...this.#defaults };
    for (const name of useOwnKeys ? Object.getOwnPropertyNames(input) : this.names) {
      const field = this.#fieldsByName.get(name);
      const value = input[name];
      if (field !== undefined) {
        if (value !== undefined || field.isRequired) checked[name] = field.check(prefix + name, value);
      } else if (value !== undefined) {
        const currentName = this.#aliases[name] ?? name;
        const aliasedField = input[currentName] === undefined
          ? this.#fieldsByName.get(currentName)
          : undefined;
        if (aliasedField !== undefined) checked[currentName] = aliasedField.check(prefix + name, value);
      }
    }
    return checked as S;
  }

  /** Like `read()`, for the options argument of an API call. */
  ofCall(options: O): S {
    return this.read("the options of the call", options);
  }

  /** Returns a subset of the field definitions, for reuse in another schema. */
  pick<N extends keyof O & keyof S>(...names: N[]): Pick<Fields<O, S>, N> {
    return Object.fromEntries(names.map((name) => [name, this.fields[name]])) as never;
  }

  /** Returns this schema as a field of another schema. */
  nested(): Field<O, S> {
    return custom((name, value) => this.read(`"${name}"`, value, `${name}.`));
  }
}

/** Declares the schema of the options `O`; see {@linkcode Checked} for `Overrides`. */
export function object<O, Overrides = unknown>(
  fields: Fields<O, Checked<O, Overrides>>,
  aliases?: Aliases,
): Of<O, Overrides> {
  return new Schema(fields, aliases);
}

/** Declares the schema of a call's options; `signal` and `timeoutMs` are added to the fields. */
export function call<O extends CallOptions, Overrides = unknown>(
  fields: Fields<Omit<O, keyof CallOptions>, Checked<O, Call & Overrides>>,
  aliases?: Aliases,
): Of<O, Call & Overrides> {
  return new Schema({ ...CALL, ...fields } as never, aliases);
}

/** The type of an exported schema. */
export type Of<O, Overrides = unknown> = Schema<O, Checked<O, Overrides>>;

/** An option with a custom check, which must also validate the runtime type. */
export function custom<In, Out>(check: (name: string, value: In) => Out): Field<In, Out> {
  return new Field(check, undefined);
}

/** An option that is returned as given, unless `check` throws. */
export function asGiven<T>(check: (name: string, value: T) => unknown): Field<T, T> {
  return custom((name, value) => {
    check(name, value);
    return value;
  });
}

/** An option that is validated where it is used, not by the schema. */
export function any<T>(): Field<T, T> {
  return custom((_, value) => value);
}

export function number(min: number, max: number = Infinity): Field<number, number> {
  const rule = { min, max };
  return custom((name, value) => checkNumber(name, value, rule));
}

export function integer(min: number, max: number = Number.MAX_SAFE_INTEGER): Field<number, number> {
  const rule = { min, max, isWhole: true };
  return custom((name, value) => checkNumber(name, value, rule));
}

export function oneOf<const T extends string>(...values: T[]): Field<T, T> {
  return lookup(Object.fromEntries(values.map((value) => [value, value])) as Record<T, T>);
}

/** A key of `table`, converted to the corresponding value. */
export function lookup<T extends Readonly<Record<string, unknown>>>(
  table: T,
): Field<keyof T & string, T[keyof T]> {
  return custom((name, value) => checkOneOf(name, value, table) as T[keyof T]);
}

export function callback<T extends (...parameters: never) => unknown>(): Field<T, T> {
  return asGiven<T>(checkFunction);
}

export function methods<T extends object>(...names: string[]): Field<T, T> {
  return asGiven((name, value) => checkMethods(name, value, names));
}

/** A `bigint`, with an optional brand. */
export function bigint<T extends bigint>(): Field<T, T> {
  return asGiven((name, value) => {
    if (typeof value === "bigint") return;
    throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected a bigint`);
  });
}

/** An unsigned 64-bit integer, given as a `bigint` or a number. */
export const uint64: Field<number | bigint, bigint> = custom((name, value) => {
  if (typeof value !== "bigint") {
    return BigInt(checkNumber(name, value, { min: 0, max: Number.MAX_SAFE_INTEGER, isWhole: true }));
  }
  if (value >= 0n && value < 1n << 64n) return value;
  throw new RangeError(`Cannot use ${value} as "${name}": expected at most 64 bits`);
});

/** A timestamp that PD can have issued. */
export const timestamp: Field<Timestamp, Timestamp> = asGiven((name, value) => {
  if (typeof value === "bigint") return assertValidTs(name, value);
  throw new TypeError(`Cannot use ${describeType(value)} as "${name}": expected a timestamp`);
});

export const boolean: Field<boolean, boolean> = custom(checkBoolean);

export const text: Field<string, string> = asGiven<string>(checkString);

/** A positive, finite number of milliseconds. */
export const duration: Field<number, number> = custom(checkTimeout);

export const signal: Field<AbortSignal, AbortSignal> = asGiven((_, value) => checkSignal(value));

/** The validated form of the options common to all calls. */
export type Call = { readonly [N in keyof Required<CallOptions>]: CallOptions[N] };

/** The field definitions of the options common to all calls. */
export const CALL: Fields<CallOptions, Call> = { signal, timeoutMs: duration };
