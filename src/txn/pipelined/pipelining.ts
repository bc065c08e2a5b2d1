// SPDX-License-Identifier: Apache-2.0

import type { SnapshotSource } from "../transaction/source.ts";
import { Pipeline, type PipelineParts } from "./pipeline.ts";
import { PipelinedSource } from "./source.ts";

/** The implementation of pipelined transactions. It is injected, to keep it out of the core bundle. */
export interface Pipelining {
  create(parts: PipelineParts): Pipeline;
  sourceOver(pipeline: Pipeline, below: SnapshotSource): SnapshotSource;
}

export const PIPELINING: Pipelining = {
  create: (parts) => new Pipeline(parts),
  sourceOver: (pipeline, below) => new PipelinedSource(pipeline, below),
};
