// SPDX-License-Identifier: Apache-2.0
// The VitePress configuration. VitePress loads this file in Node.

import { anchorOf } from "../docs/links.ts";

/** The settings that the build passes in. */
export interface SiteSettings {
  readonly base: string;
  readonly outDir: string;
  readonly sidebar: readonly object[];
}

/** Returns the configuration of the manual. */
export function vitepressConfig({ base, outDir, sidebar }: SiteSettings): object {
  return {
    title: "@tikv/client",
    description: "The TiKV client for Deno, Bun and Node",
    base,
    outDir,
    head: [["link", { rel: "icon", href: "data:," }]],
    // build.ts checks the links of the manual and the API reference together.
    ignoreDeadLinks: true,
    // Pages are also read on GitHub: use its anchors, and treat braces and angle brackets as text.
    markdown: {
      anchor: { slugify: (heading: string) => anchorOf(heading, new Set()) },
      attrs: { disable: true },
      html: false,
    },
    themeConfig: {
      sidebar,
      nav: [
        { text: "Manual", link: "/docs/start/getting-started" },
        { text: "API reference", link: "/api/index.html", target: "_self" },
      ],
      search: {
        provider: "local",
        options: { miniSearch: { searchOptions: { combineWith: "AND", fuzzy: false, boostDocument } } },
      },
    },
  };
}

/**
 * Ranks a page whose title has the term above pages that mention it, and guides above long listings.
 * VitePress serializes this function for the browser, so it must be self-contained.
 */
function boostDocument(id: string, term: string, section: { title: string; titles: string[] }): number {
  if (/\/(options|metrics|parity|command-reference|CHANGELOG)\.html/.test(id)) return 0.3;
  return (section.titles[0] ?? section.title).toLowerCase().includes(term) ? 3 : 1;
}
