// SPDX-License-Identifier: Apache-2.0

import type { CallTimes } from "../../async/call_times.ts";
import type { AttemptRecord } from "../attempt_record.ts";

/** What a request is for: nothing that is sent, but what those who are told about it want to know. */
export interface RequestPurpose {
  /** Name of the public operation, such as `raw.get`. */
  readonly operation?: string | undefined;
  readonly storeId?: bigint | undefined;
  readonly storeLabels?: ReadonlyMap<string, string> | undefined;
  readonly regionId?: bigint | undefined;
  /** The store that it is passed on to. */
  readonly forwardedHost?: string | undefined;
  /** What it says of where it comes from. */
  readonly source?: string | undefined;
  /** Who is asked to read; absent for writes. */
  readonly reader?: "leader" | "follower" | undefined;
  /** It reads the past, for which the store need not ask its leader. */
  readonly isStaleRead?: boolean | undefined;
  /** The account of its call. */
  readonly times?: CallTimes | undefined;
  /** Receives the record of the attempt when it has ended. */
  readonly records?: AttemptRecord[] | undefined;
  /** Called when it has left the queue. */
  readonly onSent?: (() => void) | undefined;
}
