// SPDX-License-Identifier: Apache-2.0
// Builds the descriptors of `compact.ts`; written by hand. A generated `*_pb.ts` module embeds its whole file and
// needs the schema of `descriptor.proto` to parse it, so a bundler can drop neither. Here each message and method
// is a file of its own, given as a plain object.

import {
  createFileRegistry,
  type DescEnum,
  type DescFile,
  type DescMessage,
  type DescMethod,
  type ScalarType,
} from "@bufbuild/protobuf";
import { protoCamelCase } from "@bufbuild/protobuf/reflect";
import type { FileDescriptorProto } from "@bufbuild/protobuf/wkt";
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

/** Returns the type of a field that refers to a message or enum, and imports its file. */
type Refer = (type: DescMessage | DescEnum) => object;

const TYPE_MESSAGE = 11;
const TYPE_ENUM = 14;
const LABEL_OPTIONAL = 1;
const LABEL_REPEATED = 3;

/** Describes a message. Its fields may refer to the message itself, but not through another message. */
export function message<M extends DescMessage>(typeName: string, fields: () => Fields): M {
  const self: DescMessage = lazyMessage(() => {
    const imports = new Set<DescFile>();
    const refer: Refer = (type) => {
      if (type === self) return { type: TYPE_MESSAGE, typeName };
      imports.add(type.file);
      return { type: type.kind === "enum" ? TYPE_ENUM : TYPE_MESSAGE, typeName: type.typeName };
    };
    const messageType = [messageProto(typeName, fields(), refer)];
    return fileOf(typeName, imports, { messageType }).messages[0] as DescMessage;
  });
  return self as M;
}

/** Describes an enum. */
export function enumeration(typeName: string, values: Readonly<Record<string, number>>): DescEnum {
  return lazyEnum(() => {
    const value = Object.entries(values).map(([name, number]) => ({ name, number }));
    return fileOf(typeName, new Set(), { enumType: [{ name: lastName(typeName), value }] })
      .enums[0] as DescEnum;
  });
}

/** Describes the method at `package.Service/Method`. Its `parent` has no other methods. */
export function method<M extends DescMethod>(
  path: string,
  kind: M["methodKind"],
  input: M["input"],
  output: M["output"],
): M {
  return lazyMethod(() => {
    const [typeName = "", name] = path.split("/");
    const proto = {
      name,
      inputType: input.typeName,
      outputType: output.typeName,
      clientStreaming: kind === "client_streaming" || kind === "bidi_streaming",
      serverStreaming: kind === "server_streaming" || kind === "bidi_streaming",
    };
    const service = [{ name: lastName(typeName), method: [proto] }];
    return fileOf(typeName, new Set([input.file, output.file]), { service }).services[0]?.methods[0] as M;
  });
}

/** The type of a repeated field. */
export function list(element: Type): Collection {
  return { element };
}

/** The type of a map field. */
export function map(key: ScalarType, element: Type): Collection {
  return { key, element };
}

function messageProto(typeName: string, fields: Fields, refer: Refer): object {
  const oneofs: string[] = [];
  const nestedType: object[] = [];
  const typeProto = (name: string, type: Type | Collection): object => {
    if (typeof type === "number") return { type };
    if (!("element" in type)) return refer(type);
    const { key, element: value } = type;
    if (key === undefined) return { ...typeProto(name, value), label: LABEL_REPEATED };
    const entry = `${typeName}.${name}Entry`;
    nestedType.push({ ...messageProto(entry, { key, value }, refer), options: { mapEntry: true } });
    return { type: TYPE_MESSAGE, typeName: entry, label: LABEL_REPEATED };
  };
  let previous = 0;
  const field = Object.entries(fields).map(([name, given]) => {
    const [number, type, oneof] = Array.isArray(given) ? given : [previous + 1, given];
    previous = number;
    if (oneof !== undefined && !oneofs.includes(oneof)) oneofs.push(oneof);
    return {
      name,
      jsonName: protoCamelCase(name),
      number,
      label: LABEL_OPTIONAL,
      ...typeProto(name, type),
      ...oneof && { oneofIndex: oneofs.indexOf(oneof), proto3Optional: oneof.startsWith("_") },
    };
  });
  const oneofDecl = oneofs.map((name) => ({ name }));
  return { name: lastName(typeName), field, oneofDecl, nestedType, enumType: [], extension: [] };
}

/** Builds the file of one type. What precedes the type's own name is the package, also for a nested message. */
function fileOf(typeName: string, imports: ReadonlySet<DescFile>, contents: object): DescFile {
  const files = new Map([...imports].map((file) => [file.proto.name, file]));
  const proto = {
    $typeName: "google.protobuf.FileDescriptorProto",
    name: typeName,
    package: typeName.slice(0, typeName.lastIndexOf(".")),
    syntax: "proto3",
    dependency: [...files.keys()],
    messageType: [],
    enumType: [],
    service: [],
    extension: [],
    ...contents,
  } as Partial<FileDescriptorProto> as FileDescriptorProto;
  return createFileRegistry(proto, (name) => files.get(name)).getFile(typeName) as DescFile;
}

function lastName(typeName: string): string {
  return typeName.slice(typeName.lastIndexOf(".") + 1);
}
