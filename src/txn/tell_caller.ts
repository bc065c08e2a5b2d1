// SPDX-License-Identifier: Apache-2.0

import type { TxnIdentity } from "./identity.ts";

/** Invokes a user callback. An exception becomes a warning event and does not affect the transaction. */
export function invokeCallback<T>(
  { session }: Pick<TxnIdentity, "session">,
  { name, callback }: { readonly name: string; readonly callback: ((value: T) => void) | undefined },
  value: T,
): void {
  try {
    callback?.(value);
  } catch (cause) {
    session.settings.observe({ type: "warning", message: `Ignored an error from "${name}"`, cause });
  }
}
