// SPDX-License-Identifier: Apache-2.0

/**
 * Coalesces concurrent cache misses into one PD request. Results go to the cache; a caller whose key is still
 * missing afterwards loads it individually.
 */
export class MissBatch {
  readonly #load: (keys: readonly Uint8Array[]) => Promise<void>;
  #keys: Uint8Array[] = [];
  #next: Promise<void> | undefined;

  /** @param load never rejects; it is not called for a single key */
  constructor(load: (keys: readonly Uint8Array[]) => Promise<void>) {
    this.#load = load;
  }

  /** Adds a key to the current batch and resolves when the batch has been loaded. */
  add(key: Uint8Array): Promise<void> {
    this.#keys.push(key);
    return this.#next ??= this.#flush();
  }

  async #flush(): Promise<void> {
    // Yield, so that the other callers woken by the same response can add their keys.
    await undefined;
    const keys = this.#keys;
    this.#keys = [];
    this.#next = undefined;
    if (keys.length > 1) await this.#load(keys);
  }
}
