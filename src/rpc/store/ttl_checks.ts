// SPDX-License-Identifier: Apache-2.0

import { EMPTY } from "../../bytes/concat.ts";
import * as COMMANDS from "../commands/descriptors.ts";
import type { ReplyOf } from "../commands/table.ts";
import { encodeRegionContext } from "../commands/context.ts";
import { GRPC, RpcError } from "../grpc_status.ts";
import type { ChannelRequest } from "./channel.ts";

type Send = (address: string, request: ChannelRequest) => Promise<unknown>;

/**
 * Checks that a store has TTL enabled before its first RawGetKeyTTL, which crashes a plain API V1 store
 * (`commands/guards.ts`). V1 and V1TTL requests are identical, so a client misconfigured as "v1ttl" otherwise
 * works normally.
 *
 * The check is a RawPut with a TTL, which plain stores reject before any other validation (`raw_put` in
 * TiKV's `src/storage/mod.rs` at 8e964719). It targets the nonexistent region 0, so other stores return a
 * region error and write nothing.
 */
export class TtlChecks {
  readonly #send: Send;
  /** Addresses of the stores known to have TTL enabled. */
  readonly #passed = new Set<string>();

  constructor(send: Send) {
    this.#send = send;
  }

  /** Rejects if the request's target store has TTL disabled. */
  async before(address: string, { command, deadline, forwardedHost }: ChannelRequest): Promise<void> {
    const target = forwardedHost ?? address;
    if (this.#passed.has(target)) return;
    const reply = await this.#send(address, {
      command: COMMANDS.RawPut,
      context: NO_REGION,
      body: COMMANDS.RawPut.encode({ key: Uint8Array.of(0), value: EMPTY, ttl: 1n }),
      deadline,
      priority: 0,
      forwardedHost,
    }) as ReplyOf<"RawPut">;
    if (reply.error !== "") throw ttlDisabledError(command.name, target, reply.error);
    this.#passed.add(target);
  }
}

function ttlDisabledError(method: string, address: string, text: string): RpcError {
  const message = `Cannot send ${method}: "apiVersion" is "v1ttl", ` +
    `but the store at ${address} has TTL disabled ("${text}") and would crash; set "storage.enable-ttl" there`;
  return new RpcError("unsupported", message, {
    code: GRPC.FAILED_PRECONDITION,
    origin: "caller",
    isMaybeExecuted: false,
    context: { method, address },
  });
}

const NO_REGION = encodeRegionContext({
  regionId: 0n,
  confVer: 0n,
  version: 0n,
  peer: { id: 0n, storeId: 0n, role: "voter" },
  apiVersion: 0,
});
