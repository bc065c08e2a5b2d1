// SPDX-License-Identifier: Apache-2.0

import { printable } from "./encoding.ts";

/** Prints a warning to standard error. */
export function warn(message: string): void {
  console.error(`tikv: warning: ${printable(message)}`);
}
