// SPDX-License-Identifier: Apache-2.0
// Compares the cache handler with the default handler of Next.js. `PACKAGES` is the install directory.

import { createRequire } from "node:module";
import process from "node:process";
import { after } from "node:test";
import { createNextCacheHandler } from "../../src/adapters/next_cache.ts";
import type { SeededRandom } from "../../src/testing/mod.ts";
import { until } from "../helpers/until.ts";
import { openCluster } from "./cluster.ts";
import { differential, randomList } from "./differential.ts";

const require = createRequire(`${process.env["PACKAGES"]}/`);
const { createDefaultCacheHandler } = require("next/dist/server/lib/cache-handlers/default");
const { tagsManifest } = require("next/dist/server/lib/incremental-cache/tags-manifest.external");
const { client, prefix, close } = await openCluster();
after(close);

const startMs = Date.now();
const key = (r: SeededRandom): string => r.pick(["a", "ab", "x".repeat(9_000)]);
// Each tag always gets the same durations, because in the default handler a later update can revive expired
// entries.
const DURATIONS = { now: undefined, zero: { expire: 0 }, stale: {}, later: { expire: 86_400 } };
const tags = (r: SeededRandom): string[] =>
  randomList(r, () => `${r.pick(Object.keys(DURATIONS))}${r.int(3)}`);

for (const options of [{}, { maxTtlMs: 86_400_000 }]) {
  differential(`the Next.js handler ${JSON.stringify(options)}`, {
    open: (id) => {
      tagsManifest.clear();
      return [
        createNextCacheHandler(client, { ...options, prefix: prefix + id }),
        createDefaultCacheHandler(1e6),
      ];
    },
    steps: {
      set: (handler, r) => {
        // `revalidate` equals `expire`, because the default handler drops entries at `revalidate` instead of
        // serving them stale.
        const expire = r.pick([60, 36_000, 0xffff_fffe]);
        const timestamp = startMs + r.pick([-1, -1, 1]) * 3_600_000;
        const value = new Response(`page ${r.int(99)}`).body;
        return handler.set(
          key(r),
          Promise.resolve({ value, tags: tags(r), stale: 1, timestamp, expire, revalidate: expire }),
        );
      },
      get: async (handler, r) => {
        const entry = await handler.get(key(r), []);
        return entry && { ...entry, value: await new Response(entry.value).text() };
      },
      updateTags: async (handler, r) => {
        const [name, durations] = r.pick(Object.entries(DURATIONS));
        await handler.updateTags([`${name}${r.int(3)}`], durations);
        // The default handler rounds the time of an update, which can put that time in the future.
        const updatedAt = performance.now();
        await until(() => performance.now() > updatedAt + 1, "the update is in the past");
      },
      // The default handler also reports expiry times that are still in the future.
      getExpiration: async (handler, r) =>
        await handler.getExpiration(tags(r).filter((tag) => !tag.startsWith("later"))) > 0,
    },
  });
}
