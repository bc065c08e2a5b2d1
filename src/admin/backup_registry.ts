// SPDX-License-Identifier: Apache-2.0
// The records that `tikv backup` and range deletions share in PD's meta storage; see
// docs/production/backup-format.md. The field names are part of the stored format.

import { hex, parseHex } from "../bytes/hex.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { utf8Decode } from "../bytes/utf8.ts";
import { TikvError } from "../errors.ts";
import type { PdCore } from "../pd/service.ts";
import { createPdRunner } from "../pd/runner.ts";
import { PdStorage } from "../pd/api/storage.ts";
import type { CallOptions, Timestamp } from "../types.ts";

/** The progress of a backup. Only that backup writes this record. */
export interface BackupRegistration {
  /** The name of the backup's GC barrier. */
  readonly name: string;
  /** Undefined on API V1. */
  readonly keyspace: string | undefined;
  readonly range: KeyRange;
  /** The log is durable up to this timestamp. */
  readonly checkpointTs: Timestamp;
  /**
   * The backup's high-water mark, written to PD before each checkpoint. A value below the log's checkpoint
   * means that PD has lost writes.
   */
  readonly seenTs: Timestamp;
  /** The lease expiry. After it, the backup counts as abandoned and no longer delays a deletion. */
  readonly heldUntilTs: Timestamp;
  /** The latest gap in the log, kept here for a backup that resumes from an older copy of its directory. */
  readonly gap: { readonly fromTs: Timestamp; readonly toTs: Timestamp } | undefined;
}

/** A range deletion, recorded for one backup. The backup removes the record after logging it. */
export interface DeletionRecord {
  readonly id: string;
  readonly range: KeyRange;
  /** The backup has logged every commit in the range up to this timestamp. */
  readonly fromTs: Timestamp;
  /** The end timestamp of the deletion, or its lease expiry while it is running. */
  readonly untilTs: Timestamp;
}

/**
 * Creates a registry for internal calls. It emits no call events, and remains usable while the client is
 * closing.
 */
export function createInternalRegistry(core: PdCore): BackupRegistry {
  const run = createPdRunner({ ...core, running: undefined }, { isInternal: true });
  return new BackupRegistry(
    new PdStorage(core.storage, run, () => {
      throw new TypeError("Cannot watch the backup registry");
    }),
  );
}

export class BackupRegistry {
  readonly #storage: PdStorage;

  constructor(storage: PdStorage) {
    this.#storage = storage;
  }

  /**
   * Lists the backups, reporting unparsable records to `onCorruptRecord`. Empty records are tombstones on PD
   * 7.5 and are skipped.
   */
  async list(
    callOptions: CallOptions,
    onCorruptRecord: (key: string, cause: unknown) => void,
  ): Promise<BackupRegistration[]> {
    const { entries } = await this.#storage.list({ prefix: BACKUPS_PREFIX }, callOptions);
    return entries.flatMap(({ key, value }) => {
      try {
        return value.length === 0 ? [] : [parse<BackupRegistration>(value)];
      } catch (cause) {
        onCorruptRecord(utf8Decode(key), cause);
        return [];
      }
    });
  }

  async get(name: string, callOptions: CallOptions): Promise<BackupRegistration | undefined> {
    const value = await this.#storage.get(BACKUPS_PREFIX + name, callOptions);
    return value?.length ? parse<BackupRegistration>(value) : undefined;
  }

  /** Writes a registration and returns the previous one. */
  async put(
    { range, ...fields }: BackupRegistration,
    callOptions: CallOptions,
  ): Promise<BackupRegistration | undefined> {
    const options = { ...callOptions, withPrevious: true };
    const { previous } = await this.#storage.put(
      BACKUPS_PREFIX + fields.name,
      serialize(range, fields),
      options,
    );
    return previous?.length ? parse<BackupRegistration>(previous) : undefined;
  }

  async listDeletions(name: string, callOptions: CallOptions): Promise<DeletionRecord[]> {
    const { entries } = await this.#storage.list({ prefix: `${DELETIONS_PREFIX}${name}/` }, callOptions);
    return entries.filter(({ value }) => value.length > 0).map(({ value }) => parse<DeletionRecord>(value));
  }

  async putDeletion(
    name: string,
    { range, ...fields }: DeletionRecord,
    callOptions: CallOptions,
  ): Promise<void> {
    await this.#storage.put(`${DELETIONS_PREFIX}${name}/${fields.id}`, serialize(range, fields), callOptions);
  }

  async removeDeletion(name: string, { id }: DeletionRecord, callOptions: CallOptions): Promise<void> {
    const key = `${DELETIONS_PREFIX}${name}/${id}`;
    await this.#storage.delete(key, callOptions).catch((error) => {
      // PD 7.5 has no Delete RPC, so overwrite the record with an empty value.
      if (!TikvError.is(error) || error.kind !== "unsupported") throw error;
      return this.#storage.put(key, "", callOptions);
    });
  }
}

function serialize({ start, end }: KeyRange, fields: object): string {
  const record = { ...fields, startHex: hex(start), endHex: hex(end) };
  return JSON.stringify(record, (_, value: unknown) => typeof value === "bigint" ? String(value) : value);
}

function parse<T>(bytes: Uint8Array): T {
  const revive = (name: string, value: string): unknown => name.endsWith("Ts") ? BigInt(value) : value;
  const { startHex, endHex, ...fields } = JSON.parse(utf8Decode(bytes), revive);
  return { ...fields, range: { start: parseHex(startHex), end: parseHex(endHex) } };
}

const BACKUPS_PREFIX = "/tikv-client/backups/";
const DELETIONS_PREFIX = "/tikv-client/range-deletions/";
