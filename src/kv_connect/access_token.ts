// SPDX-License-Identifier: Apache-2.0

/** Describes a valid token in error messages. */
export const TOKEN_FORM = "at least 12 characters of ASCII without spaces";

/** Whether a token is long enough, and safe to send in an HTTP header. */
export function isAccessToken(text: string): boolean {
  return /^[\x21-\x7e]{12,}$/.test(text);
}
