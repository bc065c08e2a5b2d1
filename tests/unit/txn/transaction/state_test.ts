// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { TikvError } from "../../../../src/errors.ts";
import {
  active,
  committed,
  committing,
  rolledBack,
  rollingBack,
  TRANSACTION_TRANSITIONS,
  type TransactionState,
  type TransactionStateName,
  transition,
  undetermined,
} from "../../../../src/txn/transaction/state.ts";
import { timestampOf } from "../../../../src/types.ts";

const CAUSE = new Error("the reason");

const STATES: Readonly<Record<TransactionStateName, TransactionState>> = {
  "active": active(),
  "committing": committing(),
  "committed": committed(timestampOf(1n, 2n)),
  "undetermined": undetermined(CAUSE),
  "rolling-back": rollingBack(CAUSE),
  "rolled-back": rolledBack(CAUSE),
};

// Duplicated on purpose, so that a change to the transition table fails here.
const ALLOWED: ReadonlySet<string> = new Set([
  "active > committing",
  "active > rolling-back",
  "committing > committed",
  "committing > undetermined",
  "committing > rolling-back",
  "rolling-back > rolled-back",
]);

test("each constructor creates its state with the given data", () => {
  for (const [name, state] of Object.entries(STATES)) assert.equal(state.name, name);
  assert.deepEqual(committed(undefined), { name: "committed", commitTs: undefined });
  assert.deepEqual(committed(timestampOf(1n, 2n)), { name: "committed", commitTs: timestampOf(1n, 2n) });
  assert.deepEqual(undetermined(CAUSE), { name: "undetermined", cause: CAUSE });
  assert.deepEqual(rollingBack(), { name: "rolling-back", cause: undefined });
  assert.deepEqual(rolledBack(CAUSE), { name: "rolled-back", cause: CAUSE });
});

test("the transition table lists exactly the allowed transitions", () => {
  const listed = Object.entries(TRANSACTION_TRANSITIONS).flatMap(([from, targets]) =>
    targets.map((to) => `${from} > ${to}`)
  );
  assert.deepEqual(new Set(listed), ALLOWED);
  assert.equal(listed.length, ALLOWED.size);
});

for (const from of Object.values(STATES)) {
  for (const to of Object.values(STATES)) {
    const transitionName = `${from.name} > ${to.name}`;
    if (ALLOWED.has(transitionName)) {
      test(`transition() allows ${transitionName}`, () => {
        assert.equal(transition(from, to), to);
      });
    } else {
      test(`transition() rejects ${transitionName} with a misuse error that includes both states`, () => {
        assert.throws(() => transition(from, to), (error: unknown) => {
          assert.ok(TikvError.is(error));
          assert.equal(error.kind, "misuse");
          assert.ok(error.message.includes(`"${from.name}"`) && error.message.includes(`"${to.name}"`));
          assert.equal(error.cause, "cause" in from ? CAUSE : undefined);
          return true;
        });
      });
    }
  }
}

test("committed, undetermined and rolled-back are terminal states", () => {
  for (const name of ["committed", "undetermined", "rolled-back"] as const) {
    assert.deepEqual(TRANSACTION_TRANSITIONS[name], []);
  }
});

test("undetermined is reachable only from committing and cannot be rolled back", () => {
  const sources = Object.entries(TRANSACTION_TRANSITIONS).filter(([, targets]) =>
    (targets as readonly string[]).includes("undetermined")
  );
  assert.deepEqual(sources.map(([from]) => from), ["committing"]);
  assert.throws(() => transition(STATES.undetermined, rollingBack()), { kind: "misuse" });
});
