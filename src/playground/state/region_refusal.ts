// SPDX-License-Identifier: Apache-2.0

import { create } from "@bufbuild/protobuf";
import { type Error as RegionErrorMessage, ErrorSchema } from "../../../gen/errorpb_pb.ts";
import type { RegionErrorInit } from "../faults.ts";

/** Thrown to reject a request with a region error (`errorpb.Error`). */
export class RaftStoreError extends Error {
  readonly error: RegionErrorMessage;

  constructor(error: RegionErrorInit) {
    super(error.message ?? "region error");
    this.name = "RegionRefusal";
    this.error = create(ErrorSchema, error);
  }
}
