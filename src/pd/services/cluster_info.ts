// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import { ServiceMode } from "../../../gen/pdpb_pb.ts";
import { isUnimplemented } from "../errors.ts";
import type { PdCall, PdLink } from "../connection/link.ts";

/** How PD's services are deployed. */
export interface PdClusterInfo {
  /** `"pd"`: PD provides all services. `"api"`: the TSO and others run as microservices. */
  readonly serviceModes: readonly ("pd" | "api" | "unknown")[];
  /** URLs of the TSO microservice, if any. */
  readonly tsoUrls: readonly string[];
}

/** Calls `GetClusterInfo`. A PD that lacks the RPC has no microservices. */
export async function loadClusterInfo(link: PdLink, call: PdCall): Promise<PdClusterInfo> {
  try {
    const reply = await link.call(compact.PD_GetClusterInfo, {}, call);
    return {
      serviceModes: reply.serviceModes.map((mode) => MODES[mode] ?? "unknown"),
      tsoUrls: reply.tsoUrls,
    };
  } catch (error) {
    if (!isUnimplemented(error)) throw error;
    return { serviceModes: ["pd"], tsoUrls: [] };
  }
}

const MODES: Readonly<Record<number, PdClusterInfo["serviceModes"][number]>> = {
  [ServiceMode.UNKNOWN_SVC_MODE]: "unknown",
  [ServiceMode.PD_SVC_MODE]: "pd",
  [ServiceMode.API_SVC_MODE]: "api",
};
