// SPDX-License-Identifier: Apache-2.0
// The executable entry point of the CLI, for Deno, Bun and Node. See `program.ts`.

import { TikvError } from "../src/errors.ts";
import { VERSION } from "../src/version.ts";
import { UsageError } from "./args/arguments.ts";
import { completionScript } from "./args/completion.ts";
import { EXIT_FAILED, helpText } from "./args/help.ts";
import { parseCommandLine } from "./args/parse.ts";
import { COMMANDS } from "./commands.ts";
import { escapeUnprintable } from "./formats/encoding.ts";
import { InputError } from "./formats/input.ts";
import { InterruptedError } from "./terminal/interrupt.ts";
import { OutputClosedError, plural, type Print, printToConsole, terminalWidth } from "./terminal/output.ts";

const EXIT_UNDETERMINED = 4;
/** The exit code for SIGPIPE (128 + 13). */
const EXIT_SIGPIPE = 141;

/**
 * Runs one command line and returns its exit code.
 *
 * @param print receives the results; messages go to standard error
 */
export async function main(args: readonly string[], print: Print = printToConsole): Promise<number> {
  let command = args.includes("playground") ? "playground " : "";
  try {
    const commandLine = parseCommandLine(args);
    if (commandLine.values.version === true) return await print(`tikv ${VERSION}`).then(() => 0);
    command = `${commandLine.command} `;
    for (const name of commandLine.ignored) console.error(`(${commandLine.command} ignores --${name})`);
    const { command: name, operands } = commandLine;
    if (name === "help") return await print(helpText(COMMANDS, operands, terminalWidth())).then(() => 0);
    if (name === "completion") return await print(completionScript(COMMANDS, operands[0])).then(() => 0);
    const { HANDLERS } = await import("./handlers.ts");
    return await HANDLERS[name](commandLine, print);
  } catch (error) {
    if (error instanceof OutputClosedError) return EXIT_SIGPIPE;
    // Escape control characters: messages quote file contents, keys and server responses.
    const message = error instanceof Error ? error.message : String(error);
    console.error(`tikv: ${message.split("\n").map(escapeUnprintable).join("\n")}`);
    if (error instanceof InputError) return 2;
    if (error instanceof UsageError || error instanceof TypeError || error instanceof RangeError) {
      console.error(`See tikv ${command}--help`);
      return 2;
    }
    if (error instanceof InterruptedError) return error.exitCode;
    if (!TikvError.is(error)) return EXIT_FAILED;
    for (const { reason, count, waitedMs } of error.context.waits ?? []) {
      console.error(
        `  backed off ${plural(count, "time")} for ${reason}, ${Math.round(waitedMs)} ms in total`,
      );
      if (reason === "tikvDiskFull") {
        console.error("  a store's disk is full or almost full: see tikv doctor");
      }
    }
    return error.kind === "undetermined" ? EXIT_UNDETERMINED : EXIT_FAILED;
  }
}
