// SPDX-License-Identifier: Apache-2.0
// The site's sidebar. Page titles come from each file's first heading.

/** A sidebar group. */
export interface Chapter {
  readonly title: string;
  /** Paths relative to the repository root. */
  readonly files: readonly string[];
}

function docs(folder: string, names: readonly string[]): string[] {
  return names.map((name) => `docs/${folder}/${name}.md`);
}

export const CONTENTS: readonly Chapter[] = [
  {
    title: "Start",
    files: ["README.md", ...docs("start", ["getting-started", "installation", "connecting", "raw-or-txn"])],
  },
  {
    title: "Guides",
    files: docs("guides", [
      "data",
      "scans",
      "raw",
      "transactions",
      "isolation",
      "timestamps",
      "collections",
      "schemas",
      "expiry",
      "changes",
      "live-queries",
      "log",
      "follower-reads",
      "testing",
      "persistent-playground",
    ]),
  },
  { title: "Integrations", files: docs("integrations", ["deno-kv", "adapters", "edge"]) },
  {
    title: "Recipes",
    files: docs("recipes", [
      "http-service",
      "job-queue",
      "log-consumer",
      "sessions",
      "tenants",
      "large-values",
      "rate-limiter",
      "counter",
      "lease",
      "following-changes",
      "guest-book",
      "serverless-and-threads",
      "bundling",
    ]),
  },
  {
    title: "Production",
    files: docs("production", [
      "laptop-to-production",
      "production",
      "retries-and-timeouts",
      "overload",
      "errors",
      "troubleshooting",
      "upgrading",
      "observability",
      "tracing",
      "backup",
      "backup-format",
    ]),
  },
  {
    title: "Administration",
    files: docs("administration", [
      "command-line",
      "garbage-collection",
      "ranges",
      "flashback",
      "locks",
      "pd",
      "resource-groups",
    ]),
  },
  {
    title: "Reference",
    files: docs("reference", [
      "options",
      "metrics",
      "events",
      "command-reference",
      "transactions-reference",
      "compatibility",
      "known-limitations",
      "server-requirements",
      "stability",
      "structured-values",
      "low-level",
      "migrating-from-client-go",
    ]),
  },
  {
    title: "Project",
    files: [
      "docs/reference/correctness.md",
      "bench/README.md",
      "SECURITY.md",
      "CHANGELOG.md",
      "CONTRIBUTING.md",
    ],
  },
  {
    title: "Internals",
    files: [
      ...docs("contributing", [
        "development",
        "tests",
        "real-tikv",
        "architecture",
        "admission",
        "style",
        "transport",
        "playground-format",
        "site",
        "parity",
      ]),
      "tests/compat/README.md",
      "tests/interop/README.md",
      "proto/README.md",
    ],
  },
];

/** Reports pages that are unlisted, listed twice, or listed but missing. */
export function contentsProblems(contents: readonly Chapter[], files: readonly string[]): string[] {
  const listed = contents.flatMap((chapter) => chapter.files);
  return [
    ...files.filter((file) => !listed.includes(file)).map((file) => `"${file}" is not in the contents`),
    ...listed.filter((file) => !files.includes(file)).map((file) =>
      `the contents name "${file}", which does not exist`
    ),
    ...listed.filter((file, i) => listed.indexOf(file) < i).map((file) =>
      `the contents name "${file}" twice`
    ),
  ];
}
