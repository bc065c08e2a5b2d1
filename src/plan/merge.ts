// SPDX-License-Identifier: Apache-2.0

/** A reducer that folds responses into one result. */
export interface Merge<A, O> {
  readonly initial: () => A;
  readonly step: (result: A, reply: O) => A;
}

/** Collects the responses in arrival order. */
export function collect<O>(): Merge<O[], O> {
  return {
    initial: () => [],
    step: (replies, reply) => {
      replies.push(reply);
      return replies;
    },
  };
}

/** Sums one field of each response. */
export function sum<O>(pick: (reply: O) => bigint): Merge<bigint, O> {
  return { initial: () => 0n, step: (total, reply) => total + pick(reply) };
}
