// SPDX-License-Identifier: Apache-2.0

import { EMPTY } from "../../bytes/concat.ts";
import * as COMMANDS from "../commands/descriptors.ts";
import type { ReplyOf } from "../commands/table.ts";
import { encodeRegionContext } from "../commands/context.ts";
import { GRPC, RpcError } from "../grpc_status.ts";
import type { ChannelRequest } from "./channel.ts";

/** Sends a request to the store at an address. */
type Send = (address: string, request: ChannelRequest) => Promise<unknown>;

/**
 * Finds out whether a store keeps a TTL before it is asked for one. A client that is told "v1ttl" while
 * the stores are of plain API version 1 reads and writes as usual, but the question for a TTL ends the
 * process of the store (`commands/guards.ts`), and their versions look the same in requests.
 *
 * What tells them apart is a write with a TTL, which plain stores refuse before anything else
 * (`raw_put` in `src/storage/mod.rs` of TiKV at 8e964719). It is for region 0, which does not exist, so the
 * others refuse it too.
 */
export class TtlChecks {
  readonly #send: Send;
  /** Addresses of the stores that keep one. */
  readonly #passed = new Set<string>();

  constructor(send: Send) {
    this.#send = send;
  }

  /** Resolves when the store that gets the request keeps a TTL; rejects when it does not. */
  async before(address: string, { command, deadline, forwardedHost }: ChannelRequest): Promise<void> {
    const target = forwardedHost ?? address;
    if (this.#passed.has(target)) return;
    const reply = await this.#send(address, {
      command: COMMANDS.RawPut,
      context: NOWHERE,
      body: COMMANDS.RawPut.encode({ key: Uint8Array.of(0), value: EMPTY, ttl: 1n }),
      deadline,
      priority: 0,
      forwardedHost,
    }) as ReplyOf<"RawPut">;
    if (reply.error !== "") throw refusal(command.name, target, reply.error);
    this.#passed.add(target);
  }
}

function refusal(method: string, address: string, text: string): RpcError {
  const message = `Cannot send ${method}: "apiVersion" is "v1ttl", ` +
    `but the store at ${address} has TTL disabled ("${text}") and would crash; set "storage.enable-ttl" there`;
  return new RpcError("unsupported", message, {
    code: GRPC.FAILED_PRECONDITION,
    origin: "caller",
    isMaybeExecuted: false,
    context: { method, address },
  });
}

const NOWHERE = encodeRegionContext({
  regionId: 0n,
  confVer: 0n,
  version: 0n,
  peer: { id: 0n, storeId: 0n, role: "voter" },
  apiVersion: 0,
});
