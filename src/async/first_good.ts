// SPDX-License-Identifier: Apache-2.0

/**
 * Resolves to the first result that satisfies `isGood`, or else to the first result. If all promises reject,
 * rejects with the last error.
 */
export function firstGood<T>(promises: readonly Promise<T>[], isGood: (result: T) => boolean): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    let other: { readonly result: T } | undefined;
    let lastError: unknown;
    let waiting = promises.length;
    for (const promise of promises) {
      promise.then((result) => {
        if (isGood(result)) resolve(result);
        else other ??= { result };
      }, (error) => {
        lastError = error;
      }).then(() => {
        if (--waiting > 0) return;
        if (other === undefined) reject(lastError);
        else resolve(other.result);
      });
    }
  });
}
