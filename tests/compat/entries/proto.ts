// SPDX-License-Identifier: Apache-2.0
// deno-lint-ignore-file style/explicit-exports
// Stands in for "@tikv/client/proto" in the compatibility tests.

export * from "../../../gen/mod.ts";
