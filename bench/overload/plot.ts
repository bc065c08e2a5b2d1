// SPDX-License-Identifier: Apache-2.0
// Plots goodput against offered load as an SVG image, with one panel for each cluster.

export interface Point {
  /** The panel. */
  readonly cluster: string;
  /** The line. */
  readonly client: string;
  /** Both are multiples of the client's capacity. */
  readonly offered: number;
  readonly goodput: number;
}

const PANEL = { width: 290, height: 210, top: 36, left: 58, pitch: 350 };
// The Okabe-Ito palette, which color-blind readers can tell apart.
const COLORS = ["#0072b2", "#009e73", "#56b4e9", "#d55e00", "#cc79a7", "#e69f00", "#000"];

export function plot(points: readonly Point[]): string {
  const clusters = [...new Set(points.map(({ cluster }) => cluster))];
  const clients = [...new Set(points.map(({ client }) => client))];
  const loads = [...new Set(points.map(({ offered }) => offered))].sort((a, b) => a - b);
  const [minLog, maxLog] = [Math.log(loads[0] ?? 1), Math.log(loads.at(-1) ?? 1)];
  const maxGoodput = Math.max(1.1, ...points.map(({ goodput }) => goodput));
  const ticks = Array.from({ length: Math.floor(maxGoodput * 5) + 1 }, (_, index) => index / 5);
  const x = (load: number): number =>
    Math.round(PANEL.width * (Math.log(load) - minLog) / (maxLog - minLog || 1));
  const y = (goodput: number): number => Math.round(PANEL.height * (1 - goodput / maxGoodput));
  const stroke = (client: string): string =>
    `stroke="${COLORS[clients.indexOf(client) % COLORS.length]}" stroke-width="2"` +
    (client === "client-go" ? ` stroke-dasharray="6 4"` : "");
  const panels = clusters.flatMap((cluster, index) => [
    `<g transform="translate(${PANEL.left + index * PANEL.pitch} ${PANEL.top})">`,
    ...[
      `<text x="${PANEL.width / 2}" y="-14" font-weight="bold">${cluster}</text>`,
      ...ticks.flatMap((tick) => [
        `<path d="M0 ${y(tick)}h${PANEL.width}" stroke="#e5e7eb" />`,
        `<text x="-8" y="${y(tick) + 4}" text-anchor="end">${tick}</text>`,
      ]),
      ...loads.map((load) => `<text x="${x(load)}" y="${PANEL.height + 18}">${load}</text>`),
      `<text x="${PANEL.width / 2}" y="${PANEL.height + 38}">offered load ÷ capacity</text>`,
      ...clients.map((client) => {
        const line = points.filter((point) => point.cluster === cluster && point.client === client)
          .map(({ offered, goodput }) => `${x(offered)},${y(goodput)}`);
        return `<polyline points="${line.join(" ")}" fill="none" ${stroke(client)} />`;
      }),
    ].map((element) => `  ${element}`),
    "</g>",
  ]);
  const legendY = PANEL.top + PANEL.height + 64;
  const legend = clients.flatMap((client, index) => {
    const [left, top] = [PANEL.left + index % 4 * 160, legendY + 20 * Math.floor(index / 4)];
    return [
      `<path d="M${left} ${top - 4}h26" ${stroke(client)} />`,
      `<text x="${left + 32}" y="${top}" text-anchor="start">${client}</text>`,
    ];
  });
  const width = Math.max(720, 20 + clusters.length * PANEL.pitch);
  const height = legendY + 20 * Math.ceil(clients.length / 4);
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" font-family="sans-serif"`,
    `  font-size="13" fill="#1f2937" text-anchor="middle">`,
    ...[
      "<title>Goodput against offered load</title>",
      `<rect width="${width}" height="${height}" rx="8" fill="#fff" />`,
      `<text transform="translate(18 ${PANEL.top + PANEL.height / 2}) rotate(-90)">goodput ÷ capacity</text>`,
      ...panels,
      ...legend,
    ].map((element) => `  ${element}`),
    "</svg>\n",
  ].join("\n");
}
