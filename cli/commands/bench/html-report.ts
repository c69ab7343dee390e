/** Renders the report as one self-contained HTML page, with no scripts or external resources. */
import type { Balance } from "../../../bench/placement/balance.ts";
import { count, figure, movementRatio, percent } from "../../../bench/placement/figure.ts";
import {
  movementNoise,
  type PeerComparison,
  type PlacementReport,
  type SchemeResult,
} from "../../../bench/placement/report.ts";
import { balanceChart, escapeHtml, movementChart, rateChart, tallestBar } from "./chart.ts";
import { costRows, describeScheme, movementRows, peerRows, safetyRows } from "./text-report.ts";

/** Stylesheet of the HTML report. Colors are variables that dark mode overrides. */
export const STYLE = `
:root {
  color-scheme: light dark;
  --page: #fbfbfa; --card: #ffffff; --ink: #1d2328; --soft: #66717b; --line: #e2e5e8;
  --bar: #7fa8c9; --ideal: #c2541b; --good: #2b7a55; --fair: #b07a08; --poor: #b8322a;
}
@media (prefers-color-scheme: dark) {
  :root {
    --page: #14181b; --card: #1c2226; --ink: #e6e9eb; --soft: #93a0aa; --line: #313a41;
    --bar: #4f7fa6; --ideal: #f08a4b; --good: #58b88a; --fair: #e0ae45; --poor: #ee6f66;
  }
}
* { box-sizing: border-box; }
body {
  margin: 0 auto; max-width: 1320px; padding: 2rem 1.25rem 4rem;
  background: var(--page); color: var(--ink);
  font: 15px/1.5 system-ui, -apple-system, "Segoe UI", Roboto, sans-serif;
}
h1 { margin: 0; font-size: 1.7rem; letter-spacing: -0.01em; }
h2 { margin: 2.75rem 0 0; font-size: 1.2rem; }
p { margin: 0.35rem 0 1rem; max-width: 72ch; color: var(--soft); }
.tiles { display: flex; flex-wrap: wrap; gap: 0.75rem; margin: 1.25rem 0 0; }
.tiles div, figure {
  margin: 0; padding: 0.7rem 0.9rem; background: var(--card);
  border: 1px solid var(--line); border-radius: 8px;
}
.tiles div { flex: 1 1 9rem; }
dt { color: var(--soft); font-size: 0.8rem; }
.tiles dd { margin: 0; font-size: 1.35rem; font-variant-numeric: tabular-nums; }
.panels { display: grid; gap: 0.75rem; grid-template-columns: repeat(auto-fill, minmax(270px, 1fr)); }
.panels.wide { grid-template-columns: repeat(auto-fill, minmax(300px, 1fr)); }
figcaption { margin-bottom: 0.4rem; }
figcaption span { display: block; color: var(--soft); font-size: 0.8rem; font-variant-numeric: tabular-nums; }
figure.single { max-width: 760px; }
svg { display: block; width: 100%; height: auto; }
svg text { font: 10.5px system-ui, -apple-system, "Segoe UI", Roboto, sans-serif; }
.label { fill: var(--soft); }
.ratio { fill: var(--ink); font-variant-numeric: tabular-nums; }
.bar { fill: var(--bar); }
.ideal { fill: none; stroke: var(--ideal); stroke-width: 1.5; }
.axis, .grid { stroke: var(--line); }
.least { stroke: var(--ink); stroke-width: 1.5; }
.link { stroke-width: 2; opacity: 0.45; }
.link.good { stroke: var(--good); } .dot.good { fill: var(--good); }
.link.fair { stroke: var(--fair); } .dot.fair { fill: var(--fair); }
.link.poor { stroke: var(--poor); } .dot.poor { fill: var(--poor); }
.ring { fill: none; stroke: var(--ink); stroke-width: 2; }
.scroll { overflow-x: auto; margin-top: 1rem; }
table { border-collapse: collapse; width: 100%; font-size: 0.82rem; font-variant-numeric: tabular-nums; }
th, td { padding: 0.3rem 0.5rem; border-bottom: 1px solid var(--line); text-align: right; white-space: nowrap; }
th:first-child { text-align: left; }
thead th { color: var(--soft); font-weight: 500; white-space: normal; vertical-align: bottom; }
tbody th { font-weight: 500; }
.legend { display: grid; grid-template-columns: max-content 1fr; gap: 0.35rem 1.25rem; margin: 0; }
.legend dt { color: var(--ink); font-size: inherit; font-weight: 600; }
.legend dd { margin: 0; color: var(--soft); }
@media (max-width: 480px) {
  body { padding: 1.25rem 0.75rem 3rem; }
  table { font-size: 0.75rem; }
  th, td { padding: 0.3rem 0.25rem; }
}
@media print { body { max-width: none; padding: 0; } figure { break-inside: avoid; } }
`;

export function formatHtmlReport(report: PlacementReport): string {
  const { cluster, domain, seed, pgCount, replicas, deviceCount } = report;
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Placement: ${escapeHtml(cluster)}</title>
<style>${STYLE}</style>
</head>
<body>
<header>
<h1>Placement benchmark</h1>
<p>${escapeHtml(cluster)}; failure domain ${escapeHtml(domain)}; seed ${seed}</p>
<dl class="tiles">
${tile("devices", count(deviceCount))}
${tile("PGs", count(pgCount))}
${tile("replicas", count(replicas))}
${tile("mean PGs per device", figure(report.chance.mean))}
${tile("stddev of random placement", figure(report.chance.stddev))}
</dl>
</header>
${section("Conclusions", report.conclusions.map(escapeHtml).join("<br/>"), "")}
${balanceSection(report)}
${movementSection(report)}
${section("Safety", "", schemeTable(report, safetyRows(report, true)))}
${costSection(report)}
${report.peer === undefined ? "" : peerSection(report.peer)}
${schemesSection(report)}
</body>
</html>
`;
}

export function tile(name: string, value: string): string {
  return `<div><dt>${name}</dt><dd>${value}</dd></div>`;
}

function balanceSection({ schemes, chance }: PlacementReport): string {
  const shown = schemes.flatMap(({ name, balance }) => (balance ? [{ name, balance }] : []));
  const tallest = tallestBar(schemes, chance);
  const panels = shown.map(({ name, balance }) =>
    panel(name, `stddev ${figure(balance.stddev)} PGs`, balanceChart(balance, chance, tallest)),
  );
  const row = (name: string, { stddev, min, max }: Pick<Balance, "stddev" | "min" | "max">) => [
    name,
    figure(stddev),
    chance.stddev === 0 ? "–" : figure(stddev / chance.stddev),
    percent(min),
    percent(max),
  ];
  const header = ["", "stddev, PGs", "relative to random", "min load", "max load"];
  const rows = [row("random", chance), ...shown.map(({ name, balance }) => row(name, balance))];
  return section(
    "Balance",
    "Histograms of device load: PG count relative to the fair share. Outliers are " +
      "counted in the outermost bins. The curve shows random placement, the best that a " +
      "scheme can expect if it places each PG independently.",
    `<div class="panels">${panels.join("\n")}</div>${table(header, rows)}`,
  );
}

function movementSection(report: PlacementReport): string {
  const { schemes, changes } = report;
  const noise = percent(movementNoise(report));
  const panels = schemes
    .filter(({ failure }) => failure === undefined)
    .map((scheme) => panel(scheme.name, "data moved / minimum", movementChart(scheme, changes)));
  const header = ["", "minimum", ...schemes.map(({ name }) => name)];
  const rows = changes.map(({ name, least }, index) => [
    name,
    percent(least),
    ...schemes.map((scheme) => movedCell(scheme, index, least)),
  ]);
  const hasPeer = schemes.some(({ isPeer }) => isPeer);
  const net = hasPeer ? schemeTable(report, movementRows(report, "netMoved")) : "";
  return section(
    "Movement",
    "The mean fraction of all replicas that each change moves, on a logarithmic scale. The " +
      "tick is the minimum, the dot is the scheme's result, and the number is their " +
      `ratio. Sampling noise is about ${noise} for the smallest change.`,
    `<div class="panels wide">${panels.join("\n")}</div>${table(header, rows)}${net}`,
  );
}

function movedCell({ changes }: SchemeResult, index: number, least: number): string {
  const moved = changes[index]?.moved;
  return moved === undefined ? "–" : `${percent(moved)} (${movementRatio(moved, least)})`;
}

function schemeTable({ schemes }: PlacementReport, rows: ReturnType<typeof costRows>): string {
  const cells = rows.map(([label, cell]) => [label, ...schemes.map(cell)]);
  return table(["", ...schemes.map(({ name }) => name)], cells);
}

function costSection(report: PlacementReport): string {
  return section(
    "Costs",
    "Lookups per second of CPU time on one thread. The dot is the scalar mapper and " +
      "the ring is the SIMD mapper. Planning time is the CPU time for a change of one OSD. " +
      "The map is the data that a client needs in order to locate every PG.",
    `<figure class="single">${rateChart(report)}</figure>${schemeTable(report, costRows(true))}`,
  );
}

function peerSection(peer: PeerComparison): string {
  const { name, turnCount } = peer;
  return section(
    `Comparison with ${escapeHtml(name)}`,
    `CPU time on the same map in ${turnCount} alternating rounds, excluding process ` +
      "startup. Values are medians.",
    table(["", "ns per mapping", "range", `speedup over ${name}`, "range"], peerRows(peer)),
  );
}

function schemesSection({ schemes }: PlacementReport): string {
  const entries = schemes.map(
    (scheme) => `<dt>${escapeHtml(scheme.name)}</dt><dd>${escapeHtml(describeScheme(scheme))}</dd>`,
  );
  return section("Schemes", "", `<dl class="legend">${entries.join("\n")}</dl>`);
}

export function section(title: string, intro: string, content: string): string {
  return `<section>\n<h2>${title}</h2>\n<p>${intro}</p>\n${content}\n</section>`;
}

function panel(name: string, caption: string, chart: string): string {
  return `<figure><figcaption><b>${escapeHtml(name)}</b> <span>${caption}</span></figcaption>${chart}</figure>`;
}

export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[], tag: "td" | "th"): string => {
    const [first = "", ...rest] = cells.map(escapeHtml);
    const figures = rest.map((cell) => `<${tag}>${cell}</${tag}>`);
    return `<tr><th scope="row">${first}</th>${figures.join("")}</tr>`;
  };
  const body = rows.map((row) => line(row, "td"));
  return `<div class="scroll"><table><thead>${line(header, "th")}</thead><tbody>${body.join("\n")}</tbody></table></div>`;
}
