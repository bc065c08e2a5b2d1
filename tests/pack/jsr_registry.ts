// SPDX-License-Identifier: Apache-2.0
// A stand-in for JSR on loopback: enough of its API for `deno publish`, and of its registry for `deno add`.

import { createHash } from "node:crypto";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, sep } from "node:path";
import { extract } from "tar";

const API = /^\/api\/scopes\/([^/]+)\/packages\/([^/]+)(?:\/versions\/([^/]+))?$/;

/** An in-memory registry. Deno uses it when `JSR_URL` is set to {@linkcode url}. */
export class JsrRegistry implements AsyncDisposable {
  /** The paths that have been downloaded. */
  readonly downloads: Set<string> = new Set();
  readonly #files = new Map<string, Uint8Array<ArrayBuffer> | string>();
  readonly #server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    (request) => this.#handle(request),
  );

  get url(): string {
    return `http://127.0.0.1:${this.#server.addr.port}/`;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server.shutdown();
  }

  async #handle(request: Request): Promise<Response> {
    const path = decodeURIComponent(new URL(request.url).pathname);
    const [, scope, name, version] = API.exec(path) ?? [];
    // Every package exists, so that its first version can be published.
    if (name !== undefined && version === undefined) return Response.json({ scope, name });
    if (request.method === "POST" && version !== undefined) {
      this.#publish(`/@${scope}/${name}`, version, await untar(await request.bytes()));
      return Response.json({ id: crypto.randomUUID(), status: "success", error: null });
    }
    const file = this.#files.get(path);
    if (file === undefined) return Response.json({ code: "notFound", message: path }, { status: 404 });
    this.downloads.add(path);
    return new Response(file);
  }

  #publish(base: string, version: string, files: ReadonlyMap<string, Uint8Array<ArrayBuffer>>): void {
    const manifest: Record<string, { size: number; checksum: string }> = {};
    for (const [path, bytes] of files) {
      this.#files.set(`${base}/${version}${path}`, bytes);
      const checksum = `sha256-${createHash("sha256").update(bytes).digest("hex")}`;
      manifest[path] = { size: bytes.length, checksum };
    }
    const { exports } = JSON.parse(new TextDecoder().decode(files.get("/deno.json")));
    this.#files.set(`${base}/${version}_meta.json`, JSON.stringify({ manifest, exports }));
    this.#files.set(`${base}/meta.json`, JSON.stringify({ latest: version, versions: { [version]: {} } }));
  }
}

/** Returns the files of a gzipped tarball, by absolute path. */
async function untar(tarball: Uint8Array): Promise<Map<string, Uint8Array<ArrayBuffer>>> {
  const folder = await mkdtemp(join(tmpdir(), "tikv-jsr-"));
  try {
    const [file, cwd] = [join(folder, "package.tgz"), join(folder, "package")];
    await writeFile(file, tarball);
    await mkdir(cwd);
    await extract({ file, cwd });
    const files = new Map<string, Uint8Array<ArrayBuffer>>();
    for (const entry of await readdir(cwd, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name);
      if (entry.isFile()) files.set(path.slice(cwd.length).replaceAll(sep, "/"), await Deno.readFile(path));
    }
    return files;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
