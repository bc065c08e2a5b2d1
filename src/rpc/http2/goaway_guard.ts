// SPDX-License-Identifier: Apache-2.0

import type { Http2Session } from "node:http2";
import { nextTurn } from "../../async/time/clock.ts";

/**
 * Keeps a peer's GOAWAY from crashing Deno (denoland/deno#36788). `node:http2` reacts to the frame by
 * destroying the session, and Deno 2.9 then frees it while nghttp2 is still parsing. Destroying it one event
 * loop turn later is safe.
 */
export function guardAgainstGoaway(session: Http2Session): void {
  if (!("Deno" in globalThis)) return;
  session.once("goaway", () => {
    const destroy = session.destroy.bind(session);
    session.destroy = (error, code): void => void nextTurn().then(() => destroy(error, code));
  });
}
