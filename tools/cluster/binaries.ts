// SPDX-License-Identifier: Apache-2.0
// Where the server binaries come from: a folder, tiup, or the Go modules in tests/servers/.

import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { env } from "node:process";
import { promisify } from "node:util";
import { goProgram, type NativeProgram } from "../native_programs.ts";

/** The programs of a cluster. With unistore, one process serves all stores from memory. */
export interface Binaries {
  readonly engine: "tikv" | "unistore";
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
  return { engine: "tikv", pd: await find("pd"), store: await find("tikv") };
}

/** Builds PD 8.1 and the unistore server. */
export async function goServers(): Promise<[pd: NativeProgram, store: NativeProgram]> {
  const pd = await goProgram("tests/servers/pd", [
    "-tags=without_dashboard,without_swagger",
    "-ldflags=-s -X github.com/tikv/pd/pkg/versioninfo.PDReleaseVersion=v8.1.0",
    "github.com/tikv/pd/cmd/pd-server",
  ]);
  return [pd, await goProgram("tests/servers/store")];
}

/** Returns the Go test servers, or `undefined` if Go or one of their modules is unavailable. */
export async function goBinaries(): Promise<Binaries | undefined> {
  const [pd, store] = await goServers();
  if (pd.state === "absent" || store.state === "absent") return undefined;
  return { engine: "unistore", pd: pd.path, store: store.path };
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
