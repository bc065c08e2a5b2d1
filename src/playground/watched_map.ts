// SPDX-License-Identifier: Apache-2.0

/** Called with the new value of a key, or with undefined when the key was deleted. */
export type ChangeListener<K, V> = (key: K, value: V | undefined) => void;

/** A `Map` that reports each change to `onChange`. */
export class WatchedMap<K, V> extends Map<K, V> {
  onChange: ChangeListener<K, V> | undefined;

  override set(key: K, value: V): this {
    this.onChange?.(key, value);
    return super.set(key, value);
  }

  override delete(key: K): boolean {
    if (this.has(key)) this.onChange?.(key, undefined);
    return super.delete(key);
  }

  override clear(): void {
    for (const key of this.keys()) this.delete(key);
  }
}
