// SPDX-License-Identifier: Apache-2.0
// The fields in which the responses of different commands report an error other than a region error.

interface ErrorFields {
  readonly error?: string | KeyErrorText | undefined;
  readonly errors?: readonly KeyErrorText[] | undefined;
  readonly pairs?: readonly { readonly error?: KeyErrorText | undefined }[] | undefined;
  readonly kvs?: readonly { readonly error?: KeyErrorText | undefined }[] | undefined;
}

export interface KeyErrorText {
  readonly abort?: string | undefined;
}

/** Returns a response's error string or first key error. TiKV reports the failure of a whole batch in its first pair. */
export function firstErrorOf(response: unknown): string | KeyErrorText | undefined {
  const { error, errors, pairs, kvs } = response as ErrorFields;
  const first = error ?? errors?.[0] ?? (pairs ?? kvs)?.[0]?.error;
  return first === "" ? undefined : first;
}
