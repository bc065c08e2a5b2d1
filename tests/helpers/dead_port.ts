// SPDX-License-Identifier: Apache-2.0

import { listenAndHold } from "../../src/server/held_ports.ts";

/** A port where nobody listens, nor will while this process runs, unless a test does it. */
export async function deadPort(): Promise<number> {
  const { listener } = await listenAndHold((port) => Promise.resolve(port));
  return listener;
}
