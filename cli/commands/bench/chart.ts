/**
 * SVG charts for the HTML report. Colors come from CSS variables, so they work in light and dark
 * mode.
 */
import type { Balance, RandomBaseline } from "../../../bench/placement/balance.ts";
import { figure, movementRatio, percent } from "../../../bench/placement/figure.ts";
import type {
  OptimalMovement,
  PlacementReport,
  SchemeResult,
} from "../../../bench/placement/report.ts";

/** Escapes text and attribute values. Names come from user-supplied maps. */
export function escapeHtml(text: string): string {
  const entities: Readonly<Record<string, string>> = { "&": "&amp;", "<": "&lt;", '"': "&quot;" };
  return text.replaceAll(/[&<"]/g, (character) => entities[character] ?? character);
}

const BALANCE = { width: 260, height: 120, top: 8, bottom: 20 } as const;

/**
 * Draws a histogram of device loads, with a curve for random placement. All panels share the same
 * scales.
 */
export function balanceChart(
  { histogram: { span, counts } }: Balance,
  baseline: RandomBaseline,
  maxDeviceCount: number,
): string {
  const { width, height, top, bottom } = BALANCE;
  const axisY = height - bottom;
  const binWidth = (2 * span) / counts.length;
  const xOf = (load: number): number => ((load - 1 + span) / (2 * span)) * width;
  const yOf = (deviceCount: number): number =>
    Math.max(axisY - (deviceCount / maxDeviceCount) * (axisY - top), 0);
  const bars = counts.map((deviceCount, bin) => {
    if (deviceCount === 0) return "";
    const load = 1 - span + bin * binWidth;
    const y = yOf(deviceCount);
    const title = `${percent(load)} to ${percent(load + binWidth)} of the fair share: ${deviceCount} devices`;
    return `<rect class="bar" x="${fixed(xOf(load))}" y="${fixed(y)}" width="${fixed(width / counts.length - 0.8)}" height="${fixed(axisY - y)}"><title>${title}</title></rect>`;
  });
  const area = counts.reduce((sum, deviceCount) => sum + deviceCount, 0) * binWidth;
  const curve = Array.from({ length: CURVE_STEPS + 1 }, (_, step) => {
    const load = 1 - span + (2 * span * step) / CURVE_STEPS;
    return `${fixed(xOf(load))},${fixed(yOf(area * density(load, baseline)))}`;
  });
  const end = (load: number): string => `${Math.round(load * 100)} %`;
  return svg(width, height, "Histogram of device load", [
    ...bars,
    `<polyline class="ideal" points="${curve.join(" ")}"/>`,
    `<line class="axis" x1="0" x2="${width}" y1="${axisY}" y2="${axisY}"/>`,
    label(0, height - 6, end(1 - span), "start"),
    label(xOf(1), height - 6, "fair share", "middle"),
    label(width, height - 6, end(1 + span), "end"),
  ]);
}

const CURVE_STEPS = 100;

/** Normal approximation of the binomial load distribution. */
function density(load: number, { loadStddev }: RandomBaseline): number {
  if (loadStddev === 0) return 0;
  const spread = Math.sqrt(2 * Math.PI) * loadStddev;
  return Math.exp(-(((load - 1) / loadStddev) ** 2) / 2) / spread;
}

/**
 * Returns the shared y-axis maximum. It ignores the outlier bins and the balancer's results, which
 * may be clipped.
 */
export function tallestBar(schemes: readonly SchemeResult[], baseline: RandomBaseline): number {
  const heights = schemes.flatMap(({ balance, upmapCount }) => {
    if (balance === undefined || upmapCount !== undefined) return [];
    const { span, counts } = balance.histogram;
    const total = counts.reduce((sum, deviceCount) => sum + deviceCount, 0);
    const peak = total * ((2 * span) / counts.length) * density(1, baseline);
    return [peak, ...counts.slice(1, -1)];
  });
  return Math.max(1, ...heights);
}

const MOVEMENT = { width: 330, row: 18, left: 116, right: 44, top: 4, bottom: 20 } as const;

/**
 * For each change, draws a tick at the optimal movement (`least`) and a dot at the actual movement,
 * on a logarithmic scale.
 */
export function movementChart(scheme: SchemeResult, changes: readonly OptimalMovement[]): string {
  const { width, row, left, right, top, bottom } = MOVEMENT;
  const axisY = top + row * changes.length;
  const scale = movementScale(changes);
  const xOf = (part: number): number =>
    left +
    (Math.log10(Math.min(Math.max(part, scale.min), 1) / scale.min) / scale.decades) *
      (width - left - right);
  const grid = Array.from({ length: scale.decades + 1 }, (_, decade) => {
    const part = scale.min * 10 ** decade;
    const x = fixed(xOf(part));
    const text = `${Number((part * 100).toPrecision(1))} %`;
    return `<line class="grid" x1="${x}" x2="${x}" y1="${top}" y2="${axisY}"/>${label(xOf(part), axisY + 14, text, "middle")}`;
  });
  const rows = changes.map(({ name, least }, index) => {
    const y = top + row * (index + 0.5);
    const moved = scheme.changes[index]?.moved;
    const title = label(left - 10, y + 4, escapeHtml(name), "end");
    const ratio = label(width, y + 4, movementRatio(moved, least), "end", "ratio");
    const tick = `<line class="least" x1="${fixed(xOf(least))}" x2="${fixed(xOf(least))}" y1="${y - 5}" y2="${y + 5}"/>`;
    if (moved === undefined) return title + tick + ratio;
    const rating = rateMovement(moved, least);
    const shown = `${percent(moved)} moved, minimum ${percent(least)}`;
    return `${title}${tick}<line class="link ${rating}" x1="${fixed(xOf(least))}" x2="${fixed(xOf(moved))}" y1="${y}" y2="${y}"/><circle class="dot ${rating}" cx="${fixed(xOf(moved))}" cy="${y}" r="4.5"><title>${shown}</title></circle>${ratio}`;
  });
  return svg(width, axisY + bottom, "Actual and minimum data movement", [...grid, ...rows]);
}

interface LogScale {
  readonly min: number;
  readonly decades: number;
}

/** Covers whole decades, from the smallest change up to 100%. */
function movementScale(changes: readonly OptimalMovement[]): LogScale {
  const smallest = Math.min(1, ...changes.map(({ least }) => least).filter((least) => least > 0));
  const decades = Math.max(1, Math.ceil(-Math.log10(smallest)));
  return { min: 10 ** -decades, decades };
}

/** Up to 1.25 times the optimum is within sampling noise; more than twice is poor. */
export function rateMovement(moved: number, optimal: number): "good" | "fair" | "poor" {
  if (moved <= 1.25 * optimal) return "good";
  return moved <= 2 * optimal ? "fair" : "poor";
}

const RATE = { width: 720, row: 26, left: 150, right: 80, top: 4, bottom: 20 } as const;

/** Draws mappings per second on a logarithmic scale. A ring marks the SIMD mapper. */
export function rateChart({ schemes }: PlacementReport): string {
  const { width, row, left, right, top, bottom } = RATE;
  const shown = schemes.filter(({ mappingsPerSecond }) => mappingsPerSecond !== undefined);
  const rates = shown.flatMap(({ mappingsPerSecond = 1, simdMappingsPerSecond }) => [
    mappingsPerSecond,
    simdMappingsPerSecond ?? mappingsPerSecond,
  ]);
  const low = Math.floor(Math.log10(Math.min(...rates)));
  const high = Math.max(low + 1, Math.ceil(Math.log10(Math.max(...rates))));
  const xOf = (rate: number): number =>
    left + ((Math.log10(rate) - low) / (high - low)) * (width - left - right);
  const axisY = top + row * shown.length;
  const grid = Array.from({ length: high - low + 1 }, (_, step) => {
    const x = fixed(xOf(10 ** (low + step)));
    const text = `${new Intl.NumberFormat("en").format(10 ** (low + step))}/s`;
    return `<line class="grid" x1="${x}" x2="${x}" y1="${top}" y2="${axisY}"/>${label(Number(x), axisY + 14, text, "middle")}`;
  });
  const rows = shown.map(({ name, mappingsPerSecond = 1, simdMappingsPerSecond: simd }, index) => {
    const y = top + row * (index + 0.5);
    const best = Math.max(mappingsPerSecond, simd ?? 0);
    return [
      label(left - 10, y + 4, escapeHtml(name), "end"),
      `<line class="link good" x1="${left}" x2="${fixed(xOf(best))}" y1="${y}" y2="${y}"/>`,
      `<circle class="dot good" cx="${fixed(xOf(mappingsPerSecond))}" cy="${y}" r="5"/>`,
      simd === undefined ? "" : `<circle class="ring" cx="${fixed(xOf(simd))}" cy="${y}" r="6"/>`,
      label(xOf(best) + 12, y + 4, figure(best), "start", "ratio"),
    ].join("");
  });
  return svg(width, axisY + bottom, "Lookups per second", [...grid, ...rows]);
}

export function svg(
  width: number,
  height: number,
  title: string,
  parts: readonly string[],
): string {
  return `<svg viewBox="0 0 ${width} ${height}" role="img" aria-label="${title}">${parts.join("")}</svg>`;
}

export function label(x: number, y: number, text: string, anchor: string, kind = "label"): string {
  return `<text class="${kind}" x="${fixed(x)}" y="${fixed(y)}" text-anchor="${anchor}">${text}</text>`;
}

export function fixed(value: number): string {
  return String(Math.round(value * 10) / 10);
}
