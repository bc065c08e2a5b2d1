// SPDX-License-Identifier: Apache-2.0
// Allocating a large response costs more than filling it, so all batch streams of the process share a few buffers.

const MAX_SPARES = 2;
const MAX_SPARE_BYTES = 4 * 1024 * 1024;

/** Sorted by size, descending. */
const spares: ArrayBufferLike[] = [];

/** Returns `size` bytes with arbitrary content. */
export function takeBuffer(size: number): Uint8Array {
  const index = spares.findLastIndex(({ byteLength }) => byteLength >= size);
  const [spare] = index < 0 ? [] : spares.splice(index, 1);
  return spare === undefined ? new Uint8Array(size) : new Uint8Array(spare, 0, size);
}

/** Returns a buffer from `takeBuffer()` to the pool. It must not be read afterwards. */
export function returnBuffer({ buffer }: Uint8Array): void {
  if (buffer.byteLength > MAX_SPARE_BYTES) return;
  spares.push(buffer);
  spares.sort((a, b) => b.byteLength - a.byteLength).splice(MAX_SPARES);
}
