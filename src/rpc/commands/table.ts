// SPDX-License-Identifier: Apache-2.0
// The table of store RPCs and its types, derived from the descriptors. Code in `src/` should import
// `descriptors.ts` as a namespace instead: importing `COMMANDS` from here prevents esbuild from dropping
// unused descriptors.

import type { CommandInfo } from "./descriptor.ts";
import * as COMMANDS from "./descriptors.ts";

export { COMMANDS };

/** The descriptors by name. */
export type Descriptors = typeof COMMANDS;

/** The name of a store RPC. */
export type CommandName = keyof Descriptors;

/** The request body of an RPC, without its context. */
export type BodyOf<C extends CommandName> = Parameters<Descriptors[C]["encode"]>[0];

/** The response of an RPC. */
export type ResponseOf<C extends CommandName> = ReturnType<Descriptors[C]["decode"]>;

/** A store RPC. */
export interface Command<I, O> extends CommandInfo<I, O> {
  /** The RPC's name, as in errors, events and interceptors: the last segment of its path. */
  readonly name: CommandName;
}

/** All store RPCs by name. */
export type Commands = { readonly [C in CommandName]: Command<BodyOf<C>, ResponseOf<C>> };
