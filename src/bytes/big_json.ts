// SPDX-License-Identifier: Apache-2.0
// Parses and serializes JSON with 64-bit integers, which Go programs emit and `JSON.parse()` would round.

/** Parses JSON, returning unsafe integers as bigints. */
export function parseBigJson(text: string): unknown {
  const withPlaceholders = text.replace(TOKEN, (token) => {
    const isLongInteger = token.length > SAFE_DIGITS && INTEGER.test(token);
    return isLongInteger && !Number.isSafeInteger(Number(token)) ? `"\\u0000n${token}"` : token;
  });
  // Most responses have no unsafe integer, and a reviver doubles the cost.
  if (withPlaceholders.length === text.length) return JSON.parse(text);
  return JSON.parse(
    withPlaceholders,
    (_, value) =>
      typeof value === "string" && BIGINT_PLACEHOLDER.test(value) ? BigInt(value.slice(2)) : value,
  );
}

/** Serializes JSON, writing bigints as exact numbers. */
export function formatBigJson(value: unknown): string {
  if (typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return `[${value.map((item) => formatBigJson(item ?? null)).join(",")}]`;
  if (typeof value !== "object" || value === null) return JSON.stringify(value) ?? "null";
  if ("toJSON" in value && typeof value.toJSON === "function") return formatBigJson(value.toJSON());
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return `{${fields.map(([name, field]) => `${JSON.stringify(name)}:${formatBigJson(field)}`).join(",")}}`;
}

/** A string or a number. Strings match first, so that digits inside them are skipped. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?/g;
const INTEGER = /^-?\d+$/;
/** Integers of up to this many digits are always safe. */
const SAFE_DIGITS = 15;
/** A bigint's placeholder. The NUL prefix avoids collisions with real strings. */
const BIGINT_PLACEHOLDER = /^\0n-?\d+$/;
