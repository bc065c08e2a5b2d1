// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../errors.ts";

export type DataMode = "raw" | "txn";

/**
 * Prevents a client from mixing raw and transactional data in API V1, where each mode would overwrite the
 * other's keys and create region boundaries that the other cannot decode.
 */
export class ModeGuard {
  readonly #configuredMode: DataMode | undefined;
  readonly #allowsBoth: boolean;
  readonly #hasSeparateKeys: boolean;
  #firstMode: DataMode | undefined;
  #hasUsedBoth = false;

  /**
   * @param mode the configured mode; if undefined, the first use decides
   * @param hasSeparateKeys whether the modes have disjoint key spaces, as in API V2
   */
  constructor(mode: DataMode | "mixed" | undefined, hasSeparateKeys: boolean) {
    this.#configuredMode = mode === "mixed" ? undefined : mode;
    this.#hasSeparateKeys = hasSeparateKeys;
    this.#allowsBoth = mode === "mixed" || (hasSeparateKeys && mode === undefined);
  }

  /** The mode whose key encoding PD calls use. */
  get mode(): DataMode {
    return this.#configuredMode ?? this.#firstMode ?? "raw";
  }

  /**
   * The configured mode, or else the first mode used. Undefined if there is neither, or if both modes have
   * been used.
   */
  get exclusiveMode(): DataMode | undefined {
    return this.#hasUsedBoth ? undefined : this.#configuredMode ?? this.#firstMode;
  }

  get hasUsedBoth(): boolean {
    return this.#hasUsedBoth;
  }

  /** Records the use of a mode, or throws if it is not allowed. */
  use(mode: DataMode): void {
    const currentMode = this.#configuredMode ?? (this.#firstMode ??= mode);
    if (currentMode === mode) return;
    if (this.#allowsBoth) {
      this.#hasUsedBoth = true;
      return;
    }
    const reason = this.#configuredMode === undefined
      ? `it has used ${MODE_LABELS[currentMode]} before, and in API V1 both would share their keys`
      : `it was connected with "dataMode" "${currentMode}"`;
    const hint = this.#hasSeparateKeys ? 'omit "dataMode"' : "run the cluster with API V2";
    throw new TikvError(
      "unsupported",
      `Cannot use ${MODE_LABELS[mode]} with this client: ${reason}; to use both, ${hint}`,
    );
  }
}

const MODE_LABELS: Readonly<Record<DataMode, string>> = { raw: "raw data", txn: "transactions" };
