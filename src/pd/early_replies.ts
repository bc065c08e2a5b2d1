// SPDX-License-Identifier: Apache-2.0

import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import type { Deadline } from "../async/time/deadline.ts";
import type { CallScope } from "./connection/call_scope.ts";
import type { PdChannel } from "./connection/channel.ts";

/**
 * Reads that are sent to every seed in parallel with member discovery, which saves a round trip if one of them is
 * the leader. The next call of the same method uses the response, so it must have the same request.
 */
export class PrefetchedResponses {
  readonly #channel: PdChannel;
  readonly #scope: CallScope;
  readonly #replies = new Map<DescMethodUnary, ReadonlyMap<string, Promise<unknown>>>();

  constructor(channel: PdChannel, scope: CallScope) {
    this.#channel = channel;
    this.#scope = scope;
  }

  /** Sends one attempt to each seed. */
  send<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    { seeds, deadline }: { readonly seeds: readonly string[]; readonly deadline: Deadline },
  ): void {
    const sendTo = (address: string): Promise<unknown> =>
      this.#scope.run(
        deadline,
        `call ${method.name} of PD`,
        (deadline) => this.#channel.unary(address, method, request, { deadline }),
      )
        // Followers reject the request. The regular call repeats it and reports any persistent error.
        .catch(() => undefined);
    this.#replies.set(method, new Map(seeds.map((address) => [address, sendTo(address)])));
  }

  /** Returns the leader's response, once, and discards the others. It resolves to undefined after a failure. */
  take<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    leader: string,
  ): Promise<MessageShape<O> | undefined> | undefined {
    const reply = this.#replies.get(method)?.get(leader);
    this.#replies.delete(method);
    return reply as Promise<MessageShape<O> | undefined> | undefined;
  }

  clear(): void {
    this.#replies.clear();
  }
}
