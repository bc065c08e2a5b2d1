// SPDX-License-Identifier: Apache-2.0
// The compact descriptors against those that protoc-gen-es generated from the same definitions.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  create,
  createRegistry,
  type DescField,
  type DescMessage,
  type DescMethod,
  fromBinary,
  fromJson,
  ScalarType,
  toBinary,
  toJson,
} from "@bufbuild/protobuf";
import * as compact from "../../../gen/compact.ts";
import { generatedMethod } from "../../../gen/lazy.ts";
import * as generated from "../../../gen/mod.ts";

const files = Object.values(generated).flatMap((module) =>
  Object.entries(module).filter(([name]) => name.startsWith("file_")).map(([, file]) => file)
);
const registry = createRegistry(...files);
const descriptors: (DescMessage | DescMethod)[] = Object.values(compact);
const messages = descriptors.filter((desc) => desc.kind === "message");
const methods = descriptors.filter((desc) => desc.kind === "rpc");

function originalOf({ typeName }: DescMessage): DescMessage {
  return registry.getMessage(typeName) ?? assert.fail(`${typeName} is not generated`);
}

function factsOf(field: DescField): object {
  const { parent: _, proto: _proto, deprecated: _deprecated, message, enum: type, oneof, ...rest } = field;
  return {
    ...Object.fromEntries(Object.entries(rest).filter(([, value]) => typeof value !== "function")),
    message: message?.typeName,
    values: type?.values.map(({ name, localName, number }) => [type.typeName, name, localName, number]),
    oneof: oneof?.localName,
  };
}

/** Sets every field, to a depth of three messages. Of a oneof, the last field remains. */
function sampleOf(desc: DescMessage, depth = 3): Record<string, unknown> {
  const sample: Record<string, unknown> = {};
  for (const field of desc.fields) {
    if (field.message !== undefined && depth === 0) continue;
    const one = field.message === undefined
      ? field.enum?.values.at(-1)?.number ?? scalarOf(field.scalar, field.number)
      : sampleOf(field.message, depth - 1);
    const value = field.fieldKind === "list" ? [one, one] : field.fieldKind === "map" ? { 7: one } : one;
    if (field.oneof === undefined) sample[field.localName] = value;
    else sample[field.oneof.localName] = { case: field.localName, value };
  }
  return sample;
}

function scalarOf(type: ScalarType | undefined, number: number): unknown {
  if (type === ScalarType.STRING) return `text ${number}`;
  if (type === ScalarType.BYTES) return Uint8Array.of(number, 0xff);
  if (type === ScalarType.BOOL) return true;
  return ScalarType[type ?? ScalarType.INT32].endsWith("64") ? 2n ** 60n + BigInt(number) : number;
}

test("each compact message has the fields of the generated one", () => {
  assert.ok(messages.length > 200);
  for (const desc of messages) {
    assert.deepEqual(desc.fields.map(factsOf), originalOf(desc).fields.map(factsOf), desc.typeName);
  }
});

test("each compact message encodes and decodes like the generated one, in binary and JSON", () => {
  for (const desc of messages) {
    const original = originalOf(desc);
    for (const init of [{}, sampleOf(original)]) {
      const message = create(original, init);
      const [bytes, json] = [toBinary(original, message), toJson(original, message)];
      assert.deepEqual(create(desc, init), message, desc.typeName);
      assert.deepEqual(toBinary(desc, message), bytes, desc.typeName);
      assert.deepEqual(fromBinary(desc, bytes), message, desc.typeName);
      assert.deepEqual(toJson(desc, message), json, desc.typeName);
      assert.deepEqual(fromJson(desc, json), message, desc.typeName);
    }
  }
});

test("each compact method matches the generated one, and can be translated to it", () => {
  const facts = ({ name, localName, methodKind, idempotency, input, output }: DescMethod): unknown[] => [
    name,
    localName,
    methodKind,
    idempotency,
    input.typeName,
    output.typeName,
  ];
  assert.ok(methods.length > 50);
  for (const method of methods) {
    const original = registry.getService(method.parent.typeName)?.method[method.localName];
    assert.ok(original !== undefined, `${method}`);
    assert.deepEqual(facts(method), facts(original));
    assert.equal(generatedMethod(method), original);
  }
});
