// SPDX-License-Identifier: Apache-2.0

import type { TxnIdentity } from "./identity.ts";

/** Tells a callback of the caller's. What it throws turns nothing into an error that is none. */
export function tellCaller<T>(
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
