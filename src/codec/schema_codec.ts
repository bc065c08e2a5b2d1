// SPDX-License-Identifier: Apache-2.0
// Validated, versioned values. Version 1 is stored in the plain format. Later versions start with "v", the
// version in decimal and ":", which is invalid in both JSON and the structured format, so a plain codec never
// misreads them.

import { concatBytes, copyBytes } from "../bytes/concat.ts";
import { describeType, utf8Decode, utf8Encode } from "../bytes/utf8.ts";
import { checkNames } from "../config/checks.ts";
import { TikvError } from "../errors.ts";
import type { Codec } from "./codec.ts";
import { isStoredAs } from "./same_value.ts";
import { assertSynchronous, type StandardSchema, validate } from "./standard_schema.ts";

/** The versioning options of a schema codec. */
export interface SchemaOptions<O> {
  /**
   * Pure functions that convert version 1 to 2, 2 to 3, and so on. A read applies the upgrades after the
   * stored version and validates the result. Only ever append to the list.
   */
  readonly upgrades?: readonly ((old: never) => unknown)[] | undefined;
  /**
   * Converts a value to the previous version, for rolling deployments. If upgrading the result restores the
   * value, in any field order, a write stores the previous version, so that the previous release can still read it.
   */
  readonly downgrade?: ((value: O) => unknown) | undefined;
}

/**
 * A codec that accepts a schema's input `I`, and stores and returns its output `O`.
 *
 * Writes check that they do not replace a newer version, which has a cost:
 *
 * - A commit reads, in batches, the written keys that the transaction has not read.
 * - A raw write reads its keys first. A batch that finds a newer version there writes nothing.
 * - Concurrent atomic puts of one key in one client share a compare-and-swap, and the last one wins. Puts of
 *   different clients take turns, with backoff, so they can time out if hundreds of clients keep writing one
 *   key.
 * - After a lost response, an atomic `put()` resends the same swap. It is `undetermined` if another write has
 *   changed the key by then, and is applied twice if that write restored the previous value or absence.
 */
export interface SchemaCodec<I, O> extends Codec<O> {
  /** The schema of the current version. */
  readonly schema: StandardSchema<I, O>;
  /** Validates and encodes an input. */
  encode(value: I): Uint8Array;
  /** Validates and encodes a value that was read. */
  encode(value: O): Uint8Array;
}

/** The schema codec internals that collections use to derive old index entries. */
export interface Versioning {
  /** Yields the stored value, then each upgraded version. An upgrade may mutate its input. */
  decodeVersions(encoded: Uint8Array): Iterable<unknown>;
}

/** Adds validation and versions to a plain format. */
export function schemaCodec<I, O>(
  format: Codec<unknown>,
  schema: StandardSchema<I, O>,
  options: SchemaOptions<O> = {},
): SchemaCodec<I, O> {
  checkArguments(schema, options);
  const [upgrades, downgrade] = [[...options.upgrades ?? []], options.downgrade];
  const version = upgrades.length + 1;

  function* decodeVersions(encoded: Uint8Array): Iterable<unknown> {
    const storedVersion = versionOf(encoded);
    if (storedVersion > version) {
      throw new TikvError(
        "codec",
        `Cannot decode version ${storedVersion}: this release reads up to ${version}`,
      );
    }
    let value = format.decode(storedVersion === 1 ? encoded : encoded.subarray(`v${storedVersion}:`.length));
    yield value;
    for (const upgrade of upgrades.slice(storedVersion - 1)) {
      yield value = assertSynchronous(upgrade(value as never), "An upgrade");
    }
  }

  function decode(encoded: Uint8Array): O {
    try {
      return validate(schema, [...decodeVersions(encoded)].at(-1));
    } catch (cause) {
      const message = `Cannot decode a value of version ${
        versionOf(encoded)
      }: the schema or an upgrade failed`;
      const error = TikvError.is(cause) ? cause : new TikvError("codec", message, { cause });
      throw Object.defineProperty(error, IS_NEWER, { value: versionOf(encoded) > version, writable: true });
    }
  }

  function assertRoundTrip(encoded: Uint8Array, expected: Uint8Array): O {
    const value = decode(encoded);
    if (isStoredAs(format, value, expected)) return value;
    throw new Error("Validating the stored value changed it");
  }

  function encode(input: I | O): Uint8Array {
    const payload = format.encode(validate(schema, input));
    const encoded = withVersion(version, payload);
    let value: O;
    try {
      value = assertRoundTrip(encoded, payload);
    } catch (cause) {
      throw new TypeError(
        "Cannot encode the value: it would not be read back as written. The schema must accept its own output " +
          "unchanged, and types that JSON lacks, such as Date, need codec.structured(schema)",
        { cause },
      );
    }
    if (downgrade === undefined) return encoded;
    const previous = withVersion(
      version - 1,
      format.encode(assertSynchronous(downgrade(value), "The downgrade")),
    );
    try {
      assertRoundTrip(previous, payload);
      return previous;
    } catch {
      // The previous version cannot represent this value.
      return encoded;
    }
  }

  // Attached to the function, so that a wrapper that replaces `decode` does not inherit it.
  Object.defineProperty(decode, VERSIONING, { value: { decodeVersions } satisfies Versioning });
  return { schema, encode, decode };
}

/** Returns the versioning of a schema codec, or undefined for any other codec. */
export function versioningOf({ decode }: Codec<unknown>): Versioning | undefined {
  return (decode as { readonly [VERSIONING]?: Versioning })[VERSIONING];
}

/** Whether the codec is a schema codec, or a wrapper that exposes the `schema` of one. */
export function isVersioned(codec: Codec<unknown>): boolean {
  return !!(codec as Partial<SchemaCodec<unknown, unknown>>).schema?.["~standard"] ||
    VERSIONING in codec.decode;
}

/**
 * The version check of all writes: returns the decode error if the value has a newer schema version. A schema
 * codec, possibly inside a wrapper, marks its errors. For other codecs, any version header is newer.
 */
export function newerVersionError(codec: Codec<unknown>, encoded: Uint8Array): unknown {
  try {
    return void codec.decode(copyBytes(encoded));
  } catch (error) {
    const isNewer = Object(error)[IS_NEWER] ?? Object(error).cause?.[IS_NEWER] ?? hasVersionHeader(encoded);
    return isNewer ? error : undefined;
  }
}

/**
 * Whether the bytes are a version header followed by JSON or a structured value. The payload is checked
 * because other formats can also start with "v2:", for example as an encryption key ID.
 */
function hasVersionHeader(encoded: Uint8Array): boolean {
  const start = encoded.indexOf(0x3a) + 1;
  try {
    return HEADER.test(utf8Decode(encoded.subarray(0, start))) &&
      (encoded[start] === 0x01 || JSON.parse(utf8Decode(encoded.subarray(start))) !== undefined);
  } catch {
    return false;
  }
}

function versionOf(encoded: Uint8Array): number {
  if (encoded[0] !== 0x76) return 1;
  return Number(HEADER.exec(String.fromCharCode(...encoded.subarray(0, 12)))?.[1] ?? 1);
}

function withVersion(version: number, payload: Uint8Array): Uint8Array {
  return version === 1 ? payload : concatBytes(utf8Encode(`v${version}:`), payload);
}

function checkArguments(schema: StandardSchema, options: SchemaOptions<never>): void {
  if (typeof schema?.["~standard"]?.validate !== "function") {
    throw new TypeError(
      `Cannot use ${describeType(schema)} as a schema: expected a Standard Schema, such as Zod's`,
    );
  }
  checkNames("the options of the codec", options, new Set(["upgrades", "downgrade"]));
  const { upgrades = [], downgrade } = options;
  if (!Array.isArray(upgrades) || [...upgrades].some((upgrade) => typeof upgrade !== "function")) {
    throw new TypeError('Invalid "upgrades": expected an array of functions');
  }
  if (downgrade !== undefined && (typeof downgrade !== "function" || upgrades.length === 0)) {
    throw new TypeError('Invalid "downgrade": expected a function that reverses the last of "upgrades"');
  }
}

const HEADER = /^v([2-9]|[1-9]\d+):/;
// Registered globally, because the codec and the collection may come from different copies of the package.
const VERSIONING: unique symbol = Symbol.for("@tikv/client/versioning");
const IS_NEWER: unique symbol = Symbol.for("@tikv/client/newerVersion");
