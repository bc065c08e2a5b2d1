// SPDX-License-Identifier: Apache-2.0

import { create, createRegistry, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as library from "@bufbuild/protobuf/codegenv2";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as lazy from "../../../gen/lazy.ts";

/** A file descriptor with a message, a nested message, an enum and a service. */
const DEFINITION: string = btoa(String.fromCharCode(...toBinary(
  FileDescriptorProtoSchema,
  create(FileDescriptorProtoSchema, {
    name: "a.proto",
    syntax: "proto3",
    messageType: [{
      name: "M",
      field: [{ name: "id", number: 1, type: 4, label: 1 }],
      nestedType: [{ name: "N" }],
    }],
    enumType: [{ name: "E", value: [{ name: "ZERO", number: 0 }] }],
    service: [{ name: "S", method: [{ name: "Get", inputType: ".M", outputType: ".M" }] }],
  }),
)));

/** Builds each kind of descriptor with the eager library or the lazy wrapper. */
const KINDS = {
  file: (builder: typeof library | typeof lazy): object => builder.fileDesc(DEFINITION),
  message: (builder: typeof library | typeof lazy): object =>
    builder.messageDesc(builder.fileDesc(DEFINITION), 0),
  "nested message": (builder: typeof library | typeof lazy): object =>
    builder.messageDesc(builder.fileDesc(DEFINITION), 0, 0),
  enum: (builder: typeof library | typeof lazy): object => builder.enumDesc(builder.fileDesc(DEFINITION), 0),
  service: (builder: typeof library | typeof lazy): object =>
    builder.serviceDesc(builder.fileDesc(DEFINITION), 0),
};

describe("lazy descriptors", () => {
  for (const [kind, make] of Object.entries(KINDS)) {
    test(`a lazy ${kind} descriptor matches the eager one, regardless of which field is read first`, () => {
      const expected = make(library);
      for (const field of Object.keys(expected)) {
        const desc = make(lazy);
        assert.deepEqual(Object.keys(desc), [], "built before the first access");
        const read = (target: object): unknown => Reflect.get(target, field);
        assert.equal(typeof read(desc), typeof read(expected), field);
        assert.deepEqual(Object.keys(desc), Object.keys(expected));
        assert.equal(String(desc), String(expected));
      }
    });
  }

  test("a lazy descriptor works with create(), toBinary(), fromBinary() and registries", () => {
    const file = lazy.fileDesc(DEFINITION);
    const schema = lazy.messageDesc(file, 0);
    const bytes = toBinary(schema, create(schema, { id: 7n } as object));
    assert.deepEqual(bytes, Uint8Array.of(8, 7));
    assert.deepEqual(fromBinary(schema, bytes), { $typeName: "M", id: 7n });
    assert.equal(createRegistry(file).getMessage("M")?.typeName, "M");
  });
});
