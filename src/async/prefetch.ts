// SPDX-License-Identifier: Apache-2.0

/**
 * Reads one item ahead, so that the next read overlaps with the caller's work.
 *
 * If the caller exits early, `stop` is called to cancel the read in flight, and then the source is closed.
 */
export async function* prefetch<T>(
  source: AsyncIterable<T>,
  stop?: () => void,
): AsyncGenerator<T, void, undefined> {
  const iterator = source[Symbol.asyncIterator]();
  let ahead = read(iterator);
  // True only while suspended at `yield`. A source that ended or failed needs no cleanup.
  let isYielding = false;
  try {
    for (;;) {
      const result = await ahead;
      if (result.done === true) return;
      ahead = read(iterator);
      isYielding = true;
      yield result.value;
      isYielding = false;
    }
  } finally {
    if (isYielding) {
      stop?.();
      await iterator.return?.();
    }
  }
}

function read<T>(iterator: AsyncIterator<T>): Promise<IteratorResult<T>> {
  const next = iterator.next();
  // Avoid an unhandled rejection; the error is thrown when the caller reaches this item.
  next.catch(() => {});
  return next;
}
