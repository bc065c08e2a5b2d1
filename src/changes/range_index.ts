// SPDX-License-Identifier: Apache-2.0

import { compareBytes } from "../bytes/compare.ts";
import { compareEnds, type KeyRange } from "../bytes/key_range.ts";

interface RangeNode<T> {
  readonly range: T;
  /** Orders ranges with the same start. */
  readonly id: number;
  readonly priority: number;
  /** The highest end key in the subtree. */
  maxEnd: Uint8Array;
  left: RangeNode<T> | undefined;
  right: RangeNode<T> | undefined;
}

/**
 * Finds the ranges that contain a key, in logarithmic time per match however the ranges overlap. An interval
 * tree, balanced as a treap.
 */
export class RangeIndex<T extends KeyRange> {
  readonly #nodes = new Map<T, RangeNode<T>>();
  #root: RangeNode<T> | undefined;
  #lastId = 0;

  /** The range must not be in the index. */
  add(range: T): void {
    const id = ++this.#lastId;
    const node = { range, id, priority: scramble(id), maxEnd: range.end, left: undefined, right: undefined };
    this.#nodes.set(range, node);
    this.#root = insert(this.#root, node);
  }

  delete(range: T): void {
    const node = this.#nodes.get(range);
    if (node === undefined) return;
    this.#nodes.delete(range);
    this.#root = remove(this.#root, node);
  }

  containing(key: Uint8Array): T[] {
    const found: T[] = [];
    const visit = (root: RangeNode<T> | undefined): void => {
      for (let node = root; node !== undefined && endsAfter(node.maxEnd, key); node = node.right) {
        visit(node.left);
        if (compareBytes(node.range.start, key) > 0) return;
        if (endsAfter(node.range.end, key)) found.push(node.range);
      }
    };
    visit(this.#root);
    return found;
  }
}

/** MurmurHash3's finalizer. Its output serves as a random number that is the same in every run. */
function scramble(id: number): number {
  const a = Math.imul(id ^ id >>> 16, 0x85ebca6b);
  const b = Math.imul(a ^ a >>> 13, 0xc2b2ae35);
  return (b ^ b >>> 16) >> 2;
}

function insert<T extends KeyRange>(root: RangeNode<T> | undefined, node: RangeNode<T>): RangeNode<T> {
  if (root === undefined) return node;
  const [side, otherSide] = precedes(node, root) ? LEFT_FIRST : RIGHT_FIRST;
  const child = root[side] = insert(root[side], node);
  if (child.priority <= root.priority) return updateMaxEnd(root);
  root[side] = child[otherSide];
  child[otherSide] = updateMaxEnd(root);
  return updateMaxEnd(child);
}

function remove<T extends KeyRange>(
  root: RangeNode<T> | undefined,
  node: RangeNode<T>,
): RangeNode<T> | undefined {
  if (root === undefined || root === node) return join(node.left, node.right);
  const side = precedes(node, root) ? "left" : "right";
  root[side] = remove(root[side], node);
  return updateMaxEnd(root);
}

function join<T extends KeyRange>(
  left: RangeNode<T> | undefined,
  right: RangeNode<T> | undefined,
): RangeNode<T> | undefined {
  if (left === undefined || right === undefined) return left ?? right;
  if (left.priority > right.priority) {
    left.right = join(left.right, right);
    return updateMaxEnd(left);
  }
  right.left = join(left, right.left);
  return updateMaxEnd(right);
}

function precedes(a: RangeNode<KeyRange>, b: RangeNode<KeyRange>): boolean {
  return (compareBytes(a.range.start, b.range.start) || a.id - b.id) < 0;
}

function updateMaxEnd<T extends KeyRange>(node: RangeNode<T>): RangeNode<T> {
  const { left, right } = node;
  node.maxEnd = node.range.end;
  if (left !== undefined && compareEnds(left.maxEnd, node.maxEnd) > 0) node.maxEnd = left.maxEnd;
  if (right !== undefined && compareEnds(right.maxEnd, node.maxEnd) > 0) node.maxEnd = right.maxEnd;
  return node;
}

function endsAfter(end: Uint8Array, key: Uint8Array): boolean {
  return end.length === 0 || compareBytes(key, end) < 0;
}

const LEFT_FIRST = ["left", "right"] as const;
const RIGHT_FIRST = ["right", "left"] as const;
