// SPDX-License-Identifier: Apache-2.0
// The prerequisites of steps that need more than Node and npm.

import { goProgram, type NativeProgram } from "../native_programs.ts";
import { execute } from "./execute.ts";
import type { Prerequisite } from "./step.ts";

export const GO: Prerequisite = {
  name: "go",
  remedy: "install Go 1.27 or later",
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

/** The test's S3 server, `rclone serve s3`, was added in 1.65. */
export const RCLONE: Prerequisite = {
  name: "rclone",
  remedy: "install rclone 1.65 or later, for example from conda-forge, and put it on the PATH",
  isPresent: () => prints(["rclone", "serve", "s3", "--help"], /--auth-key/),
};

let elle: Promise<NativeProgram> | undefined;

/** Not every Go proxy serves Elle's modules. It is built once, and a compile error throws. */
export const ELLE: Prerequisite = {
  name: "elle",
  remedy: "run it where the pinned Go modules can be downloaded",
  isPresent: async () => await whyElleIsAbsent() === "",
  reason: whyElleIsAbsent,
};

/** Everything that `--require` accepts. */
export const PREREQUISITES: readonly Prerequisite[] = [GO, CC, GIT, CHROMIUM, NGINX, RCLONE, ELLE];

async function whyElleIsAbsent(): Promise<string> {
  const program = await (elle ??= goProgram("tests/checkers/elle"));
  return program.state === "absent" ? program.reason : "";
}

function prints([program = "", ...args]: readonly string[], expected: RegExp): Promise<boolean> {
  return execute(program, args).then(({ success, text }) => success && expected.test(text), () => false);
}
