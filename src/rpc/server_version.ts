// SPDX-License-Identifier: Apache-2.0
// Compares the versions that servers report with the rows of `capabilities.ts`.

/** A feature that only some releases of TiKV or PD support. */
export interface Capability {
  readonly server: "TiKV" | "PD";
  /** The feature's name in error messages and documentation. */
  readonly name: string;
  /**
   * The first release that supports the feature. A backported feature lists one release per major version, in
   * ascending order.
   */
  readonly since: readonly [string, ...string[]];
  /**
   * Which stores must support the feature. By default, only the store that receives the request; an unknown
   * version passes.
   *
   * - `replicas`: every replica of the region, because each must be able to read what the request writes.
   * - `verified`: a store of unknown version is treated as unsupported, because the request crashes older
   *   stores.
   */
  readonly scope?: "replicas" | "verified" | undefined;
}

export function supports(version: string | undefined, { since, scope }: Capability): boolean {
  const actualParts = parse(version ?? "");
  if (actualParts === undefined) return scope !== "verified";
  const minVersion = since.map(parse).findLast((release) =>
    release !== undefined && release[0] <= actualParts[0]
  );
  if (minVersion === undefined) return false;
  const diffIndex = actualParts.findIndex((part, index) => part !== minVersion[index]);
  return diffIndex === -1 || (actualParts[diffIndex] ?? 0) > (minVersion[diffIndex] ?? 0);
}

/**
 * Formats an error message such as `TiKV 8.5.6 or later is required for shared locks, but store 4 runs
 * 8.5.5`.
 */
export function describeRequirement(
  { server, name, since }: Capability,
  actual?: { readonly node: string; readonly version: string | undefined },
): string {
  const major = parse(actual?.version ?? "")?.[0] ?? 0;
  const minVersion = since.findLast((release) => parseInt(release) <= major) ?? since[0];
  const message = `${server} ${minVersion} or later is required for ${name}`;
  return actual === undefined
    ? message
    : `${message}, but ${actual.node} runs ${actual.version || "an unknown version"}`;
}

/**
 * Parses a version into major, minor, patch, pre-release stage and pre-release number. Other suffixes, such
 * as those of hotfix builds, are ignored.
 */
function parse(version: string): readonly [number, ...number[]] | undefined {
  const match = /^v?(\d+)\.(\d+)(?:\.(\d+))?(?:-(alpha|beta|rc)(?:\.(\d+))?)?/.exec(version);
  if (match === null) return undefined;
  const [, major, minor, patch = "0", stage = "final", number = "0"] = match;
  return [Number(major), Number(minor), Number(patch), STAGES.indexOf(stage), Number(number)];
}

const STAGES = ["alpha", "beta", "rc", "final"];
