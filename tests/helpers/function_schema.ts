// SPDX-License-Identifier: Apache-2.0

import type { StandardSchema } from "../../src/codec/mod.ts";

/**
 * Wraps a function as a Standard Schema; a thrown error becomes the issue. tests/integrations/ covers real
 * libraries.
 */
export function schemaOf<I, O>(parse: (value: I) => O): StandardSchema<I, O> {
  return {
    "~standard": {
      validate: (value) => {
        try {
          return { value: parse(value as I) };
        } catch (error) {
          return { issues: [{ message: (error as Error).message }] };
        }
      },
    },
  };
}
