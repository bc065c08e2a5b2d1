// SPDX-License-Identifier: Apache-2.0
// Helpers that send requests to the region of "k" on scripted stores.

import assert from "node:assert/strict";
import type { Operation } from "../../../src/async/operation/operation.ts";
import { type ErrorKind, TikvError } from "../../../src/errors.ts";
import type { Region } from "../../../src/region/cache/region.ts";
import type { ReadRoute } from "../../../src/region/replica/selector.ts";
import { type RegionRequest, type RequestOptions, STALE } from "../../../src/region/send.ts";
import type { Descriptor } from "../../../src/rpc/commands/descriptor.ts";
import { COMMANDS } from "../../../src/rpc/commands/table.ts";
import { bytes, regionError, type RegionFixture, type StoreStep } from "../../helpers/region_fixture.ts";

export type AnyCommand = Descriptor<unknown, unknown>;

export const GET = COMMANDS.RawGet as unknown as AnyCommand;
export const PUT = COMMANDS.RawPut as unknown as AnyCommand;
export const CAS = COMMANDS.RawCompareAndSwap as unknown as AnyCommand;
export const TXN_GET = COMMANDS.KvGet as unknown as AnyCommand;

/** Builds a read route; by default all replicas are equally eligible. */
export function routeOf(route: Partial<ReadRoute> = {}): ReadRoute {
  return {
    mode: "mixed",
    isStale: false,
    labels: new Map(),
    storeIds: new Set(),
    busyThresholdMs: 0,
    ...route,
  };
}

export function request(
  fixture: RegionFixture,
  command: AnyCommand = GET,
  options?: RequestOptions,
): RegionRequest<unknown, unknown> {
  return fixture.sender.request(command, { key: bytes("k"), value: bytes("v"), version: 1n }, options);
}

export interface SendResult {
  readonly region: Region;
  readonly result: unknown;
}

/** Sends one request to the region of "k"; `script` supplies the stores' responses. */
export async function send(
  fixture: RegionFixture,
  script: StoreStep[],
  command?: AnyCommand,
  timeoutMs?: number,
  options?: RequestOptions,
): Promise<SendResult> {
  const region = await fixture.locate("k");
  fixture.net.script.push(...script);
  const operation = fixture.operation(timeoutMs);
  const result = await fixture.clock.run(
    fixture.sender.send(region, request(fixture, command, options), operation).catch((error: unknown) =>
      operation.fail(error)
    ),
  );
  return { region, result };
}

/** Sends a request, and locates the region again after each stale result. */
export async function sendWithRetry(
  fixture: RegionFixture,
  regionRequest: RegionRequest<unknown, unknown>,
  operation: Operation,
): Promise<unknown> {
  for (;;) {
    const region = await fixture.regions.locate(bytes("k"), operation);
    const response = await fixture.sender.send(region, regionRequest, operation);
    if (response !== STALE) return response;
  }
}

export function assertKind(result: unknown, kind: ErrorKind): void {
  assert.ok(TikvError.is(result), `expected an error, got ${String(result)}`);
  assert.equal(result.kind, kind, String(result));
}

export const OK = { ok: true };
export const notLeader = (storeId: bigint): StoreStep =>
  regionError({ notLeader: { regionId: 1n, leader: { id: 10n + storeId, storeId } } });
