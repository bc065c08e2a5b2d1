// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import type { Membership } from "../connection/members.ts";
import type { PdCall, PdConnection } from "../connection/connection.ts";

/**
 * Returns the membership with the leader's version filled in. PD omits the version from `GetMembers` and
 * reports it only over HTTP (`server/api/member.go`). The version stays empty if the HTTP API is unavailable.
 */
export async function withLeaderVersion(conn: PdConnection, { deadline }: PdCall): Promise<Membership> {
  const { current } = conn.members;
  if (current.members.some(({ isLeader, version }) => isLeader && version !== "")) return current;
  try {
    const request = { method: "GET", target: "/pd/api/v1/version" };
    const { version = "" } = await conn.http(request, { deadline, isSingleAttempt: true }) as {
      version?: string;
    };
    return {
      ...current,
      members: current.members.map((member) => member.isLeader ? { ...member, version } : member),
    };
  } catch (cause) {
    if (deadline.isExpired() || !TikvError.is(cause) || cause.kind === "closed") throw cause;
    conn.observe({ type: "warning", message: "Failed to read the version of PD from its HTTP API", cause });
    return current;
  }
}
