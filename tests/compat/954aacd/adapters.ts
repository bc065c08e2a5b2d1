// SPDX-License-Identifier: Apache-2.0
// Opens each adapter through the real third-party package. Deno only, because it installs the packages.

import { createRequire } from "node:module";
import { join } from "node:path";
import type { Client } from "../../../mod.ts";
import { defineSessionStore } from "../../../src/adapters/express_session.ts";
import { createKeyvStore } from "../../../src/adapters/keyv.ts";
import { defineLevel } from "../../../src/adapters/level.ts";
import { defineRateLimiter } from "../../../src/adapters/rate_limiter.ts";
import { createUnstorageDriver } from "../../../src/adapters/unstorage.ts";
import { CACHE_DIR, installPackages } from "../../../tools/runtimes.ts";

type Require = ReturnType<typeof createRequire>;
type Name = "keyv5" | "unprefixed" | "keyv6" | "storage" | "level" | "sessions" | "limiter";

export async function openAdapters(client: Client): Promise<Record<Name, ReturnType<Require>>> {
  const { Keyv } = (await install("keyv5", { "keyv": "5.6.0" }))("keyv");
  const require = await install("others", {
    "abstract-level": "3.1.1",
    "express-session": "1.19.0",
    "keyv": "6.1.0",
    "rate-limiter-flexible": "11.6.2",
    "unstorage": "1.17.6",
  });
  const options = { sweepEveryMs: 0 };
  const Limiter = defineRateLimiter(require("rate-limiter-flexible"));
  return {
    keyv5: new Keyv({ store: createKeyvStore(client, options), namespace: "five" }),
    unprefixed: new Keyv({
      store: createKeyvStore(client, { ...options, prefix: "bare/" }),
      useKeyPrefix: false,
    }),
    keyv6: new (require("keyv").Keyv)({ store: createKeyvStore(client, options), namespace: "six" }),
    storage: require("unstorage").createStorage({ driver: createUnstorageDriver(client, options) }),
    level: new (defineLevel(require("abstract-level")))(client),
    sessions: new (defineSessionStore(require("express-session")))(client, options),
    limiter: new Limiter({ ...options, storeClient: client, points: 5, duration: 3_600 }),
  };
}

async function install(name: string, packages: Record<string, string>): Promise<Require> {
  const folder = join(CACHE_DIR, "interfaces", `released-${name}`);
  await installPackages(folder, packages);
  return createRequire(join(folder, "package.json"));
}
