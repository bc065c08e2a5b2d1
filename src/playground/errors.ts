// SPDX-License-Identifier: Apache-2.0

import { create } from "@bufbuild/protobuf";
import { type Error as RegionErrorMessage, ErrorSchema } from "../../gen/errorpb_pb.ts";
import type { RegionErrorInit } from "./faults.ts";

/**
 * A TiKV panic, such as a failed assertion. A panic in any thread exits the process (`set_panic_hook` in
 * `components/tikv_util/src/lib.rs`).
 */
export class Panic extends Error {
  constructor(reason: string) {
    super(reason);
    this.name = "Panic";
  }
}

/** A self-deadlock in TiKV: the command never responds, and blocks one thread permanently. */
export class Hang extends Error {}

/** A store crash caused by a request. */
export interface StoreCrash {
  /** The ID of the store that crashed. */
  readonly storeId: bigint;
  /** The RPC that caused the crash, such as `UnsafeDestroyRange`. Batched commands use the unary RPC name. */
  readonly method: string;
  /** The panic message that TiKV would log. */
  readonly reason: string;
}

/**
 * A store's reaction to a crash: stay down, restart, or (unlike TiKV) only reject the request. `"refuse"` is a
 * deprecated alias of `"reject"`.
 */
export type CrashAction = "stop" | "restart" | "reject" | "refuse";

/** Thrown to reject a request with a region error (`errorpb.Error`). */
export class RaftStoreError extends Error {
  readonly error: RegionErrorMessage;

  constructor(error: RegionErrorInit) {
    super(error.message ?? "region error");
    this.name = "RaftStoreError";
    this.error = create(ErrorSchema, error);
  }
}

/** TiKV's error for a request that has outlived its `max_execution_duration_ms`. */
export function deadlineExceeded(): RaftStoreError {
  return new RaftStoreError({
    message: "Deadline is exceeded",
    serverIsBusy: { reason: "deadline is exceeded" },
  });
}
