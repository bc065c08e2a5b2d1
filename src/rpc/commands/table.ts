// SPDX-License-Identifier: Apache-2.0
// The table of store RPCs and its types, derived from the descriptors. In `src/`, import `descriptors.ts` itself as
// a namespace: through `COMMANDS` of this module, esbuild keeps every descriptor.

import type { CommandFacts } from "./descriptor.ts";
import * as COMMANDS from "./descriptors.ts";

export { COMMANDS };

/** The descriptors by name. */
export type Descriptors = typeof COMMANDS;

/** Name of a request to a store. */
export type CommandName = keyof Descriptors;

/** Body of a request, without its context. */
export type BodyOf<C extends CommandName> = Parameters<Descriptors[C]["encode"]>[0];

/** The response to a request. */
export type ReplyOf<C extends CommandName> = ReturnType<Descriptors[C]["decode"]>;

/** One kind of request to a store. */
export interface Command<I, O> extends CommandFacts<I, O> {
  /** The RPC's own name, as in errors, events and interceptors: the last part of the path. */
  readonly name: CommandName;
}

/** All requests by name. */
export type Commands = { readonly [C in CommandName]: Command<BodyOf<C>, ReplyOf<C>> };
