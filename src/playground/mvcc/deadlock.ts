// SPDX-License-Identifier: Apache-2.0
// The cluster-wide deadlock detector (`src/server/lock_manager/deadlock.rs`).

import type { WaitForEntryInit } from "./mvcc_error.ts";

/** An edge of the wait-for graph: `txn` waits for `waitFor` on a key. */
export interface WaitEdge {
  readonly txn: bigint;
  readonly waitFor: bigint;
  readonly key: Uint8Array;
  readonly keyHash: bigint;
  readonly resourceGroupTag: Uint8Array;
}

/** The wait-for cycle that a new edge would create. */
export interface Deadlock {
  /**
   * `deadlock_key_hash`: the hash of a key in the cycle that the requesting transaction has locked. Clients
   * compare it with the hashes of their own keys.
   */
  readonly keyHash: bigint;
  readonly waitChain: readonly WaitForEntryInit[];
}

/** The keys on which one transaction waits for another. */
interface Edge {
  readonly keys: { readonly hash: bigint; readonly key: Uint8Array }[];
  resourceGroupTag: Uint8Array;
  lastDetectTime: number;
}

/** The wait-for graph. An edge expires unless it is renewed within the TTL. */
export class DetectTable {
  readonly #ttlMs: number;
  readonly #waitForMap = new Map<bigint, Map<bigint, Edge>>();

  constructor(ttlMs: number) {
    this.#ttlMs = ttlMs;
  }

  /** Adds the edge, unless it would create a cycle; in that case returns the deadlock. */
  detect(edge: WaitEdge, now: number): Deadlock | undefined {
    const existingEdge = this.#waitForMap.get(edge.txn)?.get(edge.waitFor);
    if (existingEdge !== undefined) {
      if (!existingEdge.keys.some(({ hash }) => hash === edge.keyHash)) {
        existingEdge.keys.push({ hash: edge.keyHash, key: edge.key });
      }
      existingEdge.lastDetectTime = now;
      existingEdge.resourceGroupTag = edge.resourceGroupTag;
      return undefined;
    }
    const deadlock = this.#findCycle(edge, now);
    if (deadlock !== undefined) return deadlock;
    let edges = this.#waitForMap.get(edge.txn);
    if (edges === undefined) {
      edges = new Map();
      this.#waitForMap.set(edge.txn, edges);
    }
    edges.set(edge.waitFor, {
      keys: [{ hash: edge.keyHash, key: edge.key }],
      resourceGroupTag: edge.resourceGroupTag,
      lastDetectTime: now,
    });
    return undefined;
  }

  /** Removes a key from an edge, and removes the edge if it has no keys left. */
  remove(txn: bigint, waitFor: bigint, keyHash: bigint): void {
    const edges = this.#waitForMap.get(txn);
    const edge = edges?.get(waitFor);
    if (edges === undefined || edge === undefined) return;
    const index = edge.keys.findIndex(({ hash }) => hash === keyHash);
    if (index >= 0) edge.keys.splice(index, 1);
    if (edge.keys.length > 0) return;
    edges.delete(waitFor);
    if (edges.size === 0) this.#waitForMap.delete(txn);
  }

  clear(): void {
    this.#waitForMap.clear();
  }

  /** Depth-first search from `edge.waitFor` for a path back to `edge.txn`. */
  #findCycle(edge: WaitEdge, now: number): Deadlock | undefined {
    const stack = [edge.waitFor];
    const waiterOf = new Map<bigint, bigint | undefined>([[edge.waitFor, undefined]]);
    for (let current = stack.pop(); current !== undefined; current = stack.pop()) {
      for (const [next, nextEdge] of this.#unexpiredEdges(current, now)) {
        if (next === edge.txn) {
          const lastEntry = edgeToEntry(current, next, nextEdge);
          return {
            keyHash: lastEntry.keyHash ?? 0n,
            waitChain: [...this.#waitChainTo(current, waiterOf), lastEntry, toWaitForEntry(edge)],
          };
        }
        if (waiterOf.has(next)) continue;
        stack.push(next);
        waiterOf.set(next, current);
      }
    }
    return undefined;
  }

  #unexpiredEdges(txn: bigint, now: number): [bigint, Edge][] {
    const edges = this.#waitForMap.get(txn);
    if (edges === undefined) return [];
    for (const [waitFor, { lastDetectTime }] of edges) {
      if (now - lastDetectTime >= this.#ttlMs) edges.delete(waitFor);
    }
    if (edges.size === 0) this.#waitForMap.delete(txn);
    return [...edges];
  }

  /** The edges from the start of the search to `end`. */
  #waitChainTo(end: bigint, waiterOf: ReadonlyMap<bigint, bigint | undefined>): WaitForEntryInit[] {
    const chain: WaitForEntryInit[] = [];
    let current = end;
    for (let waiter = waiterOf.get(current); waiter !== undefined; waiter = waiterOf.get(current)) {
      const edge = this.#waitForMap.get(waiter)?.get(current);
      if (edge !== undefined) chain.push(edgeToEntry(waiter, current, edge));
      current = waiter;
    }
    return chain.reverse();
  }
}

export function toWaitForEntry({ txn, waitFor, key, keyHash, resourceGroupTag }: WaitEdge): WaitForEntryInit {
  return { txn, waitForTxn: waitFor, key, keyHash, resourceGroupTag };
}

function edgeToEntry(txn: bigint, waitForTxn: bigint, { keys, resourceGroupTag }: Edge): WaitForEntryInit {
  const firstKey = keys[0];
  return {
    txn,
    waitForTxn,
    keyHash: firstKey?.hash ?? 0n,
    key: firstKey?.key ?? new Uint8Array(0),
    resourceGroupTag,
  };
}
