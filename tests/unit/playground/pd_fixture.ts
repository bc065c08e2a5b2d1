// SPDX-License-Identifier: Apache-2.0

import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { ManualClock, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import type { Metadata } from "../../../src/rpc/transport.ts";
import { unary } from "../../helpers/gen_client.ts";

export interface PdFixture extends AsyncDisposable {
  readonly cluster: Playground;
  readonly clock: ManualClock;
  /** Calls a member with the correct cluster ID in the header. */
  call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request?: Record<string, unknown>,
    callOptions?: { readonly member?: string; readonly metadata?: Metadata },
  ): Promise<MessageShape<O>>;
}

export async function startPd(options: PlaygroundOptions = {}): Promise<PdFixture> {
  const clock = new ManualClock();
  const cluster = await Playground.start({ clock, ...options });
  const { transport } = cluster.connectOptions();
  return {
    cluster,
    clock,
    call: async (method, request = {}, callOptions = {}) => {
      const init = { header: { clusterId: cluster.clusterId }, ...request } as unknown as MessageInitShape<
        typeof method.input
      >;
      const address = `${callOptions.member ?? cluster.pdLeader}.playground:2379`;
      return await unary(transport, address, method, init, callOptions.metadata);
    },
    [Symbol.asyncDispose]: () => cluster.close(),
  };
}
