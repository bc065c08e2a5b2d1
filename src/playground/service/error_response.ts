// SPDX-License-Identifier: Apache-2.0
// Converts errors to store responses, which carry them in `region_error`, in `error` or in a pair.

import { create, type DescMessage, type Message, type MessageInitShape } from "@bufbuild/protobuf";
import { GRPC } from "../../rpc/grpc_status.ts";
import { RaftStoreError } from "../errors.ts";
import { StorageError } from "../state/api_version.ts";
import { GrpcStatusError } from "./table.ts";

/** Converts a region or storage error to a response, and rethrows any other error. */
export function errorResponse(output: DescMessage, error: unknown): Message {
  if (error instanceof RaftStoreError && hasField(output, "region_error")) {
    return buildResponse(output, { regionError: error.error });
  }
  if (error instanceof StorageError) return stringErrorResponse(output, error.message, error.debug);
  throw error;
}

/** Builds a response with the message in `error` or, if there is no such field, in a single pair. */
export function stringErrorResponse(output: DescMessage, message: string, debug: string = message): Message {
  const field = output.fields.find(({ name }) => name === "error");
  if (field?.fieldKind === "scalar") return buildResponse(output, { error: message });
  for (const name of ["kvs", "pairs"]) {
    if (hasField(output, name)) return buildResponse(output, { [name]: [{ error: { abort: debug } }] });
  }
  throw new GrpcStatusError(GRPC.UNKNOWN, message);
}

/** Formats an error for the `abort` field of a pair, as TiKV does. */
export function formatAbort(error: unknown): string {
  if (error instanceof StorageError) return error.debug;
  if (error instanceof RaftStoreError) return `Error(Kv(Error(Request(message: "${error.message}"))))`;
  throw error;
}

function hasField(output: DescMessage, name: string): boolean {
  return output.fields.some((field) => field.name === name);
}

export function buildResponse(output: DescMessage, fields: Readonly<Record<string, unknown>>): Message {
  return create(output, fields as MessageInitShape<DescMessage>);
}
