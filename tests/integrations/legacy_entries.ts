// SPDX-License-Identifier: Apache-2.0

import { type Codec, codec, type PrefixKeyCodec } from "../../mod.ts";
import { defineExpiring, type Expiring } from "../../src/expiry/mod.ts";

/** An adapter's entries as earlier releases read and wrote them. */
export function legacyEntries(prefix: string): Expiring<PrefixKeyCodec<string>, Codec<unknown>> {
  return defineExpiring({ prefix, key: codec.utf8, value: codec.structured() });
}
