// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { breakingChanges, protoBreakingChanges } from "../../tools/api/changes.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

/** Returns the breaking changes between two API reports. */
async function changes(released: string, current: string): Promise<string[]> {
  await using file = await temporaryFiles();
  for (const [name, text] of Object.entries({ released, current })) {
    await mkdir(file(name));
    await writeFile(file(`${name}/client.d.ts`), text);
  }
  return breakingChanges(file("released"), file("current"), ["client.d.ts"]);
}

test("breakingChanges() lists each incompatible change by its API path", async () => {
  const breaking = await changes(
    `
    export declare function gone(): void;
    export interface GoneType { readonly a: string }
    export declare class NowType { x: number }
    export interface PutOptions { readonly ttl?: number; readonly mode?: "a" | "b"; readonly old?: string }
    export interface Result { readonly value: string; readonly count: number; readonly items: readonly string[] }
    export interface View<K> {
      get(key: string, options?: PutOptions): Promise<Result>;
      each(body: (result: Result, index: number) => void): void;
      removed(): void;
    }
    export declare function open(address: string | readonly string[], name?: string): View<string>;
    export declare function find(key: string): string;
    export declare function list<T>(make: () => T, extra: number): T[];
    export declare const limit: number;
    `,
    `
    export interface NowType { x: number }
    export interface PutOptions { readonly ttl: number; readonly mode?: "a"; readonly fresh: string }
    export interface Result { readonly value?: string; readonly count: bigint; readonly items: readonly number[] }
    export interface View<K, V> {
      get(key: string, options: PutOptions): Promise<Result>;
      each(body: (result: Result) => void): void;
    }
    export declare function open(address: string, name: string): View<string, string>;
    export declare function find(key: string): string | undefined;
    export declare function list(make: () => number): number[];
    export declare const limit: string;
    `,
  );
  assert.deepEqual(breaking, [
    "PutOptions.fresh is new, and required",
    'PutOptions.mode no longer takes "b"',
    "PutOptions.old is gone",
    "PutOptions.ttl is required",
    "Result.count was number, and is bigint",
    "Result.items was string, and is number",
    "Result.value may be absent",
    "View has other type parameters",
    "View.each(body)() has 1 parameters, and not 2",
    "View.get() needs 2 arguments, and not 1",
    "View.removed is gone",
    'client: "GoneType" is gone',
    'client: "NowType" is only a type',
    'client: "gone" is gone',
    "find() may be undefined",
    "limit was number, and is string",
    "list() has 1 parameters, and not 2",
    "list() has other type parameters",
    "open() needs 2 arguments, and not 1",
    "open(address) no longer takes readonly string[]",
  ]);
});

test("breakingChanges() ignores additive changes", async () => {
  const breaking = await changes(
    `
    export type Kind = "timeout" | "closed";
    export type Event = { readonly type: "rpc"; readonly ms: number } | { readonly type: "retry" };
    export interface Options { readonly a?: number; readonly observe?: (event: Event) => void }
    export interface Result { readonly value: string | undefined; readonly kind: Kind }
    export interface Outer<K = string> { get(key: K): Promise<Result>; sub<K2 = K>(prefix: string): Outer<K2> }
    export declare function open(options?: Options): Outer;
    export declare class Box<V> { constructor(); get size(): number; get sum(): Sum; set(key: string, value: V): this }
    export interface Sum { readonly a: number }
    export declare function fill(box: Box<number>): void;
    `,
    `
    export type Kind = "timeout" | "closed" | "refused";
    export type Event =
      | { readonly type: "retry" }
      | { readonly type: "rpc"; readonly ms: number; readonly address: string }
      | { readonly type: "store" };
    export interface More { readonly b?: string }
    export interface Options extends More { readonly a?: number | string; readonly observe?: (event: Event) => void }
    export interface Result { readonly value: string; readonly kind: Kind; readonly more: number }
    export interface Outer<K = string, V = string> {
      get(key: K | Uint8Array, options?: Options): Promise<Result>;
      sub<K2 = K, V2 = V>(prefix: string | Uint8Array): Outer<K2, V2>;
      put(key: K, value: V): Promise<void>;
    }
    export declare function open(options?: Options): Outer;
    export declare class Box<V> {
      constructor(size?: number);
      get size(): number;
      get sum(): Sum;
      set(key: string, value: V): this;
      clear(): void;
    }
    export interface Sum { readonly a: number; readonly b: number }
    export declare function fill(box: Box<number>): void;
    export declare const added: number;
    `,
  );
  assert.deepEqual(breaking, []);
});

test("protoBreakingChanges() reports removed messages and removed or changed fields", () => {
  const released =
    "kvrpcpb.Get\n  key: Uint8Array\n  version: bigint\nkvrpcpb.Op\nkvrpcpb.Put\n  key: Uint8Array\n";
  const current = "kvrpcpb.Get\n  key: Uint8Array\n  version: number\n  more: string\nkvrpcpb.Op\n";
  assert.deepEqual(protoBreakingChanges(released, current), [
    'proto: kvrpcpb.Get no longer has "version: bigint"',
    "proto: kvrpcpb.Put is gone",
  ]);
});

test("breakingChanges() terminates for overloads on recursive generic types", async () => {
  const report = (added: string): string => `
    export interface Reader<K> { sub<L>(key: L): Reader<L>; get(key: K): void; ${added} }
    export interface Writer<K> { sub<L>(key: L): Writer<L>; put(key: K): void }
    export declare function bind(view: Reader<string>): void;
    export declare function bind(view: Writer<string>): void;
  `;
  assert.deepEqual(await changes(report(""), report("count(): number")), [
    "Reader.count is new, and required",
  ]);
});

test("a new required member of a user-implementable interface is a breaking change, even if no function accepts the interface", async () => {
  const report = (added: string): string => `
    export interface Reader { get(key: string): void; ${added} }
    export declare function open(): Reader;
  `;
  assert.deepEqual(await changes(report(""), report("count(): number")), [
    "Reader.count is new, and required",
  ]);
  assert.deepEqual(await changes(report("count?(): number"), report("count(): number")), [
    "Reader.count is required",
  ]);
  assert.deepEqual(await changes(report(""), report("count?(): number")), []);
});

test("a new required member of a base interface is reported for both the base and the derived interface", async () => {
  const report = (added: string): string => `
    export interface Source { get(key: string): void; ${added} }
    export interface Sink extends Source { put(key: string): void }
    export declare function a(sink: Sink): void;
    export declare function b(source: Source): void;
  `;
  assert.deepEqual(await changes(report(""), report("count(): number")), [
    "Sink.count is new, and required",
    "Source.count is new, and required",
  ]);
});

test("a new required member is reported if two overloads accept its interface", async () => {
  const report = (added: string): string => `
    export interface Source { get(key: string): void; ${added} }
    export declare function bind(source: Source): void;
    export declare function bind(source: Source, name?: string): void;
  `;
  assert.deepEqual(await changes(report(""), report("count(): number")), [
    "Source.count is new, and required",
  ]);
});

test("a weakened result is reported even if the package only accepts its interface", async () => {
  const report = (result: string): string => `
    export interface Minimal { get(key: string): void }
    export interface Full extends Minimal { count(): number }
    export interface Runner { snapshot(): Promise<${result}> }
    export declare function reindex(runner: Runner): void;
  `;
  assert.deepEqual(await changes(report("Full"), report("Minimal")), ["Runner.snapshot().count is gone"]);
});

test("an interface that became an alias is compared with the aliased type", async () => {
  assert.deepEqual(
    await changes(
      "export interface Old { readonly a: string; readonly b: string }",
      "export interface New { readonly a: string }\nexport type Old = New;",
    ),
    ["Old.b is gone"],
  );
});
