// SPDX-License-Identifier: Apache-2.0
// The command line for a TiKV cluster, in Deno, Bun and Node. `program.ts` runs it.

import { type Client, connect, TikvError, type TracerLike } from "../mod.ts";
import { Pd, v1Codec, v2Codec } from "../src/pd/mod.ts";
import { UsageError } from "./arguments.ts";
import { changes } from "./changes.ts";
import { copy } from "./copy.ts";
import { PD_COMMANDS, type PdCommand } from "./cluster.ts";
import { DATA_COMMANDS } from "./data.ts";
import { doctor } from "./doctor.ts";
import { printable } from "./encoding.ts";
import { gc } from "./gc.ts";
import { mvcc } from "./history.ts";
import { importKv } from "./import_kv.ts";
import { InputError } from "./input.ts";
import { InterruptedError } from "./interrupt.ts";
import { load } from "./load.ts";
import { locks } from "./locks.ts";
import { type CommandLine, connectOptionsOf, parseCommandLine, pdAddressesOf } from "./options.ts";
import { OutputClosedError, type Print, printToConsole } from "./output.ts";
import { serveKvCommand } from "./serve_kv.ts";
import { scatter, split } from "./split.ts";
import { trace } from "./trace.ts";
import { txn } from "./txn.ts";
import type { ClientWork, PreparedCommand } from "./work.ts";

const HELP = `tikv --pd HOST:PORT[,HOST:PORT] COMMAND

  get KEY…                 print values
  put KEY VALUE            write; VALUE - reads standard input; --ttl SECONDS
  delete KEY…              remove; or --prefix P, or --start S --end E, with --yes
  scan                     list; --prefix P, or --start S --end E; --limit 100, --reverse, --keys-only
  ttl KEY                  seconds that a key has left
  cas KEY VALUE            compare and swap; --expect OLD or --absent; --ttl SECONDS
  dump                     print a range as lines of JSON; --prefix P, or --start S --end E
  load FILE                write the rows of a dump, of JSON or of a table; - reads standard input
  txn export FILE          write a range as it is at one moment; --prefix P, or --start S --end E; --ts TS
                           .jsonl, .csv or .tikv (compact); --resume goes on after a stop, --replace anew
  txn import FILE          write what was exported, checked before and after; --replace, --skip-rows N
  changes                  print transactions as they are committed; --prefix P, or --start S --end E
                           --since CURSOR, TIMESTAMP or 30m; --limit N
  copy --to HOST:PORT      copy a range of transactions into another cluster, compare, and follow it
                           --prefix P, or --start S --end E; --state FILE to go on after a stop; --once
  locks                    list locks of transactions; --prefix P, or --start S --end E; --limit 100
  locks explain KEY        whose lock it is, and what became of that transaction
  locks resolve            take away what transactions have left behind; those that live keep theirs
  mvcc KEY                 every version of a key, who wrote it and when, and its lock
  gc                       show how far garbage collection is; --keep 24h collects what is older
  regions                  list regions; --prefix P, or --start S --end E; --limit 100
                           --top: those with the most traffic
  split KEY…               let regions begin at keys; or --txn, a range, and --regions N or --region-mb N
  scatter                  spread the regions of a range over the stores; --prefix P, or --start S --end E
  serve-kv                 serve a KV database to Deno.openKv(); --port 4512, --host 127.0.0.1, --prefix kv/
  import-kv FILE|URL       copy a KV database of Deno, or of a server, into one; --prefix kv/, --replace
  stores                   list stores
  top                      what the stores do, live until Ctrl-C; once if it is not printed to a terminal
  tso                      print a timestamp
  trace get KEY…           where the time of a read goes, step by step; also trace scan
  doctor                   what PD says, what is dialled, what answered, what is wrong
  playground               start a cluster on this machine, in memory; see playground --help

  --txn reads and writes what transactions see, and not raw data; --ts TS reads an older moment

  load takes .jsonl, .json, .csv and .tsv files, also with .gz, checks all of a file before it writes, and:
  --key-column NAME, or --key-template user/{NAME}   --value-column NAME (else the whole row as JSON)
  --dry-run   --skip-rows N   --ttl SECONDS   --format json|csv|tsv   --encoding windows-1252
  --separator ;   --no-quotes   --no-header (columns are called 1, 2, 3)

  --api-version v1|v1ttl|v2 (v1)     --keyspace NAME      --cf NAME
  --keys utf8|hex|escaped            else keys are as typed, but \\xNN is a byte
  --values utf8|hex|escaped          else values are as typed
  --tls-ca FILE --tls-cert FILE --tls-key FILE --server-name NAME
  --address-map ADVERTISED=DIALLED   --timeout-ms MS      --json

  Behind -- nothing is an option: put KEY -- --text
  TIKV_PD_ADDRS stands for --pd.
  Exit codes: 0 done, 1 not found or not swapped, 2 wrong usage or a file with a fault, 3 failed,
  4 undetermined: a write was sent and its answer was lost.`;

const FAILED = 3;
const UNDETERMINED = 4;
/** What a shell reports of a program that SIGPIPE ended. */
const OUTPUT_CLOSED = 141;

/** Commands that check their words before anything is dialled. */
const PREPARED_COMMANDS: Readonly<Partial<Record<CommandLine["command"], PreparedCommand>>> = {
  changes,
  copy,
  gc,
  locks,
  mvcc,
  scatter,
  "serve-kv": serveKvCommand,
  "import-kv": importKv,
  split,
  txn,
};

/** Commands that are about transactions, with and without `--txn`. */
const OF_TRANSACTIONS: ReadonlySet<CommandLine["command"]> = new Set([
  "changes",
  "copy",
  "gc",
  "locks",
  "mvcc",
  "serve-kv",
  "import-kv",
  "txn",
]);

async function connectFor(line: CommandLine, tracer?: TracerLike): Promise<Client> {
  const mode = line.values.txn === true || OF_TRANSACTIONS.has(line.command) ? "txn" : "raw";
  return await connect(pdAddressesOf(line), { ...await connectOptionsOf(line), mode, tracer });
}

async function runWork(work: ClientWork, line: CommandLine, print: Print): Promise<number> {
  const client = await connectFor(line);
  try {
    return await work(client, print);
  } finally {
    await client.close();
  }
}

async function runPd(command: PdCommand, line: CommandLine, print: Print): Promise<number> {
  const { apiVersion, keyspace, tls, addressMap, timeoutMs, connectTimeoutMs } = await connectOptionsOf(line);
  const pd = await Pd.connect(pdAddressesOf(line), { tls, addressMap, timeoutMs, connectTimeoutMs });
  try {
    const mode = line.values.txn === true ? "txn" : "raw";
    const isV2 = apiVersion === 2 || keyspace !== undefined;
    const keys = isV2
      ? v2Codec(mode, (await pd.keyspaces.getEnabled(keyspace ?? "DEFAULT")).id)
      : v1Codec(mode);
    await command(pd.with({ keys }), line, print);
    return 0;
  } finally {
    await pd.close();
  }
}

async function run(args: readonly string[], print: Print): Promise<number> {
  // It has options of its own. Task runners pass on a `--` in front of all.
  const [first, ...rest] = args[0] === "--" ? args.slice(1) : args;
  if (first === "playground") return await (await import("./playground.ts")).playground(rest);
  const line = parseCommandLine(args);
  if (line.command === "playground") {
    throw new UsageError("playground comes first, and takes options of its own: tikv playground --stores 3");
  }
  for (const name of line.ignored) console.error(`(${line.command} has no use for --${name})`);
  if (line.command === "doctor") return await doctor(line, print) ? 0 : FAILED;
  if (line.command === "trace") return await trace(line, (tracer) => connectFor(line, tracer), print);
  if (line.command === "load") return await load(line, () => connectFor(line), print);
  const ofData = DATA_COMMANDS[line.command];
  if (ofData !== undefined) return await runWork((client) => ofData(client, line, print), line, print);
  const prepare = PREPARED_COMMANDS[line.command];
  if (prepare !== undefined) return await runWork(await prepare(line), line, print);
  const ofPd = PD_COMMANDS[line.command];
  if (ofPd !== undefined) return await runPd(ofPd, line, print);
  await print(HELP);
  return 0;
}

/**
 * Runs one command line and returns its exit code.
 *
 * @param print where results go; messages go to standard error
 */
export async function main(args: readonly string[], print: Print = printToConsole): Promise<number> {
  try {
    return await run(args, print);
  } catch (error) {
    if (error instanceof OutputClosedError) return OUTPUT_CLOSED;
    // Messages quote file contents, keys and server responses.
    const message = error instanceof Error ? error.message : String(error);
    console.error(`tikv: ${message.split("\n").map(printable).join("\n")}`);
    if (error instanceof InputError) return 2;
    if (error instanceof UsageError || error instanceof TypeError || error instanceof RangeError) {
      console.error(`See ${args.includes("playground") ? "playground " : ""}--help`);
      return 2;
    }
    if (error instanceof InterruptedError) return error.exitCode;
    if (!TikvError.is(error)) return FAILED;
    for (const { reason, count, waitedMs } of error.context.causes ?? []) {
      console.error(`  waited ${count} times for ${reason}, ${Math.round(waitedMs)} ms in all`);
    }
    return error.kind === "undetermined" ? UNDETERMINED : FAILED;
  }
}
