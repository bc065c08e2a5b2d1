// SPDX-License-Identifier: Apache-2.0

import type { CallTimes } from "../../async/operation/call_times.ts";
import type { AttemptRecord } from "../attempt_record.ts";

/** Attributes of a request for events, spans and accounting. */
export interface RequestPurpose {
  /** Name of the public operation, such as `raw.get`. */
  readonly operation?: string | undefined;
  readonly storeId?: bigint | undefined;
  readonly storeLabels?: ReadonlyMap<string, string> | undefined;
  readonly regionId?: bigint | undefined;
  /** The store to which it is forwarded. */
  readonly forwardedHost?: string | undefined;
  /** Its `request_source`. */
  readonly source?: string | undefined;
  /** The role of the replica that serves the read; absent for writes. */
  readonly reader?: "leader" | "follower" | undefined;
  readonly isStaleRead?: boolean | undefined;
  /** Accumulates the timings of its operation. */
  readonly times?: CallTimes | undefined;
  /** Receives the attempt's record when it finishes. */
  readonly records?: AttemptRecord[] | undefined;
  /** Called when it leaves the queue. */
  readonly onSent?: (() => void) | undefined;
}
