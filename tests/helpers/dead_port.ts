// SPDX-License-Identifier: Apache-2.0

import { listenAndHold } from "../../src/server/held_ports.ts";

/** Returns a port with no listener, reserved for the lifetime of this process. */
export async function deadPort(): Promise<number> {
  const { listener } = await listenAndHold((port) => Promise.resolve(port));
  return listener;
}
