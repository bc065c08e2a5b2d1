// SPDX-License-Identifier: Apache-2.0

import type { SnapshotSource } from "../transaction/source.ts";
import { Pipeline, type PipelineParts } from "./pipeline.ts";
import { PipelinedSource } from "./source.ts";

/** What a pipelined transaction needs. It is passed in, so that the bundle of a client without it is smaller. */
export interface Pipelining {
  create(parts: PipelineParts): Pipeline;
  sourceOver(pipeline: Pipeline, below: SnapshotSource): SnapshotSource;
}

export const PIPELINING: Pipelining = {
  create: (parts) => new Pipeline(parts),
  sourceOver: (pipeline, below) => new PipelinedSource(pipeline, below),
};
