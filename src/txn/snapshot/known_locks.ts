// SPDX-License-Identifier: Apache-2.0

import type { ContextFields } from "../../rpc/commands/context.ts";

/**
 * The transactions whose locks a read may ignore (`resolved_locks`) or read through (`committed_locks`).
 * Valid for one read timestamp only.
 */
export class ResolvedLocks {
  readonly #fields: ContextFields | undefined;
  // Allocated lazily: most reads encounter no lock.
  #ignored: Set<bigint> | undefined;
  #readThrough: Set<bigint> | undefined;
  #context: ContextFields | undefined;

  constructor(fields: ContextFields | undefined) {
    this.#fields = fields;
    this.#context = fields;
  }

  /** The request context, including both lists; undefined if it is empty. */
  get context(): ContextFields | undefined {
    return this.#context;
  }

  ignore(startTs: Iterable<bigint>): void {
    addTo(this.#ignored ??= new Set(), startTs);
    this.#update();
  }

  readThrough(startTs: Iterable<bigint>): void {
    addTo(this.#readThrough ??= new Set(), startTs);
    this.#update();
  }

  #update(): void {
    this.#context = {
      ...this.#fields,
      // Locks that the caller specified are never evicted.
      resolvedLocks: [...this.#fields?.resolvedLocks ?? [], ...this.#ignored ?? []],
      committedLocks: [...this.#readThrough ?? []],
    };
  }
}

function addTo(known: Set<bigint>, startTs: Iterable<bigint>): void {
  for (const one of startTs) known.add(one);
  // An evicted transaction is rediscovered from the lock resolver's status cache.
  for (const oldest of known) {
    if (known.size <= MAX_RESOLVED_LOCKS) break;
    known.delete(oldest);
  }
}

/** Every request carries the whole list, about 9 KiB at this size. client-go has no limit. */
const MAX_RESOLVED_LOCKS = 1_024;
