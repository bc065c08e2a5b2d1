// SPDX-License-Identifier: Apache-2.0
// The prerequisites of steps that need more than Node and npm.

import { goServers } from "../cluster/binaries.ts";
import { goProgram, type NativeProgram } from "../native_programs.ts";
import { execute } from "./execute.ts";
import type { Prerequisite } from "./step.ts";

export const GO: Prerequisite = {
  name: "go",
  remedy: "install Go 1.26 or later",
  isPresent: () => prints(["go", "version"], /^go version/),
};

export const CC: Prerequisite = {
  name: "cc",
  remedy: "install a C compiler for cgo",
  isPresent: () => prints(["go", "env", "CGO_ENABLED"], /^1/),
};

export const GIT: Prerequisite = {
  name: "git",
  remedy: "install Git and run the tests in a clone",
  isPresent: () => prints(["git", "rev-parse", "--is-inside-work-tree"], /^true/),
};

export const CHROMIUM: Prerequisite = {
  name: "chromium",
  remedy: "install Chromium, as `chromium` on the PATH",
  isPresent: () => prints(["chromium", "--version"], /^Chromium/m),
};

export const NGINX: Prerequisite = {
  name: "nginx",
  remedy: "install nginx and put it on the PATH",
  isPresent: () => prints(["nginx", "-v"], /^nginx version/),
};

export const JSR: Prerequisite = {
  name: "jsr",
  remedy: "run it where the JSR registry is reachable",
  isPresent: () =>
    prints([Deno.execPath(), "eval", "--no-config", 'import "jsr:@std/async@1"; console.log("ok")'], /^ok/m),
};

export const GO_SERVERS: Prerequisite = goModules("go-servers", goServers);

export const ELLE: Prerequisite = goModules("elle", async () => [await goProgram("tests/checkers/elle")]);

export const KVPROTO: Prerequisite = goModules("kvproto", async () => [await goProgram("tools/proto")]);

/** Everything that `--require` accepts. */
export const PREREQUISITES: readonly Prerequisite[] = [
  GO,
  CC,
  GIT,
  CHROMIUM,
  NGINX,
  JSR,
  GO_SERVERS,
  ELLE,
  KVPROTO,
];

/** Go programs whose modules not every proxy serves. They are built once, and a compile error throws. */
function goModules(name: string, build: () => Promise<readonly NativeProgram[]>): Prerequisite {
  let programs: Promise<readonly NativeProgram[]> | undefined;
  const reason = async (): Promise<string> =>
    (await (programs ??= build())).flatMap((one) => one.state === "absent" ? [one.reason] : []).join(", ");
  return {
    name,
    remedy: "run it where the pinned Go modules can be downloaded",
    isPresent: async () => await reason() === "",
    reason,
  };
}

function prints([program = "", ...args]: readonly string[], expected: RegExp): Promise<boolean> {
  return execute(program, args).then(({ success, text }) => success && expected.test(text), () => false);
}
