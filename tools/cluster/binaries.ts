// SPDX-License-Identifier: Apache-2.0
// Where the server binaries come from: a folder, or tiup.

import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { env } from "node:process";
import { promisify } from "node:util";

/** The programs of a cluster. */
export interface Binaries {
  readonly pd: string;
  readonly store: string;
}

/** Returns the binaries in a folder, by default `TIKV_BIN`. Without one, installs a release with tiup. */
export async function tikvBinaries(
  version: string,
  folder: string = env["TIKV_BIN"] ?? "",
): Promise<Binaries> {
  const find = (component: string): string | Promise<string> =>
    folder ? inFolder(folder, `${component}-server`) : fromTiup(`${component}:${version}`);
  return { pd: await find("pd"), store: await find("tikv") };
}

function inFolder(folder: string, name: string): string {
  const path = resolve(env["INIT_CWD"] ?? ".", folder, name);
  if (!existsSync(path)) {
    throw new TypeError(
      `${folder === env["TIKV_BIN"] ? "TIKV_BIN" : folder} has no ${name}: ${path} does not exist`,
    );
  }
  return path;
}

async function fromTiup(component: string): Promise<string> {
  const run = promisify(execFile);
  await run("tiup", ["--version"]).catch((cause) => {
    const remedy = "install it, or set TIKV_BIN to a folder with pd-server and tikv-server";
    throw new TypeError(`tiup is not installed: ${remedy}`, { cause });
  });
  await run("tiup", ["install", component]);
  return (await run("tiup", ["--binary", component])).stdout.trim();
}
