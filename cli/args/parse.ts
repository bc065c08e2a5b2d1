// SPDX-License-Identifier: Apache-2.0
// Matches arguments against the declared commands.

import { type CommandName, COMMANDS } from "../commands.ts";
import { ENCODINGS, quoteForMessage, type TextEncoding } from "../formats/encoding.ts";
import { type Arguments, didYouMean, parseArguments, UsageError } from "./arguments.ts";
import { type CliCommand, GLOBAL_OPTIONS, parseOptionSpecs } from "./command.ts";
import { type CommandLine, getNumberOption } from "./options.ts";

/** Parses and validates the arguments, or throws a {@linkcode UsageError}. */
export function parseCommandLine(args: readonly string[]): CommandLine & { readonly command: CommandName } {
  // Task runners insert a leading `--`.
  const isPlayground = args[args[0] === "--" ? 1 : 0] === "playground";
  const { positionals, options } = tokenize(args, isPlayground);
  const isHelp = positionals.length === 0 || options["help"] === true || options["version"] === true;
  const [name, command] = findCommand(isHelp ? ["help"] : positionals);
  if (name === "playground" && !isPlayground) {
    throw new UsageError("playground must be the first argument: tikv playground --stores 3");
  }
  const commandLine = {
    command: name as CommandName,
    operands: isHelp ? positionals : positionals.slice(name.split(" ").length),
    values: options as CommandLine["values"],
    keyEncoding: parseEncoding("keys", options["keys"]) ?? "typed",
    valueEncoding: parseEncoding("values", options["values"]) ?? "text",
    isJson: options["json"] === true,
    ignored: name === "help" ? [] : findIgnoredOptions(name, command, Object.keys(options)),
  };
  // Validate numbers before connecting.
  for (const optionName of ["timeout-ms", "ttl", "limit", "skip-rows", "wait-ms"] as const) {
    getNumberOption(commandLine, optionName);
  }
  assertOperands(commandLine, command);
  return commandLine;
}

/**
 * Accepts the options of all commands, because an option may precede its command. `playground` is parsed
 * separately, because some of its options have the same name but a different type.
 */
function tokenize(args: readonly string[], isPlayground: boolean): Arguments {
  const options = Object.entries(COMMANDS).filter(([name]) => (name === "playground") === isPlayground)
    .flatMap(([, command]) => parseOptionSpecs(command.options))
    .concat(parseOptionSpecs(isPlayground ? { help: "" } : GLOBAL_OPTIONS));
  return parseArguments(args, Object.fromEntries(options.map(({ name, type }) => [name, type])));
}

function findCommand([firstArg = "", secondArg]: readonly string[]): [name: string, command: CliCommand] {
  const group = Object.entries(COMMANDS).filter(([name]) => name.split(" ")[0] === firstArg);
  const findByName = (commandName: string): [string, CliCommand] | undefined =>
    group.find(([name]) => name === commandName);
  const match = findByName(`${firstArg} ${secondArg}`) ?? findByName(firstArg) ??
    findByName(`${firstArg} ${secondArg ?? "list"}`);
  if (match !== undefined) return match;
  if (group.length === 0) {
    const names = Object.keys(COMMANDS).map((name) => name.replace(/ .*/, ""));
    throw new UsageError(`unknown command ${quoteForMessage(firstArg)}${didYouMean(firstArg, names)}`);
  }
  const usages = group.map(([name, { operands = "" }]) =>
    `${name.slice(firstArg.length)} ${operands}`.trim()
  );
  throw new UsageError(`${firstArg} takes ${usages.join(" or ")}`);
}

function findIgnoredOptions(
  name: string,
  { options, isWrite, toleratedOptions = [] }: CliCommand,
  operandValues: readonly string[],
): string[] {
  // Wrapper scripts pass --txn, --yes and --cf to every command, so these are never an error.
  const acceptedNames = [
    "txn",
    "yes",
    ...parseOptionSpecs({ ...GLOBAL_OPTIONS, ...options }).map((option) => option.name),
  ];
  const ignored = operandValues.filter((option) => !acceptedNames.includes(option));
  const rejectedOption = isWrite &&
    ignored.find((option) => option !== "cf" && !toleratedOptions.includes(option));
  if (rejectedOption === undefined) return ignored;
  throw new UsageError(
    `${name} does not take --${rejectedOption}${rejectedOption === "ts" ? ": --ts is for reading only" : ""}`,
  );
}

function assertOperands(
  { command, operands: operandValues }: CommandLine,
  { operands, options }: CliCommand,
): void {
  const operandNames = operands?.split(" ") ?? [];
  if (operandValues.length < operandNames.filter((operandName) => !operandName.startsWith("[")).length) {
    throw new UsageError(`${command} needs ${operands}`);
  }
  if (operandValues.length <= operandNames.length || operands?.includes("…")) return;
  const hint = operandNames.includes("VALUE")
    ? ": quote a value that contains spaces"
    : "start KEY" in options
    ? ": a range is given with --prefix, or --start and --end"
    : "";
  throw new UsageError(
    `${command} takes ${operands ?? "no arguments"}, got ${
      operandValues.slice(0, 4).map(quoteForMessage).join(" ")
    }${hint}`,
  );
}

function parseEncoding(
  name: string,
  value: string | boolean | readonly string[] | undefined,
): TextEncoding | undefined {
  if (value === undefined) return undefined;
  const match = ENCODINGS.find((encoding) => encoding === value);
  if (match === undefined) throw new UsageError(`--${name} is "${value}", expected ${ENCODINGS.join(", ")}`);
  return match;
}
