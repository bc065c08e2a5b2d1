// SPDX-License-Identifier: Apache-2.0

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import type { TokenBucketResponse } from "../../../gen/resource_manager_pb.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { PdLink } from "../connection/link.ts";
import type { ServiceNodes } from "../microservices/service_nodes.ts";

/**
 * Requests tokens from the resource manager microservice, if deployed, and from PD for the groups that it
 * omits. Before 2026, the microservice loads new groups only when it becomes primary.
 */
export async function acquireTokens(
  { link, managers }: { readonly link: PdLink; readonly managers: ServiceNodes },
  init: MessageInitShape<typeof compact.resource_manager_TokenBucketsRequest>,
  deadline: Deadline,
): Promise<readonly TokenBucketResponse[]> {
  const request = create(compact.resource_manager_TokenBucketsRequest, init);
  const method = compact.ResourceManager_AcquireTokenBuckets;
  const response = await managers.call(method, request, { deadline });
  const known = new Set(response?.responses.map(({ resourceGroupName }) => resourceGroupName));
  const rest = request.requests.filter(({ resourceGroupName }) => !known.has(resourceGroupName));
  if (rest.length === 0) return response?.responses ?? [];
  const { responses } = await link.exchange(method, { ...request, requests: rest }, { deadline });
  return [...response?.responses ?? [], ...responses];
}
