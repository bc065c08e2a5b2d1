// SPDX-License-Identifier: Apache-2.0
// Checks raw operations under faults for linearizability with Porcupine, an independent checker.

import assert from "node:assert/strict";
import { goProgram } from "../../tools/native_programs.ts";
import { forEachSeed } from "../simulation/seeds.ts";
import { testUnless } from "../helpers/skip.ts";
import { Porcupine, type RawOperation } from "./porcupine.ts";
import { rawHistory } from "./raw_workload.ts";

const program = await goProgram("tests/checkers/go");
const skip = program.state === "absent" && program.reason;
const path = program.state === "absent" ? "" : program.path;

testUnless(skip)("raw get, put and compare-and-swap are linearizable under faults (Porcupine)", async () => {
  await using checker = new Porcupine(path);
  let checkedCount = 0;
  let undeterminedCount = 0;
  let undecidedCount = 0;
  const isDefaultSeeds = await forEachSeed(10, async (seed) => {
    const operations = await rawHistory(seed, { steps: 40 });
    const result = await checker.check(`seed ${seed}`, operations);
    checkedCount += result.operations;
    undeterminedCount += operations.filter((operation) => operation.return === undefined).length;
    for (const key of result.illegal) {
      console.error(
        operations.filter((operation) => operation.key === key).map((operation) => JSON.stringify(operation))
          .join("\n"),
      );
    }
    assert.deepEqual(result.illegal, []);
    undecidedCount += result.undecided.length;
  });
  console.log(
    `porcupine: ${checkedCount} operations, ${undeterminedCount} undetermined, ${undecidedCount} keys undecided`,
  );
  if (isDefaultSeeds) assert.ok(checkedCount > 1_500 && undeterminedCount > 0 && undecidedCount === 0);
});

/** Legal and illegal histories, to detect a checker that accepts everything. */
const HISTORIES: Readonly<Record<string, readonly [isLegal: boolean, ...operations: RawOperation[]]>> = {
  "a stale read": [
    false,
    { key: "k", kind: "put", value: "1", call: 1, return: 2 },
    { key: "k", kind: "put", value: "2", call: 3, return: 4 },
    { key: "k", kind: "get", found: "1", call: 5, return: 6 },
  ],
  "a read of the old value that is concurrent with the overwrite": [
    true,
    { key: "k", kind: "put", value: "1", call: 1, return: 2 },
    { key: "k", kind: "put", value: "2", call: 3, return: 6 },
    { key: "k", kind: "get", found: "1", call: 4, return: 5 },
  ],
  "two successful swaps from the same value": [
    false,
    { key: "k", kind: "swap", value: "1", isSwapped: true, call: 1, return: 3 },
    { key: "k", kind: "swap", value: "2", isSwapped: true, call: 2, return: 4 },
  ],
  "a failed swap that found its expected value": [
    false,
    { key: "k", kind: "put", value: "1", call: 1, return: 2 },
    { key: "k", kind: "swap", expect: "1", value: "2", found: "1", isSwapped: false, call: 3, return: 4 },
  ],
  "an undetermined write that takes effect late": [
    true,
    { key: "k", kind: "put", value: "1", call: 1 },
    { key: "k", kind: "get", call: 2, return: 3 },
    { key: "k", kind: "get", found: "1", call: 4, return: 5 },
  ],
  "an undetermined swap that follows a late undetermined write": [
    true,
    { key: "k", kind: "put", value: "1", call: 1 },
    { key: "k", kind: "put", value: "2", call: 2, return: 3 },
    { key: "k", kind: "swap", expect: "1", value: "3", call: 4 },
    { key: "k", kind: "get", found: "2", call: 5, return: 6 },
    { key: "k", kind: "get", found: "3", call: 7, return: 8 },
  ],
  "a read of a value that was never written": [false, {
    key: "k",
    kind: "get",
    found: "1",
    call: 1,
    return: 2,
  }],
};

for (const [name, [isLegal, ...operations]] of Object.entries(HISTORIES)) {
  testUnless(skip)(`Porcupine ${isLegal ? "accepts" : "rejects"} ${name}`, async () => {
    await using checker = new Porcupine(path);
    const { illegal } = await checker.check(name, operations);
    assert.deepEqual(illegal, isLegal ? [] : ["k"]);
  });
}
