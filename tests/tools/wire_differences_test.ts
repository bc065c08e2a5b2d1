// SPDX-License-Identifier: Apache-2.0

import { clone, create, createFileRegistry, type DescFile } from "@bufbuild/protobuf";
import {
  type DescriptorProto,
  FieldDescriptorProto_Type as FieldType,
  FileDescriptorProtoSchema,
  FileDescriptorSetSchema,
} from "@bufbuild/protobuf/wkt";
import assert from "node:assert/strict";
import { test } from "node:test";
import { health } from "../../gen/mod.ts";
import { differencesOf, unlisted } from "../../tools/gen/wire_differences.ts";

const FILE: DescFile = health.Health.file;
const REQUEST = "message grpc.health.v1.HealthCheckRequest";

function withChangedRequest(change: (request: DescriptorProto) => void): DescFile[] {
  const file = clone(FileDescriptorProtoSchema, FILE.proto);
  change(file.messageType[0] ?? assert.fail());
  return [...createFileRegistry(create(FileDescriptorSetSchema, { file: [file] })).files];
}

test("a field with another number, name or type differs from kvproto", () => {
  assert.deepEqual(differencesOf(withChangedRequest(() => {}), [FILE]), {
    onlyInProto: [],
    onlyInKvproto: [],
  });
  for (
    const [change, line] of [
      [{ number: 2 }, "2 service string"],
      [{ name: "name" }, "1 name string"],
      [{ type: FieldType.BYTES }, "1 service bytes"],
    ] as const
  ) {
    const changed = withChangedRequest(({ field: [field] }) => Object.assign(field ?? assert.fail(), change));
    assert.deepEqual(differencesOf(changed, [FILE]), {
      onlyInProto: [`${REQUEST}: ${line}`],
      onlyInKvproto: [`${REQUEST}: 1 service string`],
    });
  }
});

test("the list of expected differences must be neither shorter nor longer than the actual one", () => {
  const none = { onlyInProto: [], onlyInKvproto: [] };
  const newer = differencesOf([FILE], withChangedRequest((request) => request.field = []));
  assert.deepEqual(unlisted(newer, newer), []);
  assert.deepEqual(unlisted(newer, none), [`onlyInProto lacks "${REQUEST}: 1 service string"`]);
  assert.deepEqual(unlisted(none, newer), [`onlyInProto must not list "${REQUEST}: 1 service string"`]);
});
