// SPDX-License-Identifier: Apache-2.0
// Compares two versions of protobuf definitions by names, numbers and types.

import { type DescField, type DescFile, ScalarType } from "@bufbuild/protobuf";
import { nestedTypes } from "@bufbuild/protobuf/reflect";

/** The declarations that only one version has. A changed declaration is in both lists. */
export interface Differences {
  readonly onlyInProto: readonly string[];
  readonly onlyInKvproto: readonly string[];
}

/** Lists the types and members that differ. A type that only one version has is listed without its members. */
export function differencesOf(proto: readonly DescFile[], kvproto: readonly DescFile[]): Differences {
  const [ours, theirs] = [membersByType(proto), membersByType(kvproto)];
  return { onlyInProto: missingFrom(theirs, ours), onlyInKvproto: missingFrom(ours, theirs) };
}

/** Describes each difference that is not expected, and each expected one that no longer exists. */
export function unlisted(actual: Differences, expected: Differences): string[] {
  return (["onlyInProto", "onlyInKvproto"] as const).flatMap((side) => [
    ...actual[side].filter((line) => !expected[side].includes(line)).map((line) => `${side} lacks "${line}"`),
    ...expected[side].filter((line) => !actual[side].includes(line)).map((line) =>
      `${side} must not list "${line}"`
    ),
  ]);
}

type Members = ReadonlyMap<string, readonly string[]>;

function membersByType(files: readonly DescFile[]): Members {
  const types = new Map<string, readonly string[]>();
  for (const type of files.flatMap((file) => [...nestedTypes(file)])) {
    const name = `${type.kind} ${type.typeName}`;
    if (type.kind === "message") types.set(name, type.fields.map(describeField));
    if (type.kind === "enum") types.set(name, type.values.map((value) => `${value.number} ${value.name}`));
    if (type.kind === "service") {
      types.set(
        name,
        type.methods.map((method) =>
          `${method.name} ${method.methodKind} ${method.input.typeName} ${method.output.typeName}`
        ),
      );
    }
  }
  return types;
}

function describeField(field: DescField): string {
  const words = [String(field.number), field.name];
  if (field.fieldKind === "list") words.push(field.packed ? "packed" : "repeated");
  if (field.fieldKind === "map") words.push("map", ScalarType[field.mapKey].toLowerCase());
  words.push(
    field.scalar === undefined
      ? (field.message ?? field.enum).typeName
      : ScalarType[field.scalar].toLowerCase(),
  );
  if (field.proto.proto3Optional) words.push("optional");
  if (field.oneof !== undefined) words.push("in", field.oneof.name);
  return words.join(" ");
}

function missingFrom(target: Members, source: Members): string[] {
  return [...source].flatMap(([type, members]) => {
    const present = target.get(type);
    if (present === undefined) return [type];
    return members.filter((member) => !present.includes(member)).map((member) => `${type}: ${member}`);
  }).sort();
}
