// SPDX-License-Identifier: Apache-2.0
// `tikv txn import`: verifies an export against its manifest, writes it, then reads the range back and
// compares it with the file.

import { createHash } from "node:crypto";
import type { Client, RangeInput } from "../../mod.ts";
import { compareBytes } from "../../src/bytes/compare.ts";
import { keyAfter } from "../../src/bytes/key_range.ts";
import { type CommandLine, getNumberOption, getPdAddresses } from "../args/options.ts";
import { warnOfOmissions } from "../backup/omissions.ts";
import type { ClientCommand } from "../client/connect.ts";
import { loadSizeLimits, sizeLimitError } from "../client/limits.ts";
import { formatBytes } from "../formats/encoding.ts";
import { getExportPath, readExportEntries } from "../formats/export_format.ts";
import {
  addToChecksum,
  describeShortfall,
  type ExportManifest,
  manifestPathOf,
  readExportManifest,
} from "../formats/export_manifest.ts";
import { InputError, type InputSource, openSource } from "../formats/input.ts";
import { InterruptedError, withShutdown } from "../terminal/interrupt.ts";
import { formatJson, plural } from "../terminal/output.ts";
import { Progress } from "../terminal/progress.ts";
import { compareEntries, formatDifferences } from "../transfer/compare.ts";
import { scanWithGcBarrier } from "../transfer/held_scan.ts";
import { commitPages } from "../transfer/txn_write.ts";

/** Validates the file, and returns a function that runs the import. */
export async function importCommand(args: CommandLine): Promise<ClientCommand> {
  const path = getExportPath(args);
  // Fail on a missing PD address before reading a large file.
  getPdAddresses(args);
  const source = await openSource(path);
  const manifest = await readExportManifest(path);
  const reject = (reason: string): never => {
    throw new InputError(`Cannot import "${path}": ${reason}; nothing is written`);
  };
  if (manifest === undefined) {
    return reject(
      `there is no "${manifestPathOf(path)}", the manifest that verifies it: copy it as well` +
        (/\.(?:csv|json|jsonl|ndjson)$/.test(path)
          ? `, or load the file unverified with tikv load --txn --format export`
          : ""),
    );
  }
  const shortfall = describeShortfall(manifest, source);
  if (shortfall !== undefined) return reject(shortfall);
  const file: ImportFile = { args, path, source: withSha256Check(source, manifest), manifest };
  let range: RangeInput | undefined;
  try {
    range = await validateFile(file);
  } catch (error) {
    return error instanceof InputError ? reject(error.message) : Promise.reject(error);
  }
  if (manifest.sha256 === undefined) {
    console.error(`(older export without a SHA-256: its checksum does not detect every edit to "${path}")`);
  }
  return async (client, print) => {
    if (range !== undefined) await writeEntries(client, file, range);
    await warnOfOmissions(client, manifest.range, { action: "restored" });
    if (args.isJson) {
      await print(formatJson({ entries: manifest.entries, checksum: manifest.checksum }));
    } else {
      await print(
        `${plural(manifest.entries, "entry")} imported, and compared: checksum ${manifest.checksum}`,
      );
    }
    return 0;
  };
}

interface ImportFile {
  readonly args: CommandLine;
  readonly path: string;
  readonly source: InputSource;
  readonly manifest: ExportManifest;
}

/** Wraps a source so that each full read throws at EOF if the SHA-256 differs from the manifest's. */
function withSha256Check(source: InputSource, { sha256 }: ExportManifest): InputSource {
  if (sha256 === undefined) return source;
  return {
    ...source,
    async *read(): AsyncGenerator<Uint8Array, void, undefined> {
      const hash = createHash("sha256");
      for await (const chunk of source.read()) {
        hash.update(chunk);
        yield chunk;
      }
      if (hash.digest("hex") !== sha256) {
        throw new InputError("SHA-256 mismatch: it was changed since the export");
      }
    },
  };
}

/** Validates the whole file and returns the range of its keys; undefined if it is empty. */
async function validateFile({ args, source, manifest }: ImportFile): Promise<RangeInput | undefined> {
  const limits = await loadSizeLimits(args);
  const progress = new Progress("checked");
  let checksum = 0n;
  let entries = 0;
  let firstKey: Uint8Array | undefined;
  let lastKey: Uint8Array | undefined;
  try {
    for await (const page of readExportEntries(progress.track(source), manifest.format)) {
      for (const { key, value } of page) {
        const validationError = sizeLimitError([key, value], limits);
        if (validationError !== undefined) {
          throw new InputError(`${validationError}: ${formatBytes(key.subarray(0, 60), "typed")}`);
        }
        if (lastKey !== undefined && compareBytes(lastKey, key) >= 0) {
          throw new InputError("its keys are out of order: it was changed since the export");
        }
        firstKey ??= key;
        lastKey = key;
      }
      checksum = addToChecksum(checksum, page);
      entries += page.length;
      progress.add(page.length);
    }
  } finally {
    progress.end();
  }
  if (entries !== manifest.entries || checksum !== manifest.checksum) {
    throw new InputError(
      `it has ${
        plural(entries, "entry")
      } with the checksum ${checksum}, expected ${manifest.entries} with ${manifest.checksum}: ` +
        "it was changed since the export",
    );
  }
  return firstKey === undefined || lastKey === undefined
    ? undefined
    : { start: firstKey, end: keyAfter(lastKey) };
}

async function writeEntries(client: Client, file: ImportFile, range: RangeInput): Promise<void> {
  const { args, path, source, manifest } = file;
  const skippedRows = getNumberOption(args, "skip-rows") ?? 0;
  const isReplace = args.values.replace === true;
  if (!isReplace && skippedRows === 0) await assertEmpty(client, args, range);
  const progress = new Progress("imported");
  let writtenCount = skippedRows;
  try {
    await withShutdown(async (signal) => {
      const pages = readExportEntries(progress.track(source), manifest.format);
      for await (const count of commitPages(client, pages, { skippedRows, signal })) {
        writtenCount += count;
        progress.add(count);
      }
    });
  } catch (error) {
    const progressMessage = `${writtenCount} of ${
      plural(manifest.entries, "entry is", "entries are")
    } written`;
    // `--skip-rows 0` requires an empty range, but this run may have written some entries, so suggest
    // `--replace`.
    const resumeHint = `resume with ${writtenCount === 0 ? "--replace" : `--skip-rows ${writtenCount}`}`;
    if (error instanceof InterruptedError) {
      throw new InterruptedError(`stopped: ${progressMessage}; ${resumeHint}`, error.exitCode);
    }
    console.error(
      `tikv: the import of "${path}" failed: ${progressMessage}, and perhaps some more; ${resumeHint}`,
    );
    throw error;
  } finally {
    progress.end();
  }
  await verifyImport(client, file, range);
}

async function assertEmpty(client: Client, args: CommandLine, range: RangeInput): Promise<void> {
  const snapshot = await client.snapshot();
  for await (const key of snapshot.scanKeys(range, { limit: 1 })) {
    throw new InputError(
      `Nothing is written: there is data in the target range, such as ${
        formatBytes(key, args.keyEncoding)
      }; pass ` +
        "--replace to overwrite matching keys, or --skip-rows after an import " +
        "that has stopped",
    );
  }
}

/** Reads the range back and compares it with the file. */
async function verifyImport(
  client: Client,
  { args, source, manifest }: ImportFile,
  range: RangeInput,
): Promise<void> {
  const differences = await compareEntries(
    readExportEntries(source, manifest.format),
    scanWithGcBarrier(client, range),
  )
    .catch(
      (error) => {
        console.error(
          `tikv: ${
            plural(manifest.entries, "entry is", "entries are")
          } written, but could not be compared with the file`,
        );
        throw error;
      },
    );
  const extraEntries = differences.get("extra");
  if (extraEntries !== undefined && args.values.replace === true) {
    console.error(
      `(${
        plural(
          extraEntries.count,
          "entry in the range is not in the file and was",
          "entries in the range are not in the file and were",
        )
      } kept)`,
    );
    differences.delete("extra");
  }
  if (differences.size === 0) return;
  throw new Error(
    `All entries are written, but the cluster differs from the file: ${formatDifferences(differences)}; ` +
      "another client wrote to the range, or --skip-rows was too high",
  );
}
