// SPDX-License-Identifier: Apache-2.0
// The compiler checks each options schema against its documented interface.

import assert from "node:assert/strict";
import { test } from "node:test";
import { CLIENT_SCHEMA, type CurrentOptions } from "../../src/config/client_options.ts";
import * as schema from "../../src/config/schema.ts";

interface Extended extends CurrentOptions {
  readonly speed?: "slow" | "fast" | undefined;
}

type Converted = typeof CLIENT_SCHEMA extends schema.Schema<CurrentOptions, infer S> ? S : never;

test("a new client option compiles only with a matching schema field", () => {
  const define = schema.object<Extended, Converted>;
  const speed = schema.oneOf("slow", "fast").default("slow");
  // @ts-expect-error the schema field is missing
  define({ ...CLIENT_SCHEMA.fields });
  // @ts-expect-error the schema field has no matching option
  define({ ...CLIENT_SCHEMA.fields, speed, sped: speed });
  // @ts-expect-error the schema field checks another type
  define({ ...CLIENT_SCHEMA.fields, speed: schema.boolean.default(false) });
  // @ts-expect-error the schema field rejects a documented value
  define({ ...CLIENT_SCHEMA.fields, speed: schema.oneOf("slow").default("slow") });
  // @ts-expect-error the schema field accepts an undocumented value
  define({ ...CLIENT_SCHEMA.fields, speed: schema.oneOf("slow", "fast", "warp").default("slow") });
  // @ts-expect-error the schema field has no default
  define({ ...CLIENT_SCHEMA.fields, speed: schema.oneOf("slow", "fast") });

  const checked = define({ ...CLIENT_SCHEMA.fields, speed }).read("the options", { timeoutMs: 5 });
  const typed: ["slow" | "fast", number] = [checked.speed, checked.timeoutMs];
  assert.deepEqual(typed, ["slow", 5]);
});
