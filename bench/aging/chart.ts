/** Draws each measured quantity against the amount of data uploaded, with a line per system. */
import { figure } from "../placement/figure.ts";
import type { Step } from "./history.ts";

const QUANTITIES: Record<string, (step: Step) => number | undefined> = {
  "PUT per second": ({ put }) => put.perSecond,
  "PUT p99, ms": ({ put }) => put.p99Ms,
  "CPU per PUT, ms": ({ put }) => put.cpuMs,
  "GET per second": ({ get }) => get?.perSecond,
  "Cold GET per second": ({ coldGet }) => coldGet?.perSecond,
  "Restart after SIGKILL, s": ({ restartSeconds }) => restartSeconds,
  "Write amplification": ({ writeAmplification }) => writeAmplification,
  "Space amplification": ({ spaceAmplification }) => spaceAmplification,
  "OSD or MinIO memory, MiB": ({ storeMiB }) => storeMiB,
};
const COLORS = ["#1a7f5a", "#d98a1f", "#4c72b0"];
const COLUMNS = 3;
const PANEL = { width: 280, height: 160 };
const PLOT = { left: 55, top: 60, width: 210, height: 100 };

export type Histories = ReadonlyMap<string, readonly Step[]>;

export function drawAgingChart(title: string, histories: Histories): string {
  const quantities = Object.entries(QUANTITIES);
  const width = COLUMNS * PANEL.width;
  const height = Math.ceil(quantities.length / COLUMNS) * PANEL.height + PLOT.top / 2;
  const legend = [...histories.keys()].map(
    (name, index) => `<tspan dx="24" fill="${COLORS[index]}">● ${name}</tspan>`,
  );
  const panels = quantities.flatMap(([label, select], index) => {
    const x = (index % COLUMNS) * PANEL.width + PLOT.left;
    const y = Math.floor(index / COLUMNS) * PANEL.height + PLOT.top;
    return [
      `<g transform="translate(${x} ${y})"><text y="-10" font-weight="bold">${label}</text>`,
      ...drawPlot([...histories.values()], select),
      "</g>",
    ];
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" font-family="sans-serif" font-size="12">`,
    `<title>${title}</title>`,
    `<rect width="${width}" height="${height}" fill="#fff"/>`,
    `<text x="${PLOT.left}" y="20" font-size="14">${title}${legend.join("")}</text>`,
    ...panels,
    "</svg>\n",
  ].join("\n");
}

function drawPlot(histories: (readonly Step[])[], select: (typeof QUANTITIES)[string]): string[] {
  const { width, height } = PLOT;
  const maxBytes = Math.max(...histories.flat().map(({ uploadedBytes }) => uploadedBytes));
  const maxValue = Math.max(...histories.flat().map((step) => select(step) ?? 0));
  const toPoint = (step: Step) => {
    const value = select(step);
    if (value === undefined) return [];
    const x = Math.round((width * step.uploadedBytes) / maxBytes);
    return `${x},${Math.round(height * (1 - value / maxValue))}`;
  };
  return [
    `<path d="M0 0V${height}H${width}" fill="none" stroke="#999"/>`,
    `<text x="-5" y="8" text-anchor="end">${figure(maxValue)}</text>`,
    `<text x="-5" y="${height}" text-anchor="end">0</text>`,
    `<text x="${width}" y="${height + 15}" text-anchor="end">${figure(maxBytes / 2 ** 30)} GiB uploaded</text>`,
    ...histories.map(
      (steps, index) =>
        `<polyline points="${steps.flatMap(toPoint).join(" ")}" fill="none" stroke="${COLORS[index]}" stroke-width="2"/>`,
    ),
  ];
}
