// SPDX-License-Identifier: Apache-2.0
// deno-lint-ignore-file style/explicit-exports
// Stands in for "@tikv/client/raw" in the compatibility tests.

export * from "../../../src/raw/mod.ts";
