// SPDX-License-Identifier: Apache-2.0
// The request unit (RU) cost model (`client/resource_group/controller/model.go` of PD at a186e0cc). Part of
// the cost is charged before a request is sent, and the rest from its response.

import type { MessageInitShape } from "@bufbuild/protobuf";
import type { ConsumptionSchema } from "../../../gen/resource_manager_pb.ts";
import type { ExecDetailsV2 } from "../../../gen/kvrpcpb_pb.ts";
import type { Version2Weights } from "../../config/client_options.ts";

export interface RequestUnits {
  /** Read RUs, including those of reads that a write performs. */
  readonly read: number;
  readonly write: number;
}

/** The RU cost coefficients, which PD configures for all clients. */
export interface RuWeights {
  readonly read: number;
  readonly readBatch: number;
  readonly readByte: number;
  readonly write: number;
  readonly writeBatch: number;
  readonly writeByte: number;
  readonly cpuMs: number;
}

/** The cost inputs that are known before a request is sent. */
export interface RequestCostInput {
  readonly isWrite: boolean;
  readonly writtenBytes: number;
  /** Number of replicas; the write is charged once for each. */
  readonly replicas: number;
  /** Whether both client and store have a zone, so that cross-zone traffic can be counted. */
  readonly hasZone: boolean;
}

export interface ResponseCostInput {
  readonly readBytes: number;
  /** The store's processing time. */
  readonly processMs: number;
  /** Request plus response size, if the store is in another zone. */
  readonly otherZoneBytes: number;
  readonly ruV2: number;
}

/** Cumulative consumption as reported to PD, with the field names of `resource_manager.Consumption`. */
export interface Consumption {
  rRU: number;
  wRU: number;
  readBytes: number;
  writeBytes: number;
  totalCpuTimeMs: number;
  kvReadRpcCount: number;
  kvWriteRpcCount: number;
  readCrossAzTrafficBytes: number;
  writeCrossAzTrafficBytes: number;
  /** Informational; not used for throttling. */
  tikvRUV2: number;
}

export function consumptionToProto(consumption: Consumption): MessageInitShape<typeof ConsumptionSchema> {
  return {
    ...consumption,
    readCrossAzTrafficBytes: BigInt(Math.round(consumption.readCrossAzTrafficBytes)),
    writeCrossAzTrafficBytes: BigInt(Math.round(consumption.writeCrossAzTrafficBytes)),
  };
}

export function zeroConsumption(): Consumption {
  return {
    rRU: 0,
    wRU: 0,
    readBytes: 0,
    writeBytes: 0,
    totalCpuTimeMs: 0,
    kvReadRpcCount: 0,
    kvWriteRpcCount: 0,
    readCrossAzTrafficBytes: 0,
    writeCrossAzTrafficBytes: 0,
    tikvRUV2: 0,
  };
}

export function computeRequestCost(
  weights: RuWeights,
  { isWrite, writtenBytes, replicas, hasZone }: RequestCostInput,
): Consumption {
  const cost = zeroConsumption();
  if (!isWrite) {
    cost.kvReadRpcCount = 1;
    cost.rRU = weights.read + weights.readBatch * AVG_BATCH_PROPORTION;
    return cost;
  }
  cost.kvWriteRpcCount = 1;
  cost.writeBytes = writtenBytes;
  const costPerReplica = weights.write + weights.writeBatch * AVG_BATCH_PROPORTION +
    weights.writeByte * writtenBytes;
  cost.wRU = costPerReplica * Math.max(1, replicas);
  // PD's model counts each follower's copy as cross-zone traffic.
  if (hasZone) cost.writeCrossAzTrafficBytes = writtenBytes * Math.max(0, replicas - 1);
  return cost;
}

/** Returns the additional cost charged from the response. */
export function computeResponseCost(
  weights: RuWeights,
  { isWrite }: Pick<RequestCostInput, "isWrite">,
  { readBytes, processMs, otherZoneBytes, ruV2 }: ResponseCostInput,
): Consumption {
  const cost = zeroConsumption();
  cost.readBytes = readBytes;
  cost.rRU = weights.readByte * readBytes;
  cost.tikvRUV2 = ruV2;
  cost[isWrite ? "writeCrossAzTrafficBytes" : "readCrossAzTrafficBytes"] = otherZoneBytes;
  // Writes are not charged for CPU time, since most of their time is spent waiting for the Raft log.
  if (isWrite) return cost;
  cost.totalCpuTimeMs = processMs;
  cost.rRU += weights.cpuMs * processMs;
  return cost;
}

export function sumCosts(a: Consumption, b: Consumption): Consumption {
  const sum = { ...a };
  for (const name of Object.keys(sum) as (keyof Consumption)[]) sum[name] += b[name];
  return sum;
}

/** The MetaStorage key of the resource controller's configuration. */
export const CONTROLLER_KEY = "resource_group/controller";

/**
 * Returns the RU version that PD uses to account for a keyspace's consumption (`ru-version-policy` in its
 * configuration).
 */
export function parseRuVersion(config: unknown, keyspaceId: number): number {
  const policy = fieldOf(config, "ru-version-policy");
  const version = fieldOf(fieldOf(policy, "overrides"), `${keyspaceId}`) ?? fieldOf(policy, "default");
  return typeof version === "number" && version > 0 ? version : 1;
}

/** Reads the coefficients from PD's configuration, with defaults for missing ones. */
export function parseWeights(config: unknown): RuWeights {
  const units = fieldOf(config, "request-unit");
  const weights: Record<string, number> = { ...DEFAULT_WEIGHTS };
  for (const [name, field] of Object.entries(WEIGHT_FIELDS)) {
    const value = fieldOf(units, field);
    if (typeof value === "number" && value >= 0) weights[name] = value;
  }
  return weights as unknown as RuWeights;
}

function fieldOf(value: unknown, name: string): unknown {
  return typeof value === "object" && value !== null ? (value as Record<string, unknown>)[name] : undefined;
}

const WEIGHT_FIELDS = {
  read: "read-base-cost",
  readBatch: "read-per-batch-base-cost",
  readByte: "read-cost-per-byte",
  write: "write-base-cost",
  writeBatch: "write-per-batch-base-cost",
  writeByte: "write-cost-per-byte",
  cpuMs: "read-cpu-ms-cost",
} satisfies Record<keyof RuWeights, string>;

export const DEFAULT_WEIGHTS: RuWeights = {
  read: 1 / 8,
  readBatch: 1 / 2,
  readByte: 1 / (64 * 1024),
  write: 1,
  writeBatch: 1,
  writeByte: 1 / 1024,
  cpuMs: 1 / 3,
};

/**
 * Returns a request's cost in RU v2, weighted from the store's counters (`config/ruv2.go` of client-go); 0
 * without counters. PD records this cost, but throttling uses RU v1.
 */
export function ruV2Of(
  { ruV2: counters }: Pick<ExecDetailsV2, "ruV2">,
  weights: Version2Weights,
  { isWrite }: { readonly isWrite: boolean },
): number {
  if (counters === undefined) return 0;
  let rows = 0;
  for (const [name, count] of Object.entries(counters.executorInputs ?? {})) {
    if (name.startsWith("tikvCoprocessorExecutorWorkTotal")) rows += Number(count);
  }
  const units = Number(counters.kvEngineCacheMiss) * weights.cacheMiss +
    rows * weights.row +
    Number(counters.coprocessorExecutorIterations) * weights.round +
    Number(counters.coprocessorResponseBytes) * weights.responseByte +
    Number(counters.raftstoreStoreWriteTriggerWbBytes) * weights.writeByte +
    Number(counters.storageProcessedKeysBatchGet) * weights.batchKey +
    Number(counters.storageProcessedKeysGet) * weights.key +
    (Number(counters.writeRpcCount) + (isWrite ? 1 : 0)) * weights.write;
  return units * weights.scale;
}

/** The average proportion of the per-batch cost that is charged to one request. */
const AVG_BATCH_PROPORTION = 0.7;
