// SPDX-License-Identifier: Apache-2.0

/**
 * What TiKV does not survive: a failed assertion, or a state that it takes for impossible. Any panic of
 * any of its threads ends the whole process (`set_panic_hook` in `components/tikv_util/src/lib.rs`).
 */
export class Panic extends Error {
  constructor(reason: string) {
    super(reason);
    this.name = "Panic";
  }
}

/** A command that waits for itself: nobody ever gets an answer, and one thread of TiKV is gone. */
export class Hang extends Error {}

/** A store crash caused by a request. */
export interface StoreCrash {
  /** The store. */
  readonly storeId: bigint;
  /** Name of the RPC that did it, such as `UnsafeDestroyRange`; commands in a batch have that of their unary RPC. */
  readonly method: string;
  /** The panic message that TiKV would log. */
  readonly reason: string;
}

/**
 * What a store does when a request crashes it: stay down, restart immediately, or, unlike TiKV, only reject
 * the request.
 */
export type CrashAction = "stop" | "restart" | "refuse";
