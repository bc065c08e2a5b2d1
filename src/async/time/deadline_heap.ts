// SPDX-License-Identifier: Apache-2.0

/** A member of at most one {@linkcode DeadlineHeap}. */
export interface HeapEntry {
  /** The position in the heap, which maintains it; -1 outside a heap. */
  heapIndex: number;
}

/** Not a literal, which V8 would pretenure; see `bytes/pretenure.ts`. */
class HeapNode<Entry> {
  readonly entry: Entry;
  readonly at: number;
  readonly sequence: number;

  constructor(entry: Entry, at: number, sequence: number) {
    this.entry = entry;
    this.at = at;
    this.sequence = sequence;
  }
}

/**
 * Entries by deadline, then in order of insertion. Each operation takes logarithmic time, and adding the latest
 * deadline constant time. A removed entry is not retained.
 */
export class DeadlineHeap<Entry extends HeapEntry> {
  readonly #nodes: HeapNode<Entry>[] = [];
  #nextSequence = 0;

  get size(): number {
    return this.#nodes.length;
  }

  /** The earliest deadline; `Infinity` if the heap is empty. */
  get earliestAt(): number {
    return this.#nodes[0]?.at ?? Infinity;
  }

  /** The entry with the earliest deadline. */
  get first(): Entry | undefined {
    return this.#nodes[0]?.entry;
  }

  /** Adds an entry, or moves it to another deadline. */
  add(entry: Entry, at: number): void {
    this.remove(entry);
    this.#siftUp(new HeapNode(entry, at, this.#nextSequence++), this.#nodes.length);
  }

  /** Removes an entry. Does nothing if it is not in this heap. */
  remove(entry: Entry): void {
    const index = entry.heapIndex;
    if (index < 0 || this.#nodes[index]?.entry !== entry) return;
    entry.heapIndex = -1;
    const last = this.#nodes.pop();
    if (last !== undefined && last.entry !== entry) this.#siftUp(last, this.#siftDown(last, index));
  }

  /** Removes and returns the earliest entry if its deadline is at or before `now`. */
  takeExpired(now: number): Entry | undefined {
    const first = this.#nodes[0];
    if (first === undefined || first.at > now) return undefined;
    this.remove(first.entry);
    return first.entry;
  }

  /** Places a node in the hole at `index`, or above it. */
  #siftUp(node: HeapNode<Entry>, index: number): void {
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = this.#nodes[parentIndex];
      if (parent === undefined || !precedes(node, parent)) break;
      this.#place(parent, index);
      index = parentIndex;
    }
    this.#place(node, index);
  }

  /** Moves the hole at `index` below every node that precedes `node`, and returns its position. */
  #siftDown(node: HeapNode<Entry>, index: number): number {
    for (;;) {
      const left = this.#nodes[2 * index + 1];
      if (left === undefined) return index;
      const right = this.#nodes[2 * index + 2];
      const child = right !== undefined && precedes(right, left) ? right : left;
      if (!precedes(child, node)) return index;
      const childIndex = child.entry.heapIndex;
      this.#place(child, index);
      index = childIndex;
    }
  }

  #place(node: HeapNode<Entry>, index: number): void {
    this.#nodes[index] = node;
    node.entry.heapIndex = index;
  }
}

function precedes<Entry>(a: HeapNode<Entry>, b: HeapNode<Entry>): boolean {
  return a.at < b.at || (a.at === b.at && a.sequence < b.sequence);
}
