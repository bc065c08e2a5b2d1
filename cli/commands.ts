// SPDX-License-Identifier: Apache-2.0
// Declares every command of the CLI; `handlers.ts` has their implementations. After a change,
// `deno task reference` updates the reference page.

import type { CliCommands, GLOBAL_OPTIONS } from "./args/command.ts";

const RANGE_OPTIONS = {
  "prefix KEY": "Keys with this prefix",
  "start KEY": "Start of the range (inclusive)",
  "end KEY": "End of the range (exclusive)",
} as const;
const TXN_OPTION = { "txn": "Use transactional data instead of raw data" } as const;
const CF_OPTION = { "cf NAME": "Column family (raw data, API V1)" } as const;
const READ_OPTIONS = {
  ...TXN_OPTION,
  ...CF_OPTION,
  "ts TIMESTAMP": "Read timestamp (with --txn; default: now)",
} as const;
const TTL_OPTION = { "ttl SECONDS": "TTL (raw data)" } as const;
const SCAN_OPTIONS = {
  ...RANGE_OPTIONS,
  "limit N": "Maximum number of entries (default: 100)",
  "reverse": "Descending key order",
} as const;
const ALLOW_MIXED_OPTION = { "allow-mixed": "Skip the check for data of the other mode (API V1)" } as const;
const HISTORY_OPTION = { "history ID": "Which history to use, if a copy has several" } as const;
const KV_PREFIX_OPTION = { "prefix KEY": "Key prefix of the KV database (default: kv/)" } as const;

const COMMAND_DEFINITIONS = {
  "get": {
    summary: "Print the values of keys",
    details: "Exits with 1 if a key does not exist.",
    operands: "KEY…",
    options: READ_OPTIONS,
    examples: ["get user/1", "get --txn user/1 user/2 --json"],
  },
  "put": {
    summary: "Write a value",
    details: "A VALUE of - is read from standard input. Arguments after -- are never options.",
    operands: "KEY VALUE",
    options: { ...TTL_OPTION, ...TXN_OPTION, ...CF_OPTION, ...ALLOW_MIXED_OPTION },
    examples: ["put user/1 Ada", "put session/1 ada --ttl 600", "put flags -- --verbose"],
    isWrite: true,
  },
  "delete": {
    summary: "Delete keys or a range",
    details: "Deleting a range is not atomic.",
    operands: "[KEY…]",
    options: {
      ...RANGE_OPTIONS,
      "yes": "Confirm that EVERY key in the range is deleted",
      ...TXN_OPTION,
      ...CF_OPTION,
      ...ALLOW_MIXED_OPTION,
    },
    examples: ["delete user/1", "delete --prefix session/ --yes"],
    isWrite: true,
  },
  "scan": {
    summary: "List the entries of a range",
    options: { ...SCAN_OPTIONS, "keys-only": "Omit values", ...READ_OPTIONS },
    examples: ["scan --prefix user/", "scan --txn --start a --end m --limit 10"],
  },
  "count": {
    summary: "Count the keys of a range",
    details: "The stores count without sending the entries. The default timeout is 10 minutes.",
    options: { ...RANGE_OPTIONS, ...READ_OPTIONS },
    examples: ["count --prefix user/", "count --txn --start a --end m"],
  },
  "ttl": {
    summary: "Print the remaining TTL of a raw key",
    operands: "KEY",
    options: CF_OPTION,
    examples: ["ttl session/1 --api-version v2"],
  },
  "cas": {
    summary: "Compare and swap a raw value",
    details: "Exits with 1 if the comparison fails.",
    operands: "KEY VALUE",
    options: {
      "expect VALUE": "Write only if the key has this value",
      "absent": "Write only if the key does not exist",
      ...TTL_OPTION,
      ...CF_OPTION,
      ...ALLOW_MIXED_OPTION,
    },
    examples: ["cas leader node-1 --absent", "cas leader node-2 --expect node-1"],
    isWrite: true,
  },
  "dump": {
    summary: "Print a range as JSON Lines",
    details: "With --txn it reads one snapshot under a GC barrier. A raw dump is not a snapshot.",
    options: {
      ...RANGE_OPTIONS,
      "limit N": "Maximum number of entries",
      "no-ttl": "Omit TTLs, which saves one request per key",
      ...READ_OPTIONS,
    },
    examples: ["dump --prefix user/ > users.jsonl"],
  },
  "load": {
    summary: "Write the rows of a dump, JSON or CSV file",
    details:
      "Overwrites existing keys. A file is validated before the first write and may be gzipped. A FILE of - is standard input.",
    operands: "FILE",
    options: {
      "key-column NAME": "Column with the key (default: key)",
      "key-template TEMPLATE": "Key built from columns, such as user/{id}",
      "value-column NAME": "Column with the value (default: value; with a key option, the row as JSON)",
      "format json|jsonl|csv|tsv|dump|export": "File format (default: by extension or content)",
      "encoding NAME": "Character encoding, such as windows-1252 (default: UTF-8 or UTF-16)",
      "separator CHARACTER": "Cell separator, or tab (default: detected)",
      "no-quotes": "Treat quotes as ordinary characters",
      "no-header": "The first line is data; columns are named 1, 2, 3",
      "all-rows": "Store repeated headers, footers and separator lines of a table as rows",
      "header-line N": "Line of the header; the lines above it are skipped",
      "ttl SECONDS": "TTL for all entries, in place of those in a dump (raw data)",
      "no-ttl": "Discard the TTLs in a dump: even expired entries are stored permanently",
      "skip-rows N": "Resume an interrupted load after N rows",
      "dry-run": "Validate and preview without connecting",
      ...TXN_OPTION,
      ...CF_OPTION,
      ...ALLOW_MIXED_OPTION,
    },
    examples: ["load users.jsonl", "load people.csv --key-template 'person/{id}' --dry-run"],
    isWrite: true,
  },
  "txn export": {
    summary: "Export a snapshot of a range to a file",
    details: "Also writes the manifest FILE.info, which txn import requires.",
    operands: "FILE",
    options: {
      ...RANGE_OPTIONS,
      "ts TIMESTAMP": "Snapshot timestamp (default: now)",
      "format json|csv|binary": "File format (default: by extension .jsonl, .csv or .tikv)",
      "resume": "Resume an interrupted export at its timestamp",
      "replace": "DELETE the contents of FILE and FILE.info, and start over",
    },
    examples: ["txn export orders.tikv --prefix order/", "txn export orders.tikv --resume"],
    isWrite: true,
  },
  "txn import": {
    summary: "Restore an export and verify it",
    operands: "FILE",
    options: {
      "replace": "OVERWRITE existing keys that are in the file; other keys are kept",
      "skip-rows N": "Resume after N entries; the remaining ones overwrite existing keys",
      ...ALLOW_MIXED_OPTION,
    },
    examples: ["txn import orders.tikv"],
    isWrite: true,
  },
  "backup": {
    summary: "Back up a transactional range continuously to a directory",
    details:
      "Writes snapshots and a log of every commit until it is stopped. The same command resumes; the range can then be omitted.",
    operands: "DIR",
    options: {
      ...RANGE_OPTIONS,
      "once": "Exit when the backup has reached the present",
      "deadline DURATION": "With --once: fail after this long (default: after 1h without progress)",
      "retain DURATION": "DELETE files that are not needed to restore this far back (default: keep all)",
      "snapshot-every DURATION": "Interval between snapshots (default: 1d)",
      "snapshot": "Take a snapshot now, also to continue after a gap or a damaged file",
      "hold-gc DURATION": "Hold back GC this long after the last progress (default: 1d; 0s releases it)",
      ...ALLOW_MIXED_OPTION,
    },
    examples: ["backup orders.backup --prefix order/ --retain 7d", "backup orders.backup --once"],
    isWrite: true,
  },
  "backup list": {
    summary: "Show the histories, restorable windows and gaps of a backup",
    operands: "DIR",
    options: { ...HISTORY_OPTION, "json": "Print JSON, with every file" },
    examples: ["backup list orders.backup"],
    isOffline: true,
  },
  "backup status": {
    summary: "Show the lag of a backup in seconds",
    details:
      "Exits with 1 if the backup is empty or not restorable, a file is missing, the lag exceeds --max-lag, the log has a recent gap or could not be confirmed, the checkpoint is in the future, or the directory has several histories.",
    operands: "DIR",
    options: {
      "max-lag DURATION": "The largest acceptable lag (default: any)",
      "gap-alarm DURATION": "Fail this long after a gap (default: 1d; at most 7d after retention)",
      "allow-empty": "Accept a backup of a range that has no data",
      ...HISTORY_OPTION,
      "json": "Print JSON",
    },
    examples: ["backup status orders.backup --max-lag 5m"],
    isOffline: true,
  },
  "backup prune": {
    summary: "Apply retention to a stopped backup offline, also on a full disk",
    operands: "DIR",
    options: {
      "retain DURATION": "DELETE files that are not needed to restore this far back (required)",
      "dry-run": "Show what would be deleted",
      "json": "Print JSON",
    },
    examples: ["backup prune orders.backup --retain 7d"],
    isOffline: true,
    isWrite: true,
  },
  "backup rebuild": {
    summary: "Rewrite the manifest of a stopped backup from its files",
    operands: "DIR",
    options: {
      "history ID": "Keep this history, and move the files of others to DIR/set-aside",
      "json": "Print JSON",
    },
    examples: ["backup rebuild orders.backup"],
    isOffline: true,
    isWrite: true,
  },
  "backup verify": {
    summary: "Check the files of a backup offline",
    details:
      "Exits with 1 on a missing or damaged file, a gap that no snapshot has closed, or several histories.",
    operands: "DIR",
    options: { ...HISTORY_OPTION, "json": "Print JSON" },
    examples: ["backup verify orders.backup"],
    isOffline: true,
  },
  "restore": {
    summary: "Restore a backup to a point in time and verify it",
    details:
      "Restores the whole backup unless a range selects part of it. The target range must be empty. A time can include commits of the next 50 ms, or more under load; a timestamp is exact.",
    operands: "DIR",
    options: {
      "until TIME": "ISO 8601 time with zone, age such as 10m, timestamp, or latest (required)",
      ...RANGE_OPTIONS,
      "to-prefix KEY": "Write under this prefix in place of the restored one",
      "resume": "Continue an interrupted restore",
      "dry-run": "Count what would be added, changed and deleted, without writing",
      "ignore-gaps": "Restore a time in a gap from the incomplete log; the result may be WRONG",
      "skip-damaged": "Start from an older snapshot if the newest is missing or damaged",
      "replace": "OVERWRITE and DELETE keys of the target range until it equals the backup",
      "allow-empty": "Let --replace DELETE the whole target range if there is nothing to restore",
      ...HISTORY_OPTION,
      ...ALLOW_MIXED_OPTION,
    },
    examples: [
      "restore orders.backup --until 2026-01-31T14:05:00Z",
      "restore orders.backup --until 10m --to-prefix drill/",
    ],
    isWrite: true,
  },
  "changes": {
    summary: "Stream committed transactions as JSON Lines",
    options: {
      ...RANGE_OPTIONS,
      "since POSITION": "A cursor, a timestamp or an age such as 30m (default: now)",
      "limit N": "Exit after N transactions",
      ...ALLOW_MIXED_OPTION,
    },
    examples: ["changes --prefix order/ --since 1h"],
  },
  "copy": {
    summary: "Replicate a transactional range to another cluster or keyspace",
    details:
      "Copies a snapshot, catches up, compares every entry, then follows the source. Exits with 1 on a difference.",
    options: {
      "to HOST:PORT": "PD of the target, or tikv://HOST:PORT?keyspaceName=NAME (required)",
      ...RANGE_OPTIONS,
      "state FILE": "Checkpoint file; the same command resumes from it",
      "once": "Exit after the comparison",
      "keep DURATION": "With --state, hold back GC this long after exit (default: 1h; 0s releases it)",
      "replace": "DELETE every key of the range in the target before a new copy",
      ...ALLOW_MIXED_OPTION,
    },
    examples: ["copy --prefix order/ --to 127.0.0.1:2380 --state order.copy"],
    isWrite: true,
  },
  "locks list": {
    summary: "List transaction locks; short form: locks",
    options: { ...RANGE_OPTIONS, "limit N": "Maximum number of locks (default: 100)" },
    examples: ["locks --prefix seat/"],
  },
  "locks explain": {
    summary: "Show which transaction holds a lock, and its status",
    operands: "KEY…",
    options: {},
    examples: ["locks explain seat/12"],
  },
  "locks resolve": {
    summary: "Resolve the locks of finished and expired transactions",
    details: "Live transactions keep their locks; the exit code is then 1.",
    options: RANGE_OPTIONS,
    examples: ["locks resolve --prefix seat/"],
    isWrite: true,
    toleratedOptions: ["limit", "ts"],
  },
  "mvcc": {
    summary: "Show the MVCC versions and the lock of keys",
    operands: "KEY…",
    options: {},
    examples: ["mvcc seat/12"],
  },
  "gc": {
    summary: "Show GC safe points and barriers, or run GC",
    details: "Do not run GC on a cluster that TiDB manages; --every detects TiDB and skips its runs.",
    options: {
      "keep DURATION": "DELETE MVCC history older than this, and abort older transactions",
      "ts TIMESTAMP": "DELETE MVCC history before this timestamp, and abort older transactions",
      "every DURATION": "With --keep, repeat at this interval until stopped",
      "wait-ms MS": "Time for clients to see the new safe point (default: about 100 s)",
    },
    examples: ["gc", "gc --keep 24h", "gc --keep 24h --every 10m"],
    isWrite: true,
  },
  "regions": {
    summary: "List regions",
    options: {
      ...RANGE_OPTIONS,
      "limit N": "Maximum number of regions (default: 100, or 20 with --top)",
      "top": "List the regions with the most traffic",
      ...TXN_OPTION,
    },
    examples: ["regions --txn --prefix order/", "regions --top"],
  },
  "split": {
    summary: "Split regions at keys, or divide a range",
    details:
      "On API V1, pass --txn if the cluster is for transactions: they cannot read a region split at a raw key.",
    operands: "[KEY…]",
    options: {
      ...RANGE_OPTIONS,
      "regions N": "Divide the range into N regions (with --txn)",
      "region-mb N": "Divide the range into regions of about N MB (with --txn)",
      ...TXN_OPTION,
      ...ALLOW_MIXED_OPTION,
    },
    examples: ["split --txn job/3 job/6", "split --txn --prefix job/ --regions 8"],
    isWrite: true,
    toleratedOptions: ["ts"],
  },
  "scatter": {
    summary: "Distribute the regions of a range across stores",
    options: { ...RANGE_OPTIONS, ...TXN_OPTION },
    examples: ["scatter --txn --prefix job/"],
    isWrite: true,
    toleratedOptions: ["ts"],
  },
  "serve-kv": {
    summary: "Serve a KV database to Deno.openKv()",
    details: "Reads the access token from DENO_KV_ACCESS_TOKEN.",
    options: {
      "port PORT": "Port (default: 4512)",
      "host ADDRESS": "Address to bind (default: 127.0.0.1)",
      ...KV_PREFIX_OPTION,
      "gc-keep DURATION": "Run scheduled GC, which DELETES the cluster's MVCC history older than this",
      "gc-every DURATION": "Interval of scheduled GC (default: 10m)",
      ...ALLOW_MIXED_OPTION,
    },
    examples: ["serve-kv --port 4512", "serve-kv --gc-keep 1h"],
    isWrite: true,
  },
  "relay": {
    summary: "Relay WebSocket connections from edge runtimes to the cluster",
    details: "Reads the token from TIKV_RELAY_TOKEN. The token grants full access to the cluster.",
    options: {
      "port PORT": "Port (default: 4513)",
      "host ADDRESS": "Address to bind (default: 127.0.0.1)",
      "max-connections N": "Maximum number of relayed connections (default: 1024)",
      "idle-ms MS": "Close a connection without traffic after this time (default: 300000)",
      "drain-ms MS": "Time for clients to disconnect after SIGTERM (default: 10000)",
    },
    examples: ["relay --port 4513"],
    isWrite: true,
  },
  "import-kv": {
    summary: "Import a Deno KV database from a file or server",
    details: "For a server, reads the access token from DENO_KV_ACCESS_TOKEN.",
    operands: "FILE|URL",
    options: {
      ...KV_PREFIX_OPTION,
      "replace": "OVERWRITE existing keys that are in the source; other keys are kept",
      ...ALLOW_MIXED_OPTION,
    },
    examples: ["import-kv kv.sqlite3"],
    isWrite: true,
  },
  "stores": { summary: "List stores", options: {}, examples: ["stores"] },
  "top": {
    summary: "Show live store activity",
    details: "Prints once with --json or if the output is not a terminal.",
    options: {},
    examples: ["top"],
  },
  "tso": { summary: "Print a timestamp from the TSO", options: {}, examples: ["tso"] },
  "trace get": {
    summary: "Break down the latency of a point read",
    operands: "KEY…",
    options: READ_OPTIONS,
    examples: ["trace get user/1"],
  },
  "trace scan": {
    summary: "Break down the latency of a scan",
    options: { ...SCAN_OPTIONS, ...READ_OPTIONS },
    examples: ["trace scan --txn --prefix user/ --limit 10"],
  },
  "doctor": {
    summary: "Diagnose connectivity and configuration",
    details: "Exits with 3 if a check fails.",
    options: TXN_OPTION,
    examples: ["doctor --pd 127.0.0.1:2379"],
  },
  "playground": {
    summary: "Start a TiKV emulator for development",
    details:
      "Any TiKV client can connect to it. Without --data-dir, all data is lost when the process exits.",
    options: {
      "data-dir DIR": "Keep the cluster in this directory across restarts",
      "stores N": "Number of stores (default: 1)",
      "pd-members 1|3": "Number of PD members (default: 1)",
      "services": "Run PD in microservice mode",
      "pd-port PORT": "Port of the first PD member; 0 picks a free one (default: 2379)",
      "store-port PORT": "Port of the first store (default: free ports)",
      "host ADDRESS": "Address to bind (default: 127.0.0.1)",
      "advertise-host NAME": "Host advertised to clients (default: the bound address)",
      "api-version v1|v1ttl|v2": "API version (default: v1)",
      "server-version 8.5|latest": "Release of TiKV and PD to emulate (default: latest)",
      "mode raw|txn": "Encoding of region boundaries on API V1 (default: by first use)",
      "keyspace NAME…": "Create a keyspace besides DEFAULT (API V2)",
      "split KEY…": "Start a region at this key",
      "cluster-id N": "Cluster ID (default: fixed, or random for a new --data-dir)",
      "seed N": "RNG seed",
      "tls-cert FILE": "Server certificate (PEM)",
      "tls-key FILE": "Server private key (PEM)",
      "tls-ca FILE": "Require client certificates issued by this CA (PEM)",
    },
    examples: [
      "playground --stores 3",
      "playground --data-dir .tikv",
      "playground --api-version v2 --keyspace shop",
    ],
    isOffline: true,
  },
  "completion": {
    summary: "Print a shell completion script",
    details: "Source the script from the startup file of the shell; in zsh, after compinit.",
    operands: "bash|zsh|fish",
    options: {},
    examples: ["completion bash > tikv.bash"],
    isOffline: true,
  },
  "help": {
    summary: "Show help for a command",
    operands: "[COMMAND…]",
    options: {},
    examples: ["help txn export"],
    isOffline: true,
  },
} as const satisfies CliCommands;

/** All commands, in the order that `--help` lists them. */
export const COMMANDS: CliCommands = COMMAND_DEFINITIONS;

export type CommandName = keyof typeof COMMAND_DEFINITIONS;

type OptionNameOf<Syntax> = Syntax extends `${infer Name} ${string}` ? Name : Syntax;
type OptionNamesOf<Options> = Options extends unknown ? OptionNameOf<keyof Options> : never;

export type OptionName = OptionNamesOf<
  typeof GLOBAL_OPTIONS | (typeof COMMAND_DEFINITIONS)[keyof typeof COMMAND_DEFINITIONS]["options"]
>;
