// SPDX-License-Identifier: Apache-2.0
// Timers and abort listeners run before the event loop reads its sockets. After the loop was blocked, they
// would fail a request whose response is already in the socket buffer, and so report a completed write as
// undetermined. Whatever gives up on a sent request therefore lets the loop poll for I/O first.

import type { Clock } from "./clock.ts";
import type { Deadline } from "./deadline.ts";

/** Runs the callback once the bytes that have arrived are read; synchronously on a fake clock. */
export function afterPendingIo(clock: Clock, callback: () => void): void {
  if (clock.turn === undefined) return callback();
  let busyAt: number | undefined;
  let turns = 0;
  const onTurn = (): void => {
    // The rest of the caller's own turn does not count.
    busyAt ??= clock.now() + MAX_WAIT_MS;
    if (++turns >= (clock.now() < busyAt ? POLL_TURNS : MIN_TURNS)) callback();
    else clock.turn?.(onTurn);
  };
  clock.turn(onTurn);
}

/**
 * Like {@linkcode Deadline.onExpired}, for a request: if `isSent()` on expiry or abort, the callback runs after
 * pending I/O, unless the returned function is called by then.
 */
export function onResponseOverdue(
  deadline: Deadline,
  { action, isSent }: { readonly action: string; readonly isSent: () => boolean },
  callback: (reason: unknown) => void,
): () => void {
  let isStopped = false;
  const stop = deadline.onExpired(action, (reason) => {
    if (!isSent()) return callback(reason);
    afterPendingIo(deadline.clock, () => {
      if (!isStopped) callback(reason);
    });
  });
  return () => {
    isStopped = true;
    stop();
  };
}

/** The first turn can end without a poll, if it starts in an I/O callback. */
const MIN_TURNS = 2;

/** While it has other work, Deno polls its sockets only in every 61st turn (Tokio's `event_interval`). */
export const POLL_TURNS: number = "Deno" in globalThis ? 64 : MIN_TURNS;

/** Bounds how much the turns beyond the minimum delay a timeout or an abort in a busy process. */
const MAX_WAIT_MS = 100;
