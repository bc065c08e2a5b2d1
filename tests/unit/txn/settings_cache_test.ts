// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { SettingsCache } from "../../../src/txn/settings_cache.ts";

type Options = Record<string, unknown>;

function copyingCache(): SettingsCache<Options, Options> {
  return new SettingsCache((options) => structuredClone({ ...options, inherited: options.inherited }));
}

test("equal options share their settings, whatever their signal and timeout", () => {
  const cache = copyingCache();
  const settings = cache.get({ mode: "pessimistic", timeoutMs: 5 });
  cache.get({});
  assert.equal(cache.get({ signal: new AbortController().signal, mode: "pessimistic" }), settings);
  assert.deepEqual(settings, { mode: "pessimistic", inherited: undefined });
});

test("options that differ in a name, a value, a nested value or their prototype get their own settings", () => {
  const cache = copyingCache();
  const nested = { untilTs: 1n };
  const options: Options = { mode: "optimistic" };
  for (const earlier of [{}, options, { nested }, { other: undefined }]) cache.get(earlier);
  options.mode = "pessimistic";
  nested.untilTs = 2n;
  assert.equal(cache.get(options).mode, "pessimistic");
  assert.equal(cache.get({ commit: "2pc" }).commit, "2pc");
  assert.deepEqual(cache.get({ nested }).nested, { untilTs: 2n });
  assert.equal(cache.get(Object.create({ inherited: 1 })).inherited, 1);
});

test("the cache forgets the oldest of many combinations", () => {
  const cache = copyingCache();
  const first = cache.get({ maxKeys: 0 });
  for (let maxKeys = 1; maxKeys <= 100; maxKeys++) cache.get({ maxKeys });
  assert.notEqual(cache.get({ maxKeys: 0 }), first);
});
