// SPDX-License-Identifier: Apache-2.0
// Schema versioning and argument validation. tests/integrations/schema_libraries_test.ts covers Zod, Valibot
// and ArkType.

import assert from "node:assert/strict";
import { test } from "node:test";
import { json, structured, utf8, ValidationError } from "../../../src/codec/mod.ts";
import { schemaOf } from "../../helpers/function_schema.ts";

const LIST = schemaOf((list: number[]) => {
  if (!Array.isArray(list)) throw new Error("not a list");
  return list;
});
const UPGRADES = [(text: string) => Number(text), (number: number) => [number]];

test("decode() applies the missing upgrades, and encode() writes the latest version", () => {
  const lists = json(LIST, { upgrades: UPGRADES });
  for (const stored of ['"7"', "v2:7", "v3:[7]"]) assert.deepEqual(lists.decode(utf8.encode(stored)), [7]);
  assert.equal(utf8.decode(lists.encode([7])), "v3:[7]");
  assert.equal(utf8.decode(json(LIST).encode([7])), "[7]");
  assert.deepEqual(structured(LIST, { upgrades: UPGRADES }).decode(structured().encode("7")), [7]);
});

test("decode() throws a codec error for a newer version, a malformed header or a failing upgrade", () => {
  const lists = json(LIST, { upgrades: UPGRADES });
  assert.throws(() => lists.decode(utf8.encode("v10:[7]")), {
    kind: "codec",
    message: /version 10.*up to 3/,
  });
  for (const stored of ["", "v", "v0:7", "v02:7", "v2", "v2:", "v3:7"]) {
    assert.throws(() => lists.decode(utf8.encode(stored)), { kind: "codec" }, stored);
  }
  for (const upgrade of [() => assert.fail("no"), () => Promise.reject(new Error("no"))]) {
    assert.throws(() => json(LIST, { upgrades: [upgrade as () => unknown] }).decode(utf8.encode("1")), {
      kind: "codec",
    });
  }
  assert.throws(() => json().decode(lists.encode([7])), { kind: "codec" });
  assert.throws(() => structured().decode(structured(LIST, { upgrades: UPGRADES }).encode([7])), {
    kind: "codec",
  });
});

test("encode() downgrades to the previous version only if the downgrade is lossless", () => {
  const lists = json(LIST, { upgrades: UPGRADES, downgrade: (list) => list[0] ?? null });
  assert.deepEqual([[7], [7, 8], []].map((list) => utf8.decode(lists.encode(list))), [
    "v2:7",
    "v3:[7,8]",
    "v3:[]",
  ]);
});

test("encode() throws a ValidationError for invalid input, and JSON.stringify() omits its issues", () => {
  assert.throws(() => json(LIST).encode(1 as never), (error) => {
    assert.ok(error instanceof ValidationError && error instanceof TypeError);
    assert.deepEqual([error.message, error.issues], ["Invalid value: not a list", [{
      message: "not a list",
    }]]);
    return !JSON.stringify(error).includes("not a list");
  });
  const issues = [{ message: "bad", path: ["a", { key: 0 }] }, { message: "worse" }];
  assert.equal(new ValidationError(issues).message, 'Invalid value at "a.0": bad (and 1 more)');
});

test("json() rejects an invalid schema or invalid options", () => {
  for (const schema of [{}, null, "User", () => 1]) {
    assert.throws(() => json(schema as never), /Standard Schema/);
  }
  assert.throws(() => json(undefined as never, { upgrades: [] }), /Standard Schema/);
  for (const options of [{ upgrade: [] }, { upgrades: [1] }, { upgrades: () => 1 }, { downgrade: () => 1 }]) {
    assert.throws(() => json(LIST, options as never), TypeError);
  }
});

for (const [name, format] of [["json", json], ["structured", structured]] as const) {
  test(`a downgrade to ${name} is used whatever the order of fields, unless it loses one`, () => {
    type Fields = Record<string, unknown>;
    const users = format(schemaOf((user: Fields) => user), {
      upgrades: [(old: Fields) => ({ ...old, tags: [], home: { ...old["home"] as Fields, zip: 0 } })],
      downgrade: ({ tags: _, home, ...rest }) => ({ ...rest, home: { city: (home as Fields)["city"] } }),
    });
    const user = { tags: [], home: { zip: 0, city: "Oslo" }, email: "a@x", nick: "x" };
    assert.deepEqual(format().decode(users.encode(user)), {
      email: "a@x",
      nick: "x",
      home: { city: "Oslo" },
    });
    for (const newer of [{ ...user, tags: ["t"] }, { ...user, home: { zip: 1, city: "Oslo" } }]) {
      assert.equal(utf8.decode(users.encode(newer).subarray(0, 3)), "v2:");
    }
  });
}
