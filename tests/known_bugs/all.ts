// SPDX-License-Identifier: Apache-2.0

import { COLLECTIONS } from "./collections.ts";
import { COMMAND_LINE } from "./command_line.ts";
import type { KnownBug } from "./known_bug.ts";
import { OTHER_CLIENTS } from "./other_clients.ts";
import { OWN } from "./own.ts";

/** All known bugs. The test suite must catch each one. */
export const KNOWN_BUGS: readonly KnownBug[] = [...OTHER_CLIENTS, ...OWN, ...COLLECTIONS, ...COMMAND_LINE];
