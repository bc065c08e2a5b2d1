// SPDX-License-Identifier: Apache-2.0
// The program whose bundle size is guarded. It is never run.

import { connect } from "@tikv/client";

const client = await connect("127.0.0.1:2379");
await client.transaction(async (txn) => txn.put("copy", await txn.get("original") ?? "none"));
await client.close();
