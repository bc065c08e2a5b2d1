// SPDX-License-Identifier: Apache-2.0
// Tests the `serve-kv` image: with Podman or Docker if the base image is present, and otherwise by running
// the Dockerfile's commands on the host.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, delimiter, dirname, join } from "node:path";
import { test } from "node:test";
import { Playground } from "../../src/playground/mod.ts";
import { pack } from "../../tools/pack/pack.ts";
import { freePort } from "../../tools/cluster/ports.ts";
import { runtimeBinary } from "../../tools/runtimes.ts";
import { until } from "../helpers/until.ts";

test("the serve-kv image installs the package, becomes healthy, and exits cleanly on SIGTERM", async () => {
  const folder = await mkdtemp(join(tmpdir(), "tikv-image-"));
  const file = await readFile(join(import.meta.dirname ?? ".", "../../tools/Dockerfile"), "utf8");
  const port = String(await freePort());
  const step = (name: string): string =>
    (new RegExp(`^${name} (.*)$`, "m").exec(file)?.[1] ?? "").replaceAll("/tmp/", `${folder}/`)
      .replaceAll("4512", port);
  const execForm = (text: string): string[] => JSON.parse(text.slice(text.indexOf("[")));
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  const tool = await containerToolWith(step("FROM"));
  const name = basename(folder).toLowerCase();
  const { build, start, execPrefix }: ImageCommands = tool === undefined
    ? { build: ["sh", "-c", step("RUN")], start: execForm(step("ENTRYPOINT")), execPrefix: [] }
    : {
      build: [tool, "build", "--network=host", "--file=tools/Dockerfile", `--tag=${name}`, folder],
      start: [tool, "run", "--rm", "--init", "--read-only", "--network=host", `--name=${name}`]
        .concat("--env=DENO_KV_ACCESS_TOKEN", "--env=TIKV_PD_ADDRS", name),
      execPrefix: [tool, "exec", name],
    };
  const env = {
    DENO_KV_ACCESS_TOKEN: "a-long-secret",
    TIKV_PD_ADDRS: cluster.pdAddresses.join(),
    ...tool === undefined
      ? {
        HOME: folder,
        NPM_CONFIG_PREFIX: folder,
        PATH: [join(folder, "bin"), dirname(await runtimeBinary("node")), Deno.env.get("PATH")].join(
          delimiter,
        ),
      }
      : {},
  };
  const run = async ([program = "", ...args]: readonly string[]): Promise<number> =>
    (await new Deno.Command(program, { args, env, stdout: "null", stderr: "null" }).output()).code;
  try {
    await pack(folder);
    assert.equal(await run(build), 0);
    const health = [...execPrefix, ...execForm(step("HEALTHCHECK"))];
    assert.notEqual(await run(health), 0);
    // Listen on loopback only.
    const [program = "", ...args] = [...start, "--host=127.0.0.1", `--port=${port}`];
    const server = spawn(program, args, {
      env: { ...Deno.env.toObject(), ...env },
      stdio: "ignore",
      timeout: 60_000,
    });
    const exited = new Promise((resolve) => server.once("exit", resolve));
    try {
      await until(async () => await run(health) === 0, "the server is healthy", 30_000);
    } finally {
      Deno.kill(server.pid ?? 0, "SIGTERM");
    }
    assert.equal(await exited, 0);
  } finally {
    if (tool !== undefined) await run([tool, "image", "rm", "--force", name]);
    await rm(folder, { recursive: true, force: true });
  }
});

/** The command lines that build and run the image. */
interface ImageCommands {
  readonly build: readonly string[];
  readonly start: readonly string[];
  /** The prefix that runs a command inside the container. */
  readonly execPrefix: readonly string[];
}

/** Returns a container tool that already has the image, so that nothing is pulled. */
async function containerToolWith(image: string): Promise<string | undefined> {
  for (const tool of ["podman", "docker"]) {
    try {
      const command = new Deno.Command(tool, {
        args: ["image", "inspect", image],
        stdout: "null",
        stderr: "null",
      });
      if ((await command.output()).success) return tool;
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
  }
  return undefined;
}
