// SPDX-License-Identifier: Apache-2.0

import { checkNames } from "../config/checks.ts";

export interface TikvUrl {
  /** The PD endpoints, without the query string. */
  readonly endpoints: string;
  readonly keyspace: string | undefined;
}

/**
 * Splits the options off a PD address such as `tikv://pd1:2379,pd2:2379?keyspaceName=orders`, the form that
 * TiDB and other TiKV applications use. Other schemes take no options.
 */
export function splitTikvUrl(text: string): TikvUrl {
  const queryStart = text.indexOf("?");
  if (queryStart < 0) return { endpoints: text, keyspace: undefined };
  if (!/^\s*tikv:\/\//i.test(text)) {
    throw new RangeError('Cannot use the address of PD: only a "tikv://" address takes options after "?"');
  }
  const parameters = new URLSearchParams(text.slice(queryStart + 1).trim());
  const options = Object.fromEntries(parameters);
  // Other clients accept certificate file paths here.
  const tlsFileOption = ["ca", "cert", "key"].find((name) => name in options);
  if (tlsFileOption !== undefined) {
    throw new TypeError(
      `Cannot use "${tlsFileOption}" in the address of PD: no files are read, expected their contents in the option ` +
        '"tls", as in { tls: { ca, cert, key } }',
    );
  }
  checkNames("the options in the address of PD", options, URL_OPTION_NAMES);
  const { disableGC } = options;
  // `disableGC` is accepted for compatibility with TiDB's storage paths, but ignored: only `gcSchedule`
  // enables GC.
  if (disableGC !== undefined && disableGC !== "true" && disableGC !== "false") {
    throw new RangeError(`Cannot use "${disableGC}" as "disableGC": expected "true" or "false"`);
  }
  const keyspace = uniqueKeyspace([...parameters.getAll("keyspaceName"), ...parameters.getAll("keyspace")]);
  if (keyspace === "") {
    throw new RangeError('Cannot use an empty "keyspace" in the address of PD: expected a name');
  }
  return { endpoints: text.slice(0, queryStart), keyspace };
}

/**
 * Returns the keyspace name, if any. Conflicting names are an error, since data could be written to the wrong
 * keyspace.
 */
export function uniqueKeyspace(names: readonly (string | undefined)[]): string | undefined {
  const [name, conflictingName] = new Set(names.filter((candidate) => candidate !== undefined));
  if (conflictingName === undefined) return name;
  throw new RangeError(
    `Cannot use the address of PD: it names the keyspaces "${name}" and "${conflictingName}", expected one`,
  );
}

const URL_OPTION_NAMES: ReadonlySet<string> = new Set(["keyspace", "keyspaceName", "disableGC"]);
