// SPDX-License-Identifier: Apache-2.0

import { HAS_REQUEST_SCOPES } from "../async/request_scope.ts";

/** A default size in bytes, from MiB. In Cloudflare Workers, all requests of an isolate share 128 MB. */
export function memoryDefault(
  { usual, inWorkers }: { readonly usual: number; readonly inWorkers: number },
): number {
  return (HAS_REQUEST_SCOPES ? inWorkers : usual) * 1024 * 1024;
}
