// SPDX-License-Identifier: Apache-2.0
// Renders the options reference from the JSDoc of the option types.

import { basename, dirname } from "node:path";
import ts from "@typescript/typescript6";
import { anchorOf } from "../docs/links.ts";
import { basesOf, isHidden, type OptionType, optionTypes } from "./option_types.ts";

/** Returns the Markdown for all options of the given entry point files. */
export function optionsPage(entryPoints: readonly string[]): string {
  const rank = ({ name: { text } }: OptionType): string =>
    `${FIRST.includes(text) ? FIRST.indexOf(text) : text}`;
  const types = optionTypes(entryPoints).sort((a, b) => rank(a).localeCompare(rank(b), "en"));
  return [
    "# Options reference",
    "The options of `connect()`, calls, transactions, snapshots and scans come first, then all others in " +
    "alphabetical order. Names ending in `Ms` are in milliseconds.",
    ...types.flatMap((type) => sectionOf(type, types)),
  ].filter((block) => block !== "").join("\n\n");
}

function sectionOf(type: OptionType, types: readonly OptionType[]): string[] {
  const code = (node: ts.Node): string => {
    const text = node.getText().replace(/\/\*[\s\S]*?\*\//g, "").replace(/\s+/g, " ")
      .replace(/^\| | \| undefined$/g, "");
    const named = types.filter(({ name }) => text.split(/\W+/).includes(name.text));
    const target = named.find((other) => folderOf(other) === folderOf(type)) ?? named[0];
    return target === undefined
      ? `\`${text}\``
      : `[\`${text}\`](#${anchorOf(titleOf(target, types), new Set())})`;
  };
  const head = [`## ${titleOf(type, types)}`, descriptionOf(type)];
  if (ts.isTypeAliasDeclaration(type)) return [...head, `Same as ${code(type.type)}.`];
  const bases = basesOf(type).map(code).join(", ");
  const shown = type.members.filter((member) => member.name !== undefined && !isHidden(member));
  const members = shown.map((member) => {
    const signature = code(ts.isPropertySignature(member) ? member.type ?? member : member);
    const required = member.questionToken === undefined ? " (required)" : "";
    const item = [
      `- **\`${member.name?.getText()}\`**${required}: ${signature}`,
      descriptionOf(member),
      defaultOf(member),
    ];
    return item.filter((block) => block !== "").join("\n\n").replace(/\n(?=.)/g, "\n  ");
  });
  return [...head, bases && `Includes ${bases}.`, ...members];
}

/** Qualifies a name that an earlier type already has. */
function titleOf(type: OptionType, types: readonly OptionType[]): string {
  const { text } = type.name;
  return types.find(({ name }) => name.text === text) === type ? text : `${text} (${folderOf(type)})`;
}

function folderOf(type: OptionType): string {
  return basename(dirname(type.getSourceFile().fileName));
}

/** Returns a node's JSDoc as Markdown, without tags. */
export function descriptionOf(node: ts.Node): string {
  return markdownOf(ts.getJSDocCommentsAndTags(node).findLast(ts.isJSDoc)?.comment);
}

function defaultOf(node: ts.Node): string {
  const tag = ts.getJSDocTags(node).find(({ tagName }) => tagName.text === "default");
  if (tag === undefined) return "";
  const text = markdownOf(tag.comment);
  const [, value, note] = /^\{(.+?)\}(?:\s+(.+))?$/s.exec(text) ?? [];
  if (value === undefined) return `Default: ${text}`;
  return `Default: \`${value}\`${note === undefined ? "" : ` (${note})`}`;
}

function markdownOf(comment: ts.JSDoc["comment"]): string {
  return (ts.getTextOfJSDocComment(comment) ?? "").replace(/\{@link\w*\s+([^\s}]+)[^}]*\}/g, "`$1`").trim();
}

const FIRST: readonly string[] = [
  "ConnectOptions",
  "ClientOptions",
  "CallOptions",
  "TransactionOptions",
  "BeginOptions",
  "SnapshotOptions",
  "ScanOptions",
];
