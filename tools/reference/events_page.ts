// SPDX-License-Identifier: Apache-2.0
// Renders the event reference from the `ClientEvent` union and its JSDoc.

import ts from "@typescript/typescript6";
import { isHidden } from "./option_types.ts";
import { descriptionOf } from "./options_page.ts";

/** Returns the Markdown for all events, given the text of the module that declares `ClientEvent`. */
export function eventsPage(source: string): string {
  const union = ts.createSourceFile("events.ts", source, ts.ScriptTarget.ESNext, true).statements
    .filter(ts.isTypeAliasDeclaration).find(({ name }) => name.text === "ClientEvent");
  if (union === undefined || !ts.isUnionTypeNode(union.type)) throw new Error("No ClientEvent union");
  return ["# Events reference", INTRODUCTION, ...union.type.types.flatMap(sectionOf).sort()].join("\n\n");
}

function sectionOf(event: ts.TypeNode): string[] {
  const members = ts.isTypeLiteralNode(event) ? event.members.filter(ts.isPropertySignature) : [];
  const tag = members.find(({ name }) => name.getText() === "type");
  if (tag?.type === undefined || descriptionOf(tag) === "") {
    throw new Error(`Expected an object type with a documented "type": ${event.getText()}`);
  }
  if (isHidden(tag)) return [];
  const fields = members.filter((member) => member !== tag && !isHidden(member)).map((member) => {
    const type = member.type?.getText().replace(/\s+/g, " ").replace(/^\| |^readonly | \| undefined$/g, "");
    const optional = member.questionToken === undefined ? "" : " (optional)";
    const description = descriptionOf(member).replace(/\s+/g, " ");
    return `- **\`${member.name.getText()}\`**${optional}: \`${type}\`${description && `. ${description}`}`;
  });
  return [
    [`## ${JSON.parse(tag.type.getText())}`, descriptionOf(tag), fields.join("\n")].join("\n\n").trim(),
  ];
}

const INTRODUCTION =
  `The \`observe\` callback of \`connect()\` receives these events as \`ClientEvent\` objects; see
[Monitoring](../production/observability.md). Each heading is a value of the \`type\` field. Event types are
[stable](stability.md), but later releases may add types and fields, so ignore unknown ones. Events never contain
keys. Names ending in \`Ms\` are in milliseconds.`;
