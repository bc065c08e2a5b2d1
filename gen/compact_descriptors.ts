// SPDX-License-Identifier: Apache-2.0
// Builds the descriptors of `compact.ts`; written by hand. A generated `*_pb.ts` module embeds its whole file and
// needs the schema of `descriptor.proto` and a registry to parse it, none of which a bundler can drop. Here each
// descriptor is built directly, by the rules of proto3. Its `proto` has only a name, and its `file` lists no types.

import type { DescEnum, DescField, DescMessage, DescMethod, DescOneof, ScalarType } from "@bufbuild/protobuf";
import { protoCamelCase, safeObjectProperty } from "@bufbuild/protobuf/reflect";
import { lazyEnum, lazyMessage, lazyMethod } from "./lazy.ts";

type Type = ScalarType | DescMessage | DescEnum;

/** A list has no key type. */
interface Collection {
  readonly key?: ScalarType;
  readonly element: Type;
}

/**
 * A type by itself has the number of the previous field plus 1. As in protoc, an `optional` field has a oneof
 * whose name starts with `_`.
 */
type Field = Type | Collection | [number: number, type: Type | Collection, oneof?: string];

type Fields = Readonly<Record<string, Field>>;

/**
 * Describes a message. Its fields may refer to the message itself, but not through another message. They are
 * then a function, as they are if they call `list()` or `map()`, which a bundler could not drop otherwise.
 */
export type DefineMessage = <M extends DescMessage>(name: string, fields: Fields | (() => Fields)) => M;

/** Describes a method, by default a unary one. Its `parent` has no other methods. */
export type DefineMethod = <M extends DescMethod>(
  name: string,
  input: M["input"],
  output: M["output"],
  kind?: M["methodKind"],
) => M;

const EDITION_PROTO3 = 999;
const PRESENCE_EXPLICIT = 1;
const PRESENCE_IMPLICIT = 2;
const SCALAR_STRING = 9;
const SCALAR_BYTES = 12;
const IDEMPOTENCY_UNKNOWN = 0;

/** Returns the function that describes the messages of a package. */
export function messagesOf(packageName: string): DefineMessage {
  return <M extends DescMessage>(name: string, fields: Fields | (() => Fields)) => {
    const self: DescMessage = lazyMessage(() =>
      buildMessage(self, `${packageName}.${name}`, typeof fields === "function" ? fields() : fields)
    );
    return self as M;
  };
}

/** Returns the function that describes the methods of the service `package.Service`. */
export function methodsOf(typeName: string): DefineMethod {
  return <M extends DescMethod>(
    name: string,
    input: DescMessage,
    output: DescMessage,
    methodKind = "unary",
  ) =>
    lazyMethod(() => {
      const localName = safeObjectProperty(name.charAt(0).toLowerCase() + name.slice(1));
      const parent = describeType("service", typeName);
      const method = describe("rpc", name, typeName, {
        parent,
        localName,
        methodKind,
        input,
        output,
        idempotency: IDEMPOTENCY_UNKNOWN,
      });
      Object.assign(parent, { methods: [method], method: { [localName]: method } });
      return method as M;
    });
}

/** Describes an enum. The local names of its values omit `sharedPrefix`. */
export function enumeration(
  typeName: string,
  numbers: Readonly<Record<string, number>>,
  sharedPrefix?: string,
): DescEnum {
  const self: DescEnum = lazyEnum(() => {
    const values = Object.entries(numbers).map(([name, number]) =>
      describe("enum_value", name, typeName, {
        parent: self,
        localName: safeObjectProperty(name.slice(sharedPrefix?.length)),
        jsonName: name,
        number,
      })
    );
    // Of several names for a number, the first counts.
    const value = Object.fromEntries(values.toReversed().map((one) => [one.number, one]));
    const desc: object = { ...describeType("enum", typeName), open: true, values, value, sharedPrefix };
    return desc as DescEnum;
  });
  return self;
}

/** The type of a repeated field. */
export function list(element: Type): Collection {
  return { element };
}

/** The type of a map field. */
export function map(key: ScalarType, element: Type): Collection {
  return { key, element };
}

/** `self` is the lazy descriptor that is being built, so none of its properties may be read. */
function buildMessage(self: DescMessage, typeName: string, definitions: Fields): DescMessage {
  const oneofs = new Map<string, DescOneof>();
  const members = new Set<DescField | DescOneof>();
  let previous = 0;
  const fields = Object.entries(definitions).map(([name, given]) => {
    const [number, type, group] = Array.isArray(given) ? given : [previous + 1, given];
    previous = number;
    if (group !== undefined && !group.startsWith("_") && !oneofs.has(group)) {
      const localName = safeObjectProperty(protoCamelCase(group));
      const own: object = describe("oneof", group, typeName, { parent: self, localName, fields: [] });
      oneofs.set(group, own as DescOneof);
    }
    const oneof = oneofs.get(group ?? "");
    const jsonName = protoCamelCase(name);
    const field = describe("field", name, typeName, {
      parent: self,
      number,
      oneof,
      jsonName,
      localName: oneof === undefined ? safeObjectProperty(jsonName) : jsonName,
      ...typeProperties(self, type, group !== undefined),
    }) as DescField;
    oneof?.fields.push(field);
    members.add(oneof ?? field);
    return field;
  });
  const desc: object = {
    ...describeType("message", typeName),
    fields,
    field: Object.fromEntries(fields.map((field) => [field.localName, field])),
    oneofs: [...oneofs.values()],
    members: [...members],
    nestedEnums: [],
    nestedMessages: [],
    nestedExtensions: [],
  };
  return desc as DescMessage;
}

/** The properties of a field that follow from its type. Every field has all of them, so that V8 sees one shape. */
function typeProperties(self: DescMessage, type: Type | Collection, isInOneof: boolean): object {
  const { key, element }: Collection = typeof type === "object" && "element" in type
    ? type
    : { element: type };
  const kind = typeof element === "number" ? "scalar" : element === self ? "message" : element.kind;
  const isSingular = element === type;
  const isList = !isSingular && key === undefined;
  const isLengthPrefixed = kind === "message" || element === SCALAR_STRING || element === SCALAR_BYTES;
  return {
    fieldKind: isSingular ? kind : isList ? "list" : "map",
    scalar: kind === "scalar" ? element : undefined,
    message: kind === "message" ? element : undefined,
    enum: kind === "enum" ? element : undefined,
    listKind: isList ? kind : undefined,
    mapKind: key === undefined ? undefined : kind,
    mapKey: key,
    presence: isSingular && (isInOneof || kind === "message") ? PRESENCE_EXPLICIT : PRESENCE_IMPLICIT,
    packed: isList ? !isLengthPrefixed : undefined,
    delimitedEncoding: kind === "message" || key !== undefined ? false : undefined,
    utf8Validation: true,
    longAsString: false,
    getDefaultValue: isSingular ? () => undefined : undefined,
  };
}

/** The properties of every descriptor, followed by `own`. `scope` is the name of what contains it. */
function describe<T extends object>(kind: string, name: string, scope: string, own: T): T {
  const toString = (): string => `${kind.replace("_", " ")} ${scope}.${name}`;
  return { kind, name, proto: { name }, deprecated: false, toString, ...own };
}

/** What precedes a type's own name counts as its package, also for a nested type. */
function describeType(kind: "message" | "enum" | "service", typeName: string): object {
  const dot = typeName.lastIndexOf(".");
  const scope = typeName.slice(0, dot);
  const file = {
    kind: "file",
    name: typeName,
    proto: { name: typeName, package: scope },
    edition: EDITION_PROTO3,
    deprecated: false,
    dependencies: [],
    enums: [],
    messages: [],
    extensions: [],
    services: [],
  };
  return describe(kind, typeName.slice(dot + 1), scope, { typeName, file, parent: undefined });
}
