// SPDX-License-Identifier: Apache-2.0

import { CALL_OPTION_NAMES } from "../config/checks.ts";

/**
 * Reuses the settings of recent calls with equal options, since a program has few combinations and passes each
 * many times. `signal` and `timeoutMs` are ignored, so the caller must validate them and take them from the options.
 */
export class SettingsCache<O extends object, S> {
  readonly #check: (options: O) => S;
  readonly #entries: Entry<S>[] = [];

  /** `check` validates options and returns their settings, which must be immutable. */
  constructor(check: (options: O) => S) {
    this.#check = check;
  }

  get(options: O): S {
    if (options === null || Object.getPrototypeOf(options) !== Object.prototype) return this.#check(options);
    const values = options as Readonly<Record<string, unknown>>;
    const names = Object.getOwnPropertyNames(options);
    for (const entry of this.#entries) if (matches(entry, { names, values })) return entry.settings;
    return this.#add(options, names.filter(isSetting).map((name) => ({ name, value: values[name] })));
  }

  #add(options: O, fields: Entry<S>["fields"]): S {
    // An object may change, and a callback would retain its closure.
    if (fields.some(({ value }) => Object(value) === value)) return this.#check(options);
    const settings = this.#check(Object.fromEntries(fields.map(({ name, value }) => [name, value])) as O);
    if (this.#entries.push({ fields, settings }) > MAX_ENTRIES) this.#entries.shift();
    return settings;
  }
}

interface Entry<S> {
  readonly fields: readonly { readonly name: string; readonly value: unknown }[];
  readonly settings: S;
}

function matches(
  { fields }: Entry<unknown>,
  { names, values }: {
    readonly names: readonly string[];
    readonly values: Readonly<Record<string, unknown>>;
  },
): boolean {
  let count = 0;
  for (const name of names) {
    const field = fields[count];
    if (field?.name === name && field.value === values[name]) count++;
    else if (isSetting(name)) return false;
  }
  return count === fields.length;
}

function isSetting(name: string): boolean {
  return !CALL_OPTION_NAMES.has(name);
}

const MAX_ENTRIES = 8;
