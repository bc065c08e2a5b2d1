// SPDX-License-Identifier: Apache-2.0
// Stores reject requests with a bad size, API version, key prefix or cluster ID. Most of these errors have no
// code, only a message in one of three response fields.

import assert from "node:assert/strict";
import type { Error as RegionError } from "../../gen/errorpb_pb.ts";
import { encodeBytes } from "../../src/bytes/memcomparable.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { GRPC, RpcError } from "../../src/rpc/grpc_status.ts";
import { type Backend, type Capability, contract } from "./backend.ts";
import { KEY_NOT_IN_REGION, type KeyRequest, REQUESTS } from "./strictness_requests.ts";
import { type DirectFixture, directFixture, errorMessageOf, LEFT_KEY, RIGHT_KEY } from "./direct_fixture.ts";

/** TiKV's defaults for `raft-entry-max-size` and `storage.max-key-size`. */
const MAX_ENTRY_BYTES = 8 * 1024 * 1024;
const MAX_KEY_BYTES = 8 * 1024;

/** An invalid request that fails with an error message instead of a region error. */
interface InvalidRequest {
  readonly description: string;
  readonly needs?: readonly Capability[];
  readonly appliesTo: (request: KeyRequest) => boolean;
  /** Context overrides. */
  readonly context?: (direct: DirectFixture) => object;
  readonly key: (direct: DirectFixture) => Uint8Array;
  /** Matches the short and the long form of TiKV's message. */
  readonly text: RegExp;
}

const KEY_MODE = /Key mode mismatched|InvalidKeyMode|InvalidKeyRangeMode/;

const V1 = 0;
const V1TTL = 1;
const V2 = 2;
const V3 = 3;

const RAW_PREFIX = 0x72;
const TXN_PREFIX = 0x78;

const ROWS: readonly InvalidRequest[] = [
  {
    description: "with an oversized key",
    appliesTo: ({ limitsKeys }) => limitsKeys === true,
    key: ({ key }) => key(`${LEFT_KEY}${"k".repeat(MAX_KEY_BYTES)}`),
    text: /max key size exceeded|KeyTooLarge/,
  },
  {
    description: "with a newer API version",
    needs: ["no-prefixes"],
    appliesTo: ({ checksApiVersion }) => checksApiVersion === true,
    context: () => ({ apiVersion: V2 }),
    key: ({ key }) => key(LEFT_KEY),
    text: /Api version in request does not match|ApiVersionNotMatched/,
  },
  {
    description: "with an older API version",
    needs: ["prefixes"],
    appliesTo: ({ checksApiVersion }) => checksApiVersion === true,
    context: () => ({ apiVersion: V1TTL }),
    key: ({ key }) => key(LEFT_KEY),
    text: /Api version in request does not match|ApiVersionNotMatched/,
  },
  {
    description: "with an unsupported API version",
    needs: ["api-v3"],
    appliesTo: ({ checksApiVersion }) => checksApiVersion === true,
    context: () => ({ apiVersion: V3 }),
    key: ({ key }) => key(LEFT_KEY),
    text: /Api version in request does not match|ApiVersionNotMatched/,
  },
  {
    // V2 stores accept V1 requests for TiDB's key prefixes, so the error reports the key mode, not the API
    // version.
    description: "with API V1 to a V2 store",
    needs: ["prefixes"],
    appliesTo: ({ checksApiVersion, mode }) => checksApiVersion === true && mode === "txn",
    context: () => ({ apiVersion: V1 }),
    key: ({ key }) => key(LEFT_KEY),
    text: KEY_MODE,
  },
  {
    description: "with a key that has no mode prefix",
    needs: ["prefixes"],
    appliesTo: ({ checksApiVersion }) => checksApiVersion === true,
    key: () => utf8Encode("no prefix"),
    text: KEY_MODE,
  },
  {
    description: "with a key of the other mode",
    needs: ["prefixes"],
    appliesTo: ({ checksApiVersion }) => checksApiVersion === true,
    key: ({ key }) => {
      const validKey = key(LEFT_KEY);
      const wrongModeKey = validKey.slice();
      wrongModeKey[0] = validKey[0] === RAW_PREFIX ? TXN_PREFIX : RAW_PREFIX;
      return wrongModeKey;
    },
    text: KEY_MODE,
  },
  {
    description: "with the empty key",
    needs: ["prefixes"],
    appliesTo: ({ checksApiVersion }) => checksApiVersion === true,
    key: () => new Uint8Array(),
    text: KEY_MODE,
  },
];

export function strictnessLimitsSuite(backend: Backend): void {
  for (const mode of ["raw", "txn"] as const) {
    const requests = REQUESTS.filter((request) => request.mode === mode);
    const modeNeeds: Capability[] = mode === "raw" ? ["split"] : ["split", "transactions"];
    const kind = mode === "raw" ? "a raw request" : "a transactional request";

    for (const { description, needs = [], appliesTo, context, key, text } of ROWS) {
      const applicable = requests.filter(appliesTo);
      if (applicable.length === 0) continue;
      contract(
        backend,
        `${kind} ${description} is rejected`,
        { needs: [...modeNeeds, ...needs] },
        async (fixture) => {
          await using direct = await directFixture(fixture, mode);
          for (const request of applicable) {
            const body = request.body(key(direct), utf8Encode("v"));
            await direct.send(request, { ...body, context: { ...direct.context, ...context?.(direct) } }, {
              check: (response, label) => assert.match(errorMessageOf(response), text, label),
            });
          }
        },
      );
    }

    contract(
      backend,
      `${kind} above the entry size limit fails with RaftEntryTooLarge`,
      { needs: modeNeeds },
      async (fixture) => {
        await using direct = await directFixture(fixture, mode);
        for (const request of requests.filter(({ hasValue }) => hasValue === true)) {
          const body = request.body(direct.key(LEFT_KEY), new Uint8Array(MAX_ENTRY_BYTES));
          await direct.send(request, { ...body, context: direct.context }, {
            check: (response, label) => {
              const { regionError } = response as { regionError?: RegionError };
              const { regionId, entrySize } = regionError?.raftEntryTooLarge ?? assert.fail(label);
              assert.equal(regionId, direct.left.region.id, label);
              assert.ok(entrySize > BigInt(MAX_ENTRY_BYTES), label);
            },
          });
        }
      },
    );

    contract(
      backend,
      `${kind} with another cluster ID fails the call or the batch stream`,
      { needs: modeNeeds },
      async (fixture) => {
        await using direct = await directFixture(fixture, mode);
        const { calls, left, context, key } = direct;
        const address = left.addressOf(left.leader.storeId);
        for (const request of requests.filter(({ ignoresClusterId }) => ignoresClusterId !== true)) {
          const body = { ...request.body(key(LEFT_KEY), utf8Encode("v")) };
          const sent = { ...body, context: { ...context, clusterId: calls.clusterId + 1n } };
          const hasCode = (...codes: number[]) => (error: unknown): boolean => {
            assert.ok(error instanceof RpcError, `${request.name}: ${error}`);
            assert.ok(codes.includes(error.code), `${request.name}: ${error}`);
            return true;
          };
          await assert.rejects(
            direct.unary(request, sent),
            hasCode(GRPC.INVALID_ARGUMENT),
            request.name,
          );
          const { batchCase } = request;
          if (batchCase === undefined) continue;
          // On BatchCommands, TiKV's INVALID_ARGUMENT status can be lost, and the client then receives
          // CANCELLED.
          const isExpectedStatus = hasCode(GRPC.INVALID_ARGUMENT, GRPC.CANCELLED);
          await assert.rejects(calls.batched(address, batchCase, sent), isExpectedStatus, batchCase);
        }
      },
    );
  }

  for (const mode of ["raw", "txn"] as const) {
    contract(
      backend,
      `a store accepts a ${mode} request for a nonexistent keyspace`,
      { needs: ["prefixes", "split", "transactions"] },
      async (fixture) => {
        await using direct = await directFixture(fixture, mode);
        const { calls, contextAt, key } = direct;
        const foreignKey = key(LEFT_KEY).slice();
        foreignKey.set([0xab, 0xcd, 0xef], 1);
        const location = await calls.locate(encodeBytes(foreignKey));
        const context = { ...contextAt(location), keyspace: { case: "keyspaceId", value: 0xabcdef } };
        for (const request of REQUESTS.filter(({ name }) => name === "RawGet" || name === "KvGet")) {
          if (request.mode !== mode) continue;
          const body = { ...request.body(foreignKey, utf8Encode("")), context };
          await direct.send(request, body, {
            address: location.addressOf(location.leader.storeId),
            check: (response, label) => {
              const { regionError, value } = response as { regionError?: unknown; value: Uint8Array };
              assert.deepEqual(
                [regionError, errorMessageOf(response), value.length],
                [undefined, "", 0],
                label,
              );
            },
          });
        }
      },
    );
  }

  contract(
    backend,
    "BatchGet reports a key outside the region as a per-key error",
    { needs: ["split", "transactions"] },
    async (fixture) => {
      await using direct = await directFixture(fixture, "txn");
      const { context, key } = direct;
      for (const request of REQUESTS) {
        if (request.name !== "KvBatchGet" && request.name !== "KvBufferBatchGet") continue;
        const body = request.body(key(RIGHT_KEY), utf8Encode(""));
        await direct.send(request, { ...body, context }, {
          check: (response, label) => {
            const { regionError, error } = response as { regionError?: unknown; error?: unknown };
            assert.deepEqual([regionError, error], [undefined, undefined], label);
            assert.match(errorMessageOf(response), KEY_NOT_IN_REGION, label);
          },
        });
      }
    },
  );

  contract(
    backend,
    "SplitRegion rejects an empty key list and the region's start key",
    { needs: ["split"] },
    async (fixture) => {
      await using direct = await directFixture(fixture, "raw");
      const { context, key } = direct;
      const split = REQUESTS.find(({ name }) => name === "SplitRegion") ?? assert.fail("no such request");
      // Two cases: no split key, and the region's start key.
      for (const splitKeys of [[], [key("")]]) {
        const { regionError } = await direct.unary(split, { context, splitKeys, isRawKv: true }) as {
          regionError?: RegionError;
        };
        const { message, $typeName: _, ...kinds } = regionError ?? assert.fail("no region error");
        assert.notEqual(message, "");
        assert.deepEqual(kinds, {});
      }
    },
  );
}
