// SPDX-License-Identifier: Apache-2.0

import { checkNames, optionNames } from "../config/checks.ts";
import type { FaultEffect, FaultTarget, RegionErrorInit } from "./faults.ts";

const GRPC_NOT_FOUND = 5;
const GRPC_UNAVAILABLE = 14;

/** Whether the command takes effect despite returning an error. */
export interface FaultExecution {
  /**
   * Executes the command anyway. TiKV can return `stale_command`, `region_not_found` or an internal error for
   * a Raft proposal that still commits.
   *
   * @default {false}
   */
  readonly isExecuted?: boolean | undefined;
}

/** Injectable faults. Each function returns an effect for `cluster.faults.add()`. */
export const fault = {
  /** Delays the request. */
  delay: (ms: number): FaultEffect => ({ type: "delay", ms }),

  /** Drops the request before it is executed. */
  dropRequest: (): FaultEffect => ({ type: "drop-request" }),

  /** Executes the request but drops the response. */
  dropResponse: (): FaultEffect => ({ type: "drop-reply" }),

  /** An internal store error: a batched command gets no response, and a unary call is cancelled. */
  internalError: (options: FaultExecution = {}): FaultEffect => ({
    type: "fail-inside",
    isExecuted: isExecuted(options) ?? false,
  }),

  /** Resets the connection. The request is executed first only if `isExecuted` is set. */
  resetConnection: (options: { readonly isExecuted?: boolean } = {}): FaultEffect => ({
    type: "cut",
    isExecuted: isExecuted(options) ?? false,
  }),

  /** @deprecated Use `dropResponse()`. */
  dropReply: (): FaultEffect => fault.dropResponse(),

  /** @deprecated Use `internalError()`. */
  failInside: (options?: FaultExecution): FaultEffect => fault.internalError(options),

  /** @deprecated Use `resetConnection()`. */
  cutStream: (options?: { readonly isExecuted?: boolean }): FaultEffect => fault.resetConnection(options),

  /** Executes the request twice. On a batch stream, both responses are sent. */
  duplicate: (): FaultEffect => ({ type: "duplicate" }),

  /** Ends the call with a gRPC status. For a batched command, ends the whole stream. */
  grpcStatus: (
    code: number = GRPC_UNAVAILABLE,
    message: string = "injected fault",
    options: { readonly isExecuted?: boolean } = {},
  ): FaultEffect => ({ type: "status", code, message, isExecuted: isExecuted(options) ?? false }),

  /** Sends a response that cannot be decoded. */
  corrupt: (): FaultEffect => ({ type: "corrupt" }),

  /** Pads the response with an unknown field to at least `bytes` bytes. */
  pad: (bytes: number): FaultEffect => ({ type: "pad", bytes }),

  /** The response to a batched command carries an unknown request ID. */
  unknownId: (): FaultEffect => ({ type: "unknown-id" }),

  /** Fails the command with this message in its `error` field, as TiKV does for errors without a code. */
  requestError: (message: string, options: FaultExecution = {}): FaultEffect => ({
    type: "request-error",
    message,
    isExecuted: isExecuted(options),
  }),

  /** Fails a `Tso` call with the error that PD returns if the TSO microservice has no primary. */
  noTsoPrimary: (): FaultEffect => ({
    type: "status",
    code: GRPC_NOT_FOUND,
    message: "not found tso address",
    isExecuted: false,
  }),

  /** PD returns an error in the header; `code` is a `pdpb.ErrorType`. */
  pdError: (code: number, message: string = "injected fault"): FaultEffect => ({
    type: "pd-error",
    code,
    message,
  }),

  /** The store returns the given region error. */
  regionError: (error: RegionErrorInit, options: FaultExecution = {}): FaultEffect => ({
    type: "region-error",
    error,
    isExecuted: isExecuted(options),
  }),

  /** `epoch_not_match`, with the current regions if given. */
  epochNotMatch: (
    currentRegions: NonNullable<NonNullable<RegionErrorInit["epochNotMatch"]>["currentRegions"]> = [],
  ): FaultEffect => regionError("epoch not match", () => ({ epochNotMatch: { currentRegions } })),

  /** `not_leader`, with the new leader if given. */
  notLeader: (leader?: { readonly id: bigint; readonly storeId: bigint }): FaultEffect =>
    regionError("peer is not leader", ({ regionId }) => ({
      notLeader: leader === undefined ? { regionId: regionId ?? 0n } : { regionId: regionId ?? 0n, leader },
    })),

  regionNotFound: (options: FaultExecution = {}): FaultEffect =>
    regionError(
      "region not found",
      ({ regionId }) => ({ regionNotFound: { regionId: regionId ?? 0n } }),
      options,
    ),

  keyNotInRegion: (): FaultEffect =>
    regionError("key is not in region", ({ regionId, keys }) => ({
      keyNotInRegion: { regionId: regionId ?? 0n, key: keys[0] ?? new Uint8Array(0) },
    })),

  serverIsBusy: (
    options: { readonly reason?: string; readonly estimatedWaitMs?: number; readonly backoffMs?: bigint } =
      {},
  ): FaultEffect => {
    checkNames("the options of the fault", options, BUSY_OPTION_NAMES);
    return regionError("server is busy", () => ({
      serverIsBusy: {
        reason: options.reason ?? "injected fault",
        estimatedWaitMs: options.estimatedWaitMs ?? 0,
        backoffMs: options.backoffMs ?? 0n,
      },
    }));
  },

  staleCommand: (options: FaultExecution = {}): FaultEffect =>
    regionError("stale command", () => ({ staleCommand: {} }), options),

  storeNotMatch: (actualStoreId: bigint = 0n): FaultEffect =>
    regionError("store not match", ({ storeId }) => ({
      storeNotMatch: { requestStoreId: storeId ?? 0n, actualStoreId },
    })),

  raftEntryTooLarge: (entrySize: bigint = 9_000_000n): FaultEffect =>
    regionError("raft entry is too large", ({ regionId }) => ({
      raftEntryTooLarge: { regionId: regionId ?? 0n, entrySize },
    })),

  maxTimestampNotSynced: (): FaultEffect =>
    regionError("max timestamp is not synced", () => ({ maxTimestampNotSynced: {} })),

  readIndexNotReady: (): FaultEffect =>
    regionError("read index not ready", ({ regionId }) => ({
      readIndexNotReady: { regionId: regionId ?? 0n, reason: "injected fault" },
    })),

  proposalInMergingMode: (): FaultEffect =>
    regionError(
      "peer in merging mode",
      ({ regionId }) => ({ proposalInMergingMode: { regionId: regionId ?? 0n } }),
    ),

  dataIsNotReady: (): FaultEffect =>
    regionError("data is not ready", ({ regionId }) => ({ dataIsNotReady: { regionId: regionId ?? 0n } })),

  regionNotInitialized: (): FaultEffect =>
    regionError(
      "region not initialized",
      ({ regionId }) => ({ regionNotInitialized: { regionId: regionId ?? 0n } }),
    ),

  diskFull: (): FaultEffect =>
    regionError("disk full", ({ storeId }) => ({
      diskFull: { storeId: storeId === undefined ? [] : [storeId], reason: "injected fault" },
    })),

  recoveryInProgress: (): FaultEffect =>
    regionError("region is in the recovery progress", ({ regionId }) => ({
      RecoveryInProgress: { regionId: regionId ?? 0n },
    })),

  flashbackInProgress: (flashbackStartTs: bigint = 1n): FaultEffect =>
    regionError("region is in the flashback progress", ({ regionId }) => ({
      FlashbackInProgress: { regionId: regionId ?? 0n, flashbackStartTs },
    })),

  flashbackNotPrepared: (): FaultEffect =>
    regionError("region not prepared the flashback", ({ regionId }) => ({
      FlashbackNotPrepared: { regionId: regionId ?? 0n },
    })),

  isWitness: (): FaultEffect =>
    regionError("peer is a witness", ({ regionId }) => ({ isWitness: { regionId: regionId ?? 0n } })),

  mismatchPeerId: (storePeerId: bigint = 0n): FaultEffect =>
    regionError("mismatch peer id", () => ({ mismatchPeerId: { requestPeerId: 0n, storePeerId } })),

  bucketVersionNotMatch: (version: bigint = 1n, keys: Uint8Array[] = []): FaultEffect =>
    regionError("bucket version not match", () => ({ bucketVersionNotMatch: { version, keys } })),

  undeterminedResult: (): FaultEffect =>
    regionError("undetermined result", () => ({ undeterminedResult: { message: "injected fault" } })),
} as const;

function regionError(
  message: string,
  fields: (target: FaultTarget) => RegionErrorInit,
  options: FaultExecution = {},
): FaultEffect {
  return {
    type: "region-error",
    error: (target) => ({ ...fields(target), message }),
    isExecuted: isExecuted(options),
  };
}

function isExecuted(options: FaultExecution): boolean | undefined {
  checkNames("the options of the fault", options, EXECUTION_OPTION_NAMES);
  return options.isExecuted;
}

const EXECUTION_OPTION_NAMES = optionNames<FaultExecution>({ isExecuted: true });
const BUSY_OPTION_NAMES = optionNames<NonNullable<Parameters<typeof fault.serverIsBusy>[0]>>({
  reason: true,
  estimatedWaitMs: true,
  backoffMs: true,
});
