// SPDX-License-Identifier: Apache-2.0
// Renders "Server requirements" from the rows of the capability table and their comments.

import { readFileSync } from "node:fs";
import * as CAPABILITIES from "../../src/rpc/capabilities.ts";
import type { Capability } from "../../src/rpc/server_version.ts";

/** Returns the Markdown for all capabilities, oldest first. */
export function requirementsPage(): string {
  const source = readFileSync(new URL("../../src/rpc/capabilities.ts", import.meta.url), "utf8");
  const capabilities: Readonly<Record<string, Capability>> = CAPABILITIES;
  const rows = [...source.matchAll(/^\/\*\*(.*?)\*\/\nexport const (\w+)/gms)].map((
    [, comment = "", name = ""],
  ) => ({
    capability: capabilities[name] as Capability,
    otherwise: comment.replaceAll(/\n \*/g, "").trim(),
  }));
  if (rows.length !== Object.keys(capabilities).length) throw new Error("A capability has no comment");
  const table = (server: Capability["server"]): string =>
    [
      "| Feature | Since | On an older server |",
      "| --- | --- | --- |",
      ...rows.filter(({ capability }) => capability.server === server).map((
        { capability: { name, since }, otherwise },
      ) => `| ${name.charAt(0).toUpperCase()}${name.slice(1)} | ${since.join(", ")} | ${otherwise} |`),
    ].join("\n");
  return ["# Server requirements", INTRODUCTION, "## TiKV", table("TiKV"), "## PD", table("PD")].join("\n\n");
}

const INTRODUCTION =
  `The client supports TiKV and PD 7.5 and later. Where a feature needs a newer server, the client
falls back, or fails immediately with kind \`unsupported\` and a message that names the version. It checks each store
separately, so a feature becomes available region by region during a rolling upgrade, within \`storesRefreshMs\`.
Development builds have reported 9.0.0-beta.2 since June 2025, but TiKV gained the features listed for that version
only by March 2026. The client cannot detect older ones, so do not use those features with them.
[Compatibility](compatibility.md) lists the versions that were run, and the features that depend on the API version.`;
