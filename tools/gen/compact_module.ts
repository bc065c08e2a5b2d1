// SPDX-License-Identifier: Apache-2.0
// Writes gen/compact.ts: one export for each message and method that the client uses, so that a bundler drops
// the others. `gen/compact_descriptors.ts` describes the format.

import type { DescEnum, DescField, DescMessage, DescMethod, Registry } from "@bufbuild/protobuf";
import { DefinitionError } from "./entry_module.ts";

type Desc = DescMessage | DescEnum | DescMethod;

/** Returns the names that sources take from the module, which they import as `compact`. */
export function usedNames(sources: Iterable<string>): Set<string> {
  return new Set([...sources].flatMap((text) => text.match(/(?<=\bcompact\.)[A-Za-z]\w*_\w+/g) ?? []));
}

/** Returns the module's text. Messages are named `package_Message`, and methods `Service_Method`. */
export function compactModule(registry: Registry, names: Iterable<string>): string {
  const known = new Map<string, Desc>();
  for (const type of registry) {
    const descriptors = type.kind === "service" ? type.methods : type.kind === "message" ? [type] : [];
    for (const one of descriptors) known.set(exportName(one), one);
  }
  const declarations = new Map<Desc, string>();
  const declare = (desc: Desc, users: readonly unknown[]): void => {
    if (declarations.has(desc) || users.at(-1) === desc) return;
    if (users.includes(desc)) throw new DefinitionError(`Cannot describe ${desc}: it is mutually recursive`);
    for (const one of typesIn(desc)) declare(one, [...users, desc]);
    declarations.set(desc, declarationOf(desc));
  };
  for (const name of [...names].sort()) {
    const desc = known.get(name);
    if (desc === undefined) throw new DefinitionError(`Unknown message or method "compact.${name}"`);
    declare(desc, []);
  }
  const imports = [...new Set([...declarations.keys()].filter(({ kind }) => kind !== "enum").map(fileName))]
    .sort()
    .map((file) => `import type * as ${namespaceOf(file)} from "./${file}_pb.ts";\n`);
  return [
    "// SPDX-License-Identifier: Apache-2.0\n// Written by `deno task gen`. Do not edit.\n",
    'import type { DescEnum } from "@bufbuild/protobuf";',
    `import { type DefineMessage, type DefineMethod, enumeration, list, map, messagesOf, methodsOf } from "./compact_descriptors.ts";\n${
      imports.join("")
    }`,
    ...new Set(
      [...declarations.keys()].flatMap((desc) => desc.kind === "enum" ? [] : definerDeclaration(desc)),
    ),
    ...declarations.values(),
  ].join("\n");
}

function typesIn(desc: Desc): Desc[] {
  if (desc.kind === "rpc") return [desc.input, desc.output];
  return desc.kind === "enum" ? [] : desc.fields.flatMap((field) => field.message ?? field.enum ?? []);
}

function declarationOf(desc: Desc): string {
  if (desc.kind === "rpc") return methodDeclaration(desc);
  if (desc.kind === "message") return messageDeclaration(desc);
  const values = desc.values.map(({ name, number }) => `${name}: ${number}`).join(", ");
  const prefix = desc.sharedPrefix === undefined ? "" : `, "${desc.sharedPrefix}"`;
  const call = `enumeration("${desc.typeName}", { ${values} }${prefix})`;
  return `const ${exportName(desc)}: DescEnum = /* @__PURE__ */\n  ${call};\n`;
}

/** The function that describes a package's messages or a service's methods. It keeps that name out of each call. */
function definerName(desc: DescMessage | DescMethod): string {
  return desc.kind === "rpc"
    ? `${desc.parent.name}Method`
    : `${desc.file.proto.package.replaceAll(".", "_")}Message`;
}

function definerDeclaration(desc: DescMessage | DescMethod): string {
  const [type, call] = desc.kind === "rpc"
    ? ["DefineMethod", `methodsOf("${desc.parent.typeName}")`]
    : ["DefineMessage", `messagesOf("${desc.file.proto.package}")`];
  return `const ${definerName(desc)}: ${type} = /* @__PURE__ */ ${call};\n`;
}

function exportName(desc: Desc): string {
  return desc.kind === "rpc" ? `${desc.parent.name}_${desc.name}` : desc.typeName.replaceAll(".", "_");
}

function fileName(desc: Desc): string {
  return (desc.kind === "rpc" ? desc.parent : desc).file.name;
}

function namespaceOf(file: string): string {
  return file.slice(file.lastIndexOf("/") + 1);
}

function declaration(desc: Desc, generated: string, call: string): string {
  const type = `typeof ${namespaceOf(fileName(desc))}.${generated}`;
  return `export const ${exportName(desc)}: ${type} = /* @__PURE__ */\n  ${call};\n`;
}

function methodDeclaration(desc: DescMethod): string {
  const { parent, name, localName, methodKind, input, output } = desc;
  const args = [`"${name}"`, exportName(input), exportName(output)];
  if (methodKind !== "unary") args.push(`"${methodKind}"`);
  return declaration(desc, `${parent.name}.method.${localName}`, `${definerName(desc)}(${args.join(", ")})`);
}

function messageDeclaration(desc: DescMessage): string {
  const fields = desc.fields.map((field, index) => {
    const oneof = field.proto.proto3Optional ? `_${field.name}` : field.oneof?.name;
    const isNext = field.number === (desc.fields[index - 1]?.number ?? 0) + 1;
    if (isNext && oneof === undefined) return `${field.name}: ${typeOf(field)}`;
    const parts = [field.number, typeOf(field), ...oneof === undefined ? [] : [`"${oneof}"`]];
    return `${field.name}: [${parts.join(", ")}]`;
  });
  const name = desc.typeName.slice(desc.file.proto.package.length + 1);
  const isPlain = desc.fields.every((field) =>
    field.message !== desc && !["list", "map"].includes(field.fieldKind)
  );
  const literal = `{ ${fields.join(", ")} }`;
  const call = `${definerName(desc)}("${name}", ${isPlain ? literal : `() => (${literal})`})`;
  return declaration(desc, `${name.replaceAll(".", "_")}Schema`, call);
}

function typeOf(field: DescField): string {
  const desc = field.message ?? field.enum;
  const type = desc === undefined ? `${field.scalar}` : exportName(desc);
  if (field.fieldKind === "map") return `map(${field.mapKey}, ${type})`;
  return field.fieldKind === "list" ? `list(${type})` : type;
}
