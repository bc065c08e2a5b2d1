// SPDX-License-Identifier: Apache-2.0
// A fixture for hand-built requests: the test's keys, split into two dedicated regions.

import assert from "node:assert/strict";
import type { Error as RegionError } from "../../gen/errorpb_pb.ts";
import type { Context } from "../../gen/kvrpcpb_pb.ts";
import { PD } from "../../gen/pdpb_pb.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { encodeBytes } from "../../src/bytes/memcomparable.ts";
import { utf8Encode } from "../../src/bytes/utf8.ts";
import { until } from "../helpers/until.ts";
import { type Fixture, keyspaceOf } from "./backend.ts";
import { contextOf, type DirectCalls, directCalls, methodOf, type RegionLocation } from "./direct_calls.ts";
import type { KeyRequest, RequestMode } from "./strictness_requests.ts";

export interface DirectFixture extends AsyncDisposable {
  readonly calls: DirectCalls;
  readonly mode: RequestMode;
  /** The left region. `right` is its neighbor. */
  readonly left: RegionLocation;
  readonly right: RegionLocation;
  /** Encodes a test key as sent on the wire. */
  readonly key: (text: string) => Uint8Array;
  /** Encodes a test key as stored, which is the form that errors report. */
  readonly stored: (text: string) => Uint8Array;
  /** Builds a valid context for a region's leader. */
  readonly contextAt: (location: RegionLocation) => Context;
  /** A valid context for the left region's leader. */
  readonly context: Context;
  /** A follower of the left region. */
  readonly follower: { readonly id: bigint; readonly storeId: bigint } | undefined;
  /** Sends a unary request to the left region's leader. */
  unary(request: KeyRequest, body: object): Promise<unknown>;
  /** Sends a request as a unary call and, if possible, in a batch, and checks each response. */
  send(
    request: KeyRequest,
    body: object,
    options: { readonly address?: string; readonly check: (response: unknown, label: string) => void },
  ): Promise<void>;
}

/** A key in the left region, and one in the right. */
export const LEFT_KEY = "a";
export const RIGHT_KEY = "p";
const SPLIT_KEY = "m";

const PREFIXES = { raw: 0x72, txn: 0x78 } as const;

/** Splits the test's key range into two regions. */
export async function directFixture(
  { client, cluster, prefix }: Fixture,
  mode: RequestMode,
): Promise<DirectFixture> {
  const calls = await directCalls(cluster);
  const isV2 = cluster.options.apiVersion === 2;
  const keyspaceId = isV2 ? (await client.pd.keyspaces.getEnabled(keyspaceOf(cluster))).id : 0;
  const keyspace = [keyspaceId >> 16, keyspaceId >> 8, keyspaceId].map((byte) => byte & 0xff);
  const start = isV2 ? new Uint8Array([PREFIXES[mode], ...keyspace]) : new Uint8Array();
  const key = (text: string): Uint8Array => concatBytes(start, utf8Encode(`${prefix}${text}`));
  const isEncoded = isV2 || mode === "txn";
  const stored = (text: string): Uint8Array => isEncoded ? encodeBytes(key(text)) : key(text);

  const header = { clusterId: calls.clusterId };
  await calls.unary(calls.pdAddress, PD.method.splitRegions, {
    header,
    splitKeys: [stored(""), stored(SPLIT_KEY)],
    retryLimit: 10n,
  });
  // After a split, PD may still return a stale leader or epoch, so poll until both regions serve reads.
  const contextAt = (location: RegionLocation): Context => {
    const context = contextOf(location);
    if (isV2) Object.assign(context, { apiVersion: 2, keyspace: { case: "keyspaceId", value: keyspaceId } });
    return context;
  };
  let left = await calls.locate(stored(LEFT_KEY));
  let right = await calls.locate(stored(RIGHT_KEY));
  await until(async () => {
    left = await calls.locate(stored(LEFT_KEY));
    right = await calls.locate(stored(RIGHT_KEY));
    const ready = await Promise.all([[left, LEFT_KEY] as const, [right, RIGHT_KEY] as const].map(
      async ([{ leader, addressOf }, text], index) => {
        const name = mode === "raw" ? "RawGet" : "KvGet";
        const context = contextAt(index === 0 ? left : right);
        const request = { context, key: key(text), version: 1n };
        const response = await calls.unary(addressOf(leader.storeId), methodOf(name), request as never);
        return (response as { regionError?: unknown }).regionError === undefined;
      },
    ));
    return left.region.id !== right.region.id && ready.every(Boolean);
  }, "both regions serve");

  return {
    calls,
    mode,
    left,
    right,
    key,
    stored,
    contextAt,
    context: contextAt(left),
    follower: left.region.peers.find((peer) => peer.id !== left.leader.id),
    unary: ({ name }, body) =>
      calls.unary(left.addressOf(left.leader.storeId), methodOf(name), body as never),
    send: async ({ name, batchCase }, body, { address = left.addressOf(left.leader.storeId), check }) => {
      await checkResponse(
        () => calls.unary(address, methodOf(name), body as never),
        (response) => check(response, `${name} as a unary call`),
      );
      if (batchCase === undefined) return;
      await checkResponse(
        () => calls.batched(address, batchCase, body),
        (response) => check(response, `${name} in a batch`),
      );
    },
    [Symbol.asyncDispose]: () => calls.close(),
  };
}

/**
 * Sends a request and checks the response. Retries if the check fails because of NotLeader during an
 * election.
 */
async function checkResponse(
  send: () => Promise<unknown>,
  check: (response: unknown) => void,
): Promise<void> {
  await until(async () => {
    const response = await send();
    const { notLeader } = (response as ErrorFields).regionError ?? {};
    const isElecting = notLeader !== undefined && notLeader.leader === undefined;
    try {
      check(response);
    } catch (error) {
      if (!isElecting) throw error;
      return false;
    }
    return true;
  }, "the region has a leader");
}

export function peerOf(context: Context): NonNullable<Context["peer"]> {
  return context.peer ?? assert.fail("the context has no peer");
}

/** Extracts the error message from whichever response field carries it. */
export function errorMessageOf(response: unknown): string {
  const { regionError, error, errors, pairs, kvs } = response as ErrorFields;
  if (regionError !== undefined) return `a region error: ${regionError.message}`;
  if (typeof error === "string") return error;
  return error?.abort ?? errors?.[0]?.abort ?? [...pairs ?? [], ...kvs ?? []][0]?.error?.abort ?? "";
}

interface ErrorFields {
  readonly regionError?: RegionError;
  readonly error?: string | { readonly abort: string };
  readonly errors?: readonly { readonly abort: string }[];
  readonly pairs?: readonly { readonly error?: { readonly abort: string } }[];
  readonly kvs?: readonly { readonly error?: { readonly abort: string } }[];
}
