// SPDX-License-Identifier: Apache-2.0
// The compiler checks each options schema against its documented interface.

import assert from "node:assert/strict";
import { test } from "node:test";
import { CLIENT, type CurrentOptions } from "../../src/config/client_options.ts";
import * as schema from "../../src/config/schema.ts";

interface Extended extends CurrentOptions {
  readonly speed?: "slow" | "fast" | undefined;
}

type Converted = typeof CLIENT extends schema.Schema<CurrentOptions, infer S> ? S : never;

test("a new client option compiles only with a matching row", () => {
  const define = schema.object<Extended, Converted>;
  const speed = schema.oneOf("slow", "fast").default("slow");
  // @ts-expect-error the row is missing
  define({ ...CLIENT.fields });
  // @ts-expect-error the row has no option
  define({ ...CLIENT.fields, speed, sped: speed });
  // @ts-expect-error the row checks another type
  define({ ...CLIENT.fields, speed: schema.boolean.default(false) });
  // @ts-expect-error the row rejects a documented value
  define({ ...CLIENT.fields, speed: schema.oneOf("slow").default("slow") });
  // @ts-expect-error the row accepts an undocumented value
  define({ ...CLIENT.fields, speed: schema.oneOf("slow", "fast", "warp").default("slow") });
  // @ts-expect-error the row has no default
  define({ ...CLIENT.fields, speed: schema.oneOf("slow", "fast") });

  const checked = define({ ...CLIENT.fields, speed }).read("the options", { timeoutMs: 5 });
  const typed: ["slow" | "fast", number] = [checked.speed, checked.timeoutMs];
  assert.deepEqual(typed, ["slow", 5]);
});
