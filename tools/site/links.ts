// SPDX-License-Identifier: Apache-2.0
// Checks the built site's links, including the anchors that VitePress does not check.

/** Lists dead links. `files` maps the URL path of every file of the site to its HTML, if it is a page. */
export function deadLinks(files: ReadonlyMap<string, string>): string[] {
  const ids = new Map(Array.from(files, ([path, html]) => [path, new Set(valuesOf(html, "id"))]));
  return [...files].flatMap(([path, html]) =>
    [...new Set(valuesOf(html, "href"))].filter((href) => !/^[a-z]+:/.test(href)).flatMap((href) => {
      const { pathname, hash } = new URL(href, `file://${path}`);
      const anchors = ids.get(decodeURIComponent(pathname).replace(/\/$/, "/index.html"));
      if (anchors === undefined) return [`Missing page "${href}" linked from ${path}`];
      const isFound = hash === "" || anchors.has(decodeURIComponent(hash.slice(1)));
      return isFound ? [] : [`Missing anchor "${href}" linked from ${path}`];
    })
  );
}

function valuesOf(html: string, attribute: string): string[] {
  return Array.from(html.matchAll(new RegExp(` ${attribute}="([^"]*)"`, "g")), ([, value = ""]) => value);
}
