// SPDX-License-Identifier: Apache-2.0

import { readFile, stat } from "node:fs/promises";
import { readTlsMaterial, type TlsMaterial, type TlsOptions } from "../src/rpc/http2/tls.ts";
import { UsageError } from "./arguments.ts";
import { createWarningLog } from "./connection_log.ts";

/** The paths of `--tls-ca`, `--tls-cert` and `--tls-key`. */
export type TlsPaths = Readonly<Record<"ca" | "cert" | "key", string | undefined>>;

/**
 * Reads the files, and reloads them for each new connection. A certificate renewal replaces them one by one,
 * so the last valid set stays in use while they are missing or mismatched.
 */
export async function loadTlsFiles(paths: TlsPaths): Promise<TlsOptions> {
  const first = await readFiles(paths);
  const renewable = { ...paths };
  for (const name of NAMES) {
    const path = paths[name];
    // A pipe, such as `<(vault read …)`, can be read only once.
    if (path !== undefined && !(await stat(path).catch(() => undefined))?.isFile()) {
      renewable[name] = undefined;
    }
  }
  const warn = createWarningLog();
  let current = first;
  const reload = async (): Promise<TlsMaterial> => {
    try {
      const next = { ...first, ...await readFiles(renewable) };
      if (NAMES.some((name) => next[name] !== current[name])) readTlsMaterial(next);
      current = next;
    } catch (error) {
      warn(`keeping the previous certificates: ${error instanceof Error ? error.message : error}`);
    }
    return current;
  };
  try {
    readTlsMaterial(first);
  } catch {
    // Without `reload`, `connect()` fails immediately with the same error.
    return first;
  }
  return { ...first, reload };
}

async function readFiles(paths: TlsPaths): Promise<Partial<Record<keyof TlsPaths, string>>> {
  const texts: Partial<Record<keyof TlsPaths, string>> = {};
  for (const name of NAMES) {
    const path = paths[name];
    if (path === undefined) continue;
    try {
      texts[name] = await readFile(path, "utf8");
    } catch (cause) {
      throw new UsageError(
        `--tls-${name}: cannot read "${path}": ${cause instanceof Error ? cause.message : cause}`,
      );
    }
  }
  return texts;
}

const NAMES = ["ca", "cert", "key"] as const;
