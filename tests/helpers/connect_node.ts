// SPDX-License-Identifier: Apache-2.0

import { env } from "node:process";

/** Whether the HTTP/2 transport tests use the session manager of `@connectrpc/connect-node`. */
export const usesConnectNode: boolean = env["TIKV_TRANSPORT"] === "connect-node";
