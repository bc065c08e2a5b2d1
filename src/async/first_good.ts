// SPDX-License-Identifier: Apache-2.0

/**
 * Resolves to the first result that satisfies `isGood`, or else to the first result. If all promises reject,
 * rejects with the last error.
 */
export function firstGood<T>(answers: readonly Promise<T>[], isGood: (answer: T) => boolean): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    let other: { readonly answer: T } | undefined;
    let lastError: unknown;
    let waiting = answers.length;
    for (const one of answers) {
      one.then((answer) => {
        if (isGood(answer)) resolve(answer);
        else other ??= { answer };
      }, (error) => {
        lastError = error;
      }).then(() => {
        if (--waiting > 0) return;
        if (other === undefined) reject(lastError);
        else resolve(other.answer);
      });
    }
  });
}
