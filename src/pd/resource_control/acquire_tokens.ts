// SPDX-License-Identifier: Apache-2.0

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import type { TokenBucketResponse } from "../../../gen/resource_manager_pb.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { PdLink } from "../connection/link.ts";
import type { ServiceNodes } from "../microservices/service_nodes.ts";

/**
 * Asks for request units: the servers that hand them out, where there are any, and PD for groups that those do not
 * know. A server of before 2026 hears of new groups only when it takes over.
 */
export async function acquireTokens(
  { link, managers }: { readonly link: PdLink; readonly managers: ServiceNodes },
  init: MessageInitShape<typeof compact.resource_manager_TokenBucketsRequest>,
  deadline: Deadline,
): Promise<readonly TokenBucketResponse[]> {
  const request = create(compact.resource_manager_TokenBucketsRequest, init);
  const method = compact.ResourceManager_AcquireTokenBuckets;
  const answer = await managers.ask(method, request, { deadline });
  const known = new Set(answer?.responses.map(({ resourceGroupName }) => resourceGroupName));
  const rest = request.requests.filter(({ resourceGroupName }) => !known.has(resourceGroupName));
  if (rest.length === 0) return answer?.responses ?? [];
  const { responses } = await link.exchange(method, { ...request, requests: rest }, { deadline });
  return [...answer?.responses ?? [], ...responses];
}
