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

/** A command that deadlocks on itself: it never responds, and blocks one TiKV thread permanently. */
export class Hang extends Error {}

/** A store crash caused by a request. */
export interface StoreCrash {
  /** The ID of the store that crashed. */
  readonly storeId: bigint;
  /** The RPC that caused it, such as `UnsafeDestroyRange`. A batched command has its unary RPC's name. */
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
