// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

export type Print = (text: string) => Promise<void>;
export declare function main(args: readonly string[], print?: Print): Promise<number>;
