// SPDX-License-Identifier: Apache-2.0
// The prerequisites of steps that need more than Node and npm.

import { execute } from "./execute.ts";
import type { Prerequisite } from "./step.ts";

export const GO: Prerequisite = {
  name: "go",
  remedy: "install Go 1.25 or later",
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

/** Everything that `--require` accepts. */
export const PREREQUISITES: readonly Prerequisite[] = [GO, CC, GIT, CHROMIUM, NGINX, JSR];

function prints([program = "", ...args]: readonly string[], expected: RegExp): Promise<boolean> {
  return execute(program, args).then(({ success, text }) => success && expected.test(text), () => false);
}
