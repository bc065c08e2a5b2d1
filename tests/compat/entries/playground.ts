// SPDX-License-Identifier: Apache-2.0
// deno-lint-ignore-file style/explicit-exports
// Stands in for "@tikv/client/playground" in the compatibility tests.

export * from "../../../src/playground/mod.ts";
