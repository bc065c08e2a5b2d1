// SPDX-License-Identifier: Apache-2.0
// deno-lint-ignore-file style/explicit-exports
// Stands in for "@tikv/client/testing" in the compatibility tests.

export * from "../../../src/testing/mod.ts";
