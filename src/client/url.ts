// SPDX-License-Identifier: Apache-2.0

import { checkNames } from "../config/checks.ts";

export interface TikvUrl {
  /** The addresses of PD, without the options. */
  readonly endpoints: string;
  readonly keyspace: string | undefined;
}

/**
 * Splits the options off a PD address such as `tikv://pd1:2379,pd2:2379?keyspaceName=orders`, the form that
 * TiDB and other TiKV applications use. Other schemes take no options.
 */
export function splitTikvUrl(text: string): TikvUrl {
  const at = text.indexOf("?");
  if (at < 0) return { endpoints: text, keyspace: undefined };
  if (!/^\s*tikv:\/\//i.test(text)) {
    throw new RangeError('Cannot use the address of PD: only a "tikv://" address takes options after "?"');
  }
  const parameters = new URLSearchParams(text.slice(at + 1).trim());
  const options = Object.fromEntries(parameters);
  // Other clients accept certificate file paths here.
  const file = ["ca", "cert", "key"].find((name) => name in options);
  if (file !== undefined) {
    throw new TypeError(
      `Cannot use "${file}" in the address of PD: no files are read, expected their contents in the option ` +
        '"tls", as in { tls: { ca, cert, key } }',
    );
  }
  checkNames("the options in the address of PD", options, NAMES);
  const { disableGC } = options;
  // `disableGC` is accepted for compatibility with TiDB's storage paths, but ignored: only `gcSchedule`
  // enables GC.
  if (disableGC !== undefined && disableGC !== "true" && disableGC !== "false") {
    throw new RangeError(`Cannot use "${disableGC}" as "disableGC": expected "true" or "false"`);
  }
  const keyspace = oneKeyspace([...parameters.getAll("keyspaceName"), ...parameters.getAll("keyspace")]);
  if (keyspace === "") {
    throw new RangeError('Cannot use an empty "keyspace" in the address of PD: expected a name');
  }
  return { endpoints: text.slice(0, at), keyspace };
}

/** Returns the one keyspace named. Different names are an error, since data could end up in the wrong one. */
export function oneKeyspace(names: readonly (string | undefined)[]): string | undefined {
  const [name, other] = new Set(names.filter((one) => one !== undefined));
  if (other === undefined) return name;
  throw new RangeError(
    `Cannot use the address of PD: it names the keyspaces "${name}" and "${other}", expected one`,
  );
}

const NAMES: ReadonlySet<string> = new Set(["keyspace", "keyspaceName", "disableGC"]);
