// SPDX-License-Identifier: Apache-2.0
// Node's modules are looked up on first use instead of imported, so that the client bundles and loads without them.

import type nodeCrypto from "node:crypto";
import type http from "node:http";
import type http2 from "node:http2";
import type https from "node:https";
import type net from "node:net";
import type tls from "node:tls";
import { loadBuiltin } from "../../async/runtime.ts";
import { TikvError } from "../../errors.ts";

interface Builtins {
  readonly "node:crypto": typeof nodeCrypto;
  readonly "node:http": typeof http;
  readonly "node:http2": typeof http2;
  readonly "node:https": typeof https;
  readonly "node:net": typeof net;
  readonly "node:tls": typeof tls;
}

/** Returns a built-in module. Throws `unsupported` in a runtime without it. */
export function builtin<N extends keyof Builtins>(name: N): Builtins[N] {
  const builtinModule = loadBuiltin<Builtins[N]>(name);
  if (builtinModule === undefined) throw missingBuiltin(name);
  return builtinModule as Builtins[N];
}

/** Creates the error for a built-in module that is missing or only a stub. */
export function missingBuiltin(name: keyof Builtins, cause?: unknown): TikvError {
  return new TikvError(
    "unsupported",
    `this runtime has no HTTP/2 client (${name} is missing or a stub): ` +
      'set "transport" to one from "@tikv/client/edge"',
    { cause },
  );
}
