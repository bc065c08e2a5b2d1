// SPDX-License-Identifier: Apache-2.0

import { HAS_REQUEST_SCOPES } from "./request_scope.ts";

/** Keeps the process alive, without a timer or a socket, until the returned function is called. */
export function keepProcessAlive(): () => void {
  if (HAS_REQUEST_SCOPES || typeof MessageChannel === "undefined") return () => {};
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {};
  return () => {
    port1.close();
    port2.close();
  };
}
