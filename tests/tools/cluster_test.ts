// SPDX-License-Identifier: Apache-2.0
// Tests `deno task cluster` without TiKV: a stub `pd-server` runs a playground, and a stub `tikv-server` only
// sleeps.

import assert from "node:assert/strict";
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Server } from "../../tools/cluster/server.ts";
import { runOnCluster } from "../../tools/gate/cluster_steps.ts";
import { execute, ROOT } from "../../tools/gate/execute.ts";
import { CACHE_DIR } from "../../tools/runtimes.ts";

const STUB_SCRIPTS = {
  "tiup": `if [ "$1" = --binary ]; then echo "$(dirname "$0")/\${2%%:*}-server"; fi`,
  "tikv-server": `exec -a "$*" sleep 1200`,
  "pd-server": `for argument in "$@"; do
  case "$argument" in
    --client-urls=*) port="\${argument##*:}" ;;
    --config=*) folder="$(dirname "\${argument#*=}")" ;;
  esac
done
version=v1
grep -q "enable-ttl = true" "$folder/tikv.toml" && version=v1ttl
grep -q "api-version = 2" "$folder/tikv.toml" && version=v2
exec -a "$*" "${Deno.execPath()}" run -A "${ROOT}/tools/playground.ts" --stores 3 --pd-port "$port" --api-version "$version"`,
};

interface StubBinaries extends AsyncDisposable {
  readonly folder: string;
  run(...args: string[]): ReturnType<typeof execute>;
}

async function writeScripts(folder: string, scripts: Record<string, string>): Promise<void> {
  for (const [name, script] of Object.entries(scripts)) {
    await writeFile(join(folder, name), `#!/usr/bin/env bash\n${script}\n`, { mode: 0o755 });
  }
}

async function createStubBinaries(
  env = (folder: string): object => ({ TIKV_BIN: folder }),
): Promise<StubBinaries> {
  const folder = await mkdtemp(join(tmpdir(), "tikv-bin-"));
  await writeScripts(folder, STUB_SCRIPTS);
  const run = (...args: string[]) =>
    execute(Deno.execPath(), ["run", "-A", "tools/cluster/main.ts", ...args], {
      env: {
        TIKV_STATE_DIR: folder,
        // The stub stores serve no requests, and the playground's HTTP API does not support PD operators.
        TIKV_LACKS: "stores,merge,leaders",
        // The whole suite runs on a playground in ports_test.ts.
        TIKV_SHARD: "1/8",
        ...env(folder),
      },
    });
  return {
    folder,
    run,
    [Symbol.asyncDispose]: async () => {
      await run("down");
      await rm(folder, { recursive: true, force: true });
    },
  };
}

test("cluster up starts the TiUP binaries and prints the PD address, and cluster down stops them", async () => {
  await using bin = await createStubBinaries((folder) => ({
    TIKV_BIN: "",
    PATH: `${folder}:${Deno.env.get("PATH")}`,
  }));
  const { text } = await bin.run("up", "--stores", "2", "--api-version", "v2");
  assert.match(text, /^TIKV_API_VERSION=v2$/m);
  const pd = { hostname: "127.0.0.1", port: Number(/^TIKV_PD_ADDRS=127\.0\.0\.1:(\d+)$/m.exec(text)?.[1]) };
  (await Deno.connect(pd)).close();
  const secondUp = await bin.run("up");
  assert.equal(secondUp.code, 2);
  assert.match(secondUp.text, /already started/);
  assert.equal((await bin.run("down")).code, 0);
  await assert.rejects(Deno.connect(pd), Deno.errors.ConnectionRefused);
  assert.equal((await bin.run("down")).code, 0);
});

test("a store starts only once PD serves timestamps, because TiKV panics without one", async () => {
  await using bin = await createStubBinaries();
  const [script, marker] = [join(bin.folder, "slow_tso.ts"), join(bin.folder, "tso-is-ready")];
  await writeFile(
    script,
    `import { Playground } from "${import.meta.resolve("../../src/playground/mod.ts")}";
    const cluster = await Playground.start({ ports: { pdPort: Number(Deno.args[0]) } });
    setTimeout(() => Deno.writeTextFileSync(${JSON.stringify(marker)}, ""), 3_000);
    cluster.stallTso(3_500);`,
  );
  const scripts = {
    "pd-server": STUB_SCRIPTS["pd-server"].replace(
      /run -A .*/,
      `run -A -c "${ROOT}/deno.json" "${script}" "$port"`,
    ),
    "tikv-server": `[ -e "${marker}" ] || exit 1\n${STUB_SCRIPTS["tikv-server"]}`,
  };
  await writeScripts(bin.folder, scripts);
  const { code, text } = await bin.run("up", "--stores", "1");
  assert.equal(code, 0, text);
});

test("cluster smoke runs the contract suite in each runtime on the binaries of TIKV_BIN", async () => {
  await using bin = await createStubBinaries();
  const { code, text } = await bin.run("smoke", "--api-version", "v1ttl");
  assert.equal(code, 0, text);
  for (const runtime of ["deno", "bun", "node"]) assert.ok(text.includes(`contract (${runtime})`), text);
});

for (
  const [expected, code] of Object.entries({
    "panicked": `Deno.writeTextFileSync(store + ".log", "[FATAL] [lib.rs] assertion failed")`,
    "exited unexpectedly": `Deno.kill(JSON.parse(Deno.readTextFileSync(store + ".json")).pid, "SIGKILL")`,
  })
) {
  test(`a run fails if a store ${expected}, even if all its tests pass`, async () => {
    await using bin = await createStubBinaries();
    const file = join(bin.folder, "crash_test.ts");
    const store = `const store = Deno.env.get("TIKV_CLUSTER_DIR") + "/store0";`;
    await writeFile(file, `${store} Deno.test("passes", () => ${code});`);
    const binaries = { pd: `${bin.folder}/pd-server`, store: `${bin.folder}/tikv-server` };
    const logs = join(CACHE_DIR, "reports", "servers");
    let output = "";
    const outcome = await runOnCluster({ binaries, apiVersion: "v1", stores: 1 }, {
      name: "control",
      suites: [{ name: "crash", runtime: "deno", files: [file] }],
      print: (text) => output += text,
    });
    assert.deepEqual(outcome, { passed: 1, failed: 1, skipped: 0 });
    assert.ok(output.includes(`store0 ${expected}`), output);
    const name = /tikv-cluster-\w+/.exec(output)?.[0] ?? assert.fail(output);
    assert.ok((await readdir(join(logs, name))).includes("store0.out"), "the server logs are kept");
    await rm(join(logs, name), { recursive: true });
  });
}

test("a server is reported as running during exec(), while its command line is empty", async () => {
  await using bin = await createStubBinaries();
  const server = new Server(join(bin.folder, "store0"));
  const program = join(bin.folder, "wrapper");
  await writeFile(program, `#!/bin/sh\nexec "$0" "$@"\n`, { mode: 0o755 });
  await server.start({ program, args: [server.path], address: "" });
  try {
    for (let i = 0; i < 30; i++) assert.equal(server.exit(), undefined);
  } finally {
    await server.stop();
  }
  assert.ok(server.isStopped);
});

test("the short cluster test has every kind of step of the long one", async () => {
  await using bin = await createStubBinaries();
  const kindsOf = async (...args: string[]): Promise<Set<string>> => {
    const { text } = await bin.run("test", "--list", ...args);
    return new Set(text.trim().split("\n").map((name) => name.replace(/^v\w+ /, "")));
  };
  const kinds = await kindsOf();
  assert.ok(kinds.has("chaos"));
  assert.deepEqual(kinds, await kindsOf("--long"));
});

test("cluster rejects invalid arguments and a folder without binaries", async () => {
  await using bin = await createStubBinaries();
  for (const args of ["up --api-version v3", "up --stores none", "up --tls-ca ca.pem", "sideways"]) {
    assert.equal((await bin.run(...args.split(" "))).code, 2, args);
  }
  await rm(join(bin.folder, "tikv-server"));
  assert.match((await bin.run("up")).text, /TIKV_BIN has no tikv-server/);
  assert.match((await bin.run("upgrade")).text, /upgrade needs --from/);
  assert.match((await bin.run("upgrade", "--from", "nowhere")).text, /nowhere has no pd-server/);
});
