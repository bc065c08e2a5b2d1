// SPDX-License-Identifier: Apache-2.0
// Fuzzes every parser of external input with mutated valid samples. A parser must succeed or throw a
// validation error, without hanging or allocating for a bogus length.

import assert from "node:assert/strict";
import { memoryUsage } from "node:process";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import * as kvrpc from "../../../gen/kvrpcpb_pb.ts";
import * as pdpb from "../../../gen/pdpb_pb.ts";
import * as tikv from "../../../gen/tikvpb_pb.ts";
import { createCsvParser } from "../../../cli/formats/csv.ts";
import { InputError } from "../../../cli/formats/input.ts";
import { createJsonParser } from "../../../cli/formats/json.ts";
import { parseRecords, type RecordParser } from "../../../cli/formats/records.ts";
import { parseHex } from "../../../src/bytes/hex.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { decodeBytes, encodeBytes } from "../../../src/bytes/memcomparable.ts";
import { ProtoReader } from "../../../src/bytes/reader.ts";
import { splitTikvUrl } from "../../../src/client/url.ts";
import { v2Codec } from "../../../src/codec/keyspace.ts";
import * as codec from "../../../src/codec/mod.ts";
import { TikvError } from "../../../src/errors.ts";
import { readAtomicWrite, readSnapshotRead } from "../../../src/kv_connect/messages.ts";
import { parsePdAddresses } from "../../../src/pd/connection/address.ts";
import { decodeTsoResponse } from "../../../src/pd/tso/stream.ts";
import { BatchResponses } from "../../../src/rpc/batch/wire.ts";
import { COMMANDS } from "../../../src/rpc/commands/table.ts";
import { encodeFrame, FrameDecoder } from "../../../src/rpc/grpc_frame.ts";
import { readPem } from "../../../src/rpc/http2/pem.ts";
import { SeededRandom } from "../../../src/testing/mod.ts";
import { arbitraryMessage } from "../../helpers/arbitraries.ts";
import { createAuthority } from "../../helpers/certificates.ts";
import { randomMutation } from "../../helpers/mutations.ts";
import { forEachSeed } from "../../simulation/seeds.ts";

interface Target {
  readonly samples: readonly (Uint8Array | string)[];
  readonly read: (bytes: Uint8Array) => unknown;
  /** Any error is acceptable, because the caller wraps it in a TikvError; see `rpc/store/channel.ts`. */
  readonly mayFail?: boolean | undefined;
}

async function responses(
  schema: Parameters<typeof arbitraryMessage>[0],
  read: Target["read"],
): Promise<Target> {
  return { samples: await messages(schema), read, mayFail: true };
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Deterministic samples, encoded by the generated code. */
async function messages(schema: Parameters<typeof arbitraryMessage>[0]): Promise<Uint8Array[]> {
  const samples = await fc.sample(arbitraryMessage(schema), { seed: 1, numRuns: 20 });
  return samples.map((sample) => toBinary(schema, sample));
}

function textTarget(samples: readonly string[], read: (text: string) => unknown): Target {
  return { samples, read: (bytes) => read(decoder.decode(bytes)) };
}

async function parseInHalves<T>(text: string, parser: RecordParser<T>): Promise<void> {
  const half = text.length >> 1;
  const chunks = async function* (): AsyncGenerator<string, void, undefined> {
    yield text.slice(0, half);
    yield text.slice(half);
  };
  for await (const _ of parseRecords(chunks(), parser));
}

const { cert, key } = createAuthority().issue();
const ROWS = ['key,value\r\na,1\r\n"b ""x""","2\n3"\r\n', "a,b\n,,\n\n1,2\n"];
const JSON_ROWS = [
  '{"key":"a","value":"1"}\n{"key":"b","value":null}\n',
  '[{"a":[1,2.5e3,{}]},\n{"b":"\\u00e9"}]',
];
const tuples = codec.tuple<codec.TupleItem[]>();
const TUPLES = [["a", 1, 2n ** 70n, null], [true, 1.5, new Uint8Array([0, 255]), ["x", [0]]], [
  -1,
  -300n,
  "",
]];
const structured = codec.structured<unknown>();

/** `SnapshotRead` and `AtomicWrite` of KV Connect: a range; a check and a mutation. */
const KV_READ = Uint8Array.of(10, 10, 10, 1, 97, 18, 1, 98, 24, 5, 32, 1);
const KV_WRITE = concatBytes(
  Uint8Array.of(10, 15, 10, 1, 97, 18, 10, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0),
  Uint8Array.of(18, 13, 10, 1, 97, 18, 6, 10, 2, 49, 50, 16, 3, 24, 1),
);

const TARGETS: Readonly<Record<string, Target>> = {
  "gRPC frames": {
    samples: [
      encodeFrame(new Uint8Array(20)),
      encodeFrame(encoder.encode("hello")),
      encodeFrame(new Uint8Array()),
    ],
    read: (bytes) => {
      const frames = new FrameDecoder(1_000, (message) => assert.ok(message.length <= 1_000));
      frames.push(bytes.subarray(0, bytes.length >> 1));
      frames.push(bytes.subarray(bytes.length >> 1));
      assert.ok(frames.pendingBytes <= 1_005);
      frames.finish();
    },
  },
  "batched responses": {
    samples: (await messages(kvrpc.GetResponseSchema)).map((sample) =>
      toBinary(
        tikv.BatchCommandsResponseSchema,
        create(tikv.BatchCommandsResponseSchema, {
          responses: [{ cmd: { case: "Get", value: fromBinary(kvrpc.GetResponseSchema, sample) } }, {}],
          requestIds: [1n, 300n],
        }),
      )
    ),
    read: (bytes) => new BatchResponses().read(new ProtoReader(bytes)),
  },
  "KvGet responses": await responses(kvrpc.GetResponseSchema, COMMANDS.KvGet.decode),
  "KvScan responses": await responses(kvrpc.ScanResponseSchema, COMMANDS.KvScan.decode),
  "KvBatchGet responses": await responses(kvrpc.BatchGetResponseSchema, COMMANDS.KvBatchGet.decode),
  "KvPrewrite responses": await responses(kvrpc.PrewriteResponseSchema, COMMANDS.KvPrewrite.decode),
  "RawScan responses": await responses(kvrpc.RawScanResponseSchema, COMMANDS.RawScan.decode),
  "TSO responses": { samples: await messages(pdpb.TsoResponseSchema), read: decodeTsoResponse },
  "KV Connect reads": { samples: [KV_READ], read: readSnapshotRead },
  "KV Connect writes": { samples: [KV_WRITE], read: readAtomicWrite },
  "certificates": { samples: [cert], read: (bytes) => readPem("cert", bytes, "certificates") },
  "private keys": { samples: [key], read: (bytes) => readPem("key", bytes, "private key") },
  "PD addresses": textTarget(
    ["tikv://pd1:2379,[::1]:2379?keyspaceName=orders&disableGC=true", "http://a.b:1,c", "127.0.0.1:2379"],
    (text) => parsePdAddresses(splitTikvUrl(text).endpoints),
  ),
  "CSV rows": textTarget(ROWS, (text) => parseInHalves(text, createCsvParser({ separator: "," }))),
  "JSON rows": textTarget(JSON_ROWS, (text) => parseInHalves(text, createJsonParser())),
  "hexadecimal bytes": textTarget(["00ff10", "ABCDEF"], parseHex),
  "region keys": {
    samples: [
      encodeBytes(encoder.encode("12345678")),
      encodeBytes(encoder.encode("a")),
      encodeBytes(new Uint8Array()),
    ],
    read: decodeBytes,
  },
  "keyspace keys": {
    samples: [
      v2Codec("txn", 7).encodeKey(encoder.encode("key")),
    ],
    read: (bytes) => v2Codec("txn", 7).decodeKey(bytes),
  },
  "tuples": {
    samples: TUPLES.map((items) => tuples.encode(items)),
    read: (bytes) => {
      const items = tuples.decode(bytes);
      assert.deepEqual(tuples.decode(tuples.encode(items)), items);
    },
  },
  "structured values": {
    samples: [new Map([["a", { b: [1n, new Date(0), /x/g] }]]), new Set([1, "é"]), [
      new Uint16Array(3),
      undefined,
    ]]
      .map((value) => structured.encode(value)),
    read: (bytes) => structured.encode(structured.decode(bytes)),
  },
};

const INPUTS = 1_500;
/** The heap growth limit, far more than any valid sample needs. */
const MAX_GROWTH_BYTES = 256 * 1024 * 1024;

for (const [name, { samples, read, mayFail = false }] of Object.entries(TARGETS)) {
  test(`fuzz: ${name} are parsed or rejected with a validation error`, { timeout: 60_000 }, async () => {
    const validInputs = samples.map((sample) => typeof sample === "string" ? encoder.encode(sample) : sample);
    let rejected = 0;
    for (const sample of validInputs) await read(sample);
    await forEachSeed(1, async (seed) => {
      const random = new SeededRandom(seed);
      const before = usedBytes();
      for (let i = 0; i < INPUTS; i++) {
        const bytes = randomMutation(random, validInputs);
        try {
          await read(bytes);
        } catch (error) {
          if (!mayFail && !isValidationError(error)) {
            throw new Error(`Cannot read ${JSON.stringify([...bytes])}`, { cause: error });
          }
          rejected++;
        }
        if (i % 50 === 0) {
          assert.ok(usedBytes() - before < MAX_GROWTH_BYTES, `input ${i} takes too much memory`);
        }
      }
    });
    assert.ok(rejected > 0, "nothing was rejected");
  });
}

function usedBytes(): number {
  const { heapUsed, external } = memoryUsage();
  return heapUsed + external;
}

const KV_VALIDATION_ERRORS =
  /^(Invalid (versionstamp|mutation|expiry time|KvU64)|Unknown value encoding|Key cannot be empty)/;

/** Distinguishes deliberate validation errors from runtime errors caused by a missing check. */
function isValidationError(error: unknown): boolean {
  if (TikvError.is(error) || error instanceof InputError) return true;
  if (!(error instanceof TypeError || error instanceof RangeError || error instanceof SyntaxError)) {
    return false;
  }
  if (KV_VALIDATION_ERRORS.test(error.message)) return true;
  return /^Cannot (?!read propert|destructure|convert|access|set propert|mix)/.test(error.message);
}
