/** Charts of the recorded load, with incidents, rebuilds and backups as bands. */
import { useEffect, useRef, useState } from "preact/hooks";
import UPlot from "uplot";
import {
  type ChartRange,
  type Charts,
  formatByteRate,
  formatLatency,
  formatRate,
  PROTOCOL_LABELS,
  type Span,
} from "../../../admin/view/load.ts";
import { formatBytes, formatPercent } from "../../../cluster/base/format.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { useApi, usePolling } from "../../client/use-query.ts";
import { type Palette, usePalette, useWidth } from "../../ui/canvas.ts";
import { Card, type Tone } from "../../ui/layout.tsx";
import "uplot/dist/uPlot.min.css";
import "./activity.css";

const HEIGHT = 180;
/** The time axis of a new cluster starts with this many steps, and grows with the record. */
const MIN_STEPS = 12;
const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: "short" });
const DATE = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });
const COLORS = ["--good-fill", "--warning-fill", "--moving-fill", "--bad-fill", "--text-muted"];

export const MARK_TONES: Record<Span["kind"], Tone> = {
  incident: "bad",
  bottleneck: "warning",
  rebuild: "moving",
  backup: "good",
};

interface Unit {
  readonly format: (value: number) => string;
  /** The value axis reaches at least this, so that an idle cluster does not look busy. */
  readonly minRange: number;
  /** The allowed distances between grid lines. */
  readonly incrs?: number[];
}

const BYTE_AXIS = { minRange: 1 << 20, incrs: Array.from({ length: 60 }, (_, at) => 2 ** at) };
const UNITS = {
  bytes: { format: formatBytes, ...BYTE_AXIS },
  byteRate: { format: formatByteRate, ...BYTE_AXIS },
  rate: { format: formatRate, minRange: 4 },
  latency: { format: formatLatency, minRange: 4 },
  fraction: { format: formatPercent, minRange: 1 },
} satisfies Record<string, Unit>;

export interface ChartSpec {
  readonly title: string;
  readonly description: string;
  readonly unit: keyof typeof UNITS;
  /** The label of each metric. An empty label stands for the protocol or the OSD. */
  readonly metrics: Readonly<Record<string, string>>;
}

export const chartOf = (
  title: string,
  description: string,
  unit: ChartSpec["unit"],
  metrics: ChartSpec["metrics"],
): ChartSpec => ({ title, description, unit, metrics });

export const THROUGHPUT = chartOf(
  "Throughput",
  "Clients and recovery, across all OSDs",
  "byteRate",
  { readBytes: "Read", writtenBytes: "Write", recoveredBytes: "Recovery" },
);
export const LATENCY = chartOf("Latency", "99% of the requests were faster", "latency", {
  p99Ms: "",
});

export function useCharts(range: ChartRange, of: "cluster" | "host", host?: string) {
  const tick = usePolling(range === "hour" && of === "cluster" ? 10_000 : 30_000);
  return useApi("GET /load/charts", { range, of, host }, tick);
}

/** Omits the protocols that were not used, and gives each protocol the same color in all charts. */
function selectLines({ metrics }: ChartSpec, { series }: Charts) {
  const protocols = Object.keys(PROTOCOL_LABELS);
  const isUsed = (subject: string) =>
    subject === "s3" ||
    !protocols.includes(subject) ||
    series.some((each) => each.subject === subject && each.values.some(Boolean));
  return Object.entries(metrics)
    .flatMap(([metric, label]) =>
      series
        .filter((each) => each.metric === metric && isUsed(each.subject))
        .sort((left, right) => left.subject.localeCompare(right.subject, "en", { numeric: true }))
        .map(({ subject, values }) => ({ label, subject, values })),
    )
    .map(({ label, subject, values }, at) => ({
      label: label || (Object(PROTOCOL_LABELS)[subject] ?? subject),
      color:
        COLORS[protocols.includes(subject) ? protocols.indexOf(subject) : at % COLORS.length] ?? "",
      values,
    }));
}

export function Chart({ spec, charts }: { spec: ChartSpec; charts: Charts }) {
  const [container, width] = useWidth();
  const palette = usePalette();
  const [plot, setPlot] = useState<UPlot>();
  const [hoveredIndex, setHoveredIndex] = useState<number>();
  const lines = selectLines(spec, charts);
  const colors = lines.map(({ color }) => color).join(" ");
  const latest = useRef(charts);
  latest.current = charts;
  useEffect(() => {
    if (container.current === null || width === 0) return;
    const hooks = {
      setCursor: [({ cursor }: UPlot) => setHoveredIndex(cursor.idx ?? undefined)],
      drawClear: [(drawn: UPlot) => drawMarks(drawn, latest.current.marks, palette)],
    };
    const strokes = colors.split(" ").filter(Boolean).map(palette);
    const options = createOptions(UNITS[spec.unit], strokes, palette, () => latest.current);
    const created = new UPlot(
      { ...options, width, height: HEIGHT, hooks },
      undefined,
      container.current,
    );
    setPlot(created);
    return () => created.destroy();
  }, [spec, colors, palette, width, container]);
  useEffect(() => {
    const values = selectLines(spec, charts).map((line) => [...line.values]);
    // A value is drawn in the middle of its step, or at the present if that is earlier.
    const { fromMs, stepMs, untilMs } = charts;
    const times = (values[0] ?? []).map((_, at) => Math.min(fromMs + (at + 0.5) * stepMs, untilMs));
    if (plot?.series.length === values.length + 1) plot.setData([times, ...values]);
  }, [spec, plot, charts]);
  return (
    <Card title={spec.title} description={spec.description}>
      <div ref={container} class="chart" style={{ height: `${HEIGHT}px` }} />
      <ul class="chart-legend" aria-label={spec.title}>
        {lines.map(({ label, color, values }) => {
          // The current step has no value until its first interval has ended.
          const value =
            hoveredIndex === undefined ? (values.at(-1) ?? values.at(-2)) : values[hoveredIndex];
          return (
            <li key={label} style={{ "--line": `var(${color})` }}>
              {label}{" "}
              <strong>{typeof value === "number" ? UNITS[spec.unit].format(value) : "–"}</strong>
            </li>
          );
        })}
      </ul>
    </Card>
  );
}

function drawMarks(plot: UPlot, marks: readonly Span[], palette: Palette): void {
  const { ctx, bbox } = plot;
  const toX = (ms: number) =>
    Math.min(Math.max(bbox.left, plot.valToPos(ms, "x", true)), bbox.left + bbox.width);
  ctx.save();
  ctx.globalAlpha = 0.18;
  for (const { kind, fromMs, untilMs } of marks) {
    ctx.fillStyle = palette(`--${MARK_TONES[kind]}-fill`);
    ctx.fillRect(toX(fromMs), bbox.top, Math.max(2, toX(untilMs) - toX(fromMs)), bbox.height);
  }
  ctx.restore();
}

function findTimeRange({ fromMs, untilMs, stepMs, series }: Charts): [number, number] {
  const steps = series.map(({ values }) => values.findIndex((value) => value !== null));
  const firstMs = fromMs + stepMs * Math.min(...steps.filter((step) => step >= 0));
  return [Math.min(firstMs, untilMs - MIN_STEPS * stepMs), untilMs];
}

function createOptions(unit: Unit, strokes: string[], palette: Palette, read: () => Charts) {
  const { format, minRange, incrs } = unit;
  const axis = {
    stroke: palette("--text-muted"),
    font: `11px ${getComputedStyle(document.body).fontFamily}`,
    ticks: { show: false },
    grid: { stroke: palette("--border"), width: 1 },
  };
  return {
    ms: 1,
    padding: [8, 30, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { range: () => findTimeRange(read()) },
      y: { range: (_, _min, max) => [0, max > minRange ? 1.1 * max : minRange] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        // Labels have no seconds, so they must be at least a minute apart.
        space: (_, _axis, minMs, maxMs, pixels) =>
          Math.max(80, (59_000 * pixels) / (maxMs - minMs)),
        grid: { show: false },
        values: (_, times, _axis, _space, incrementMs) =>
          times.map((ms) => (incrementMs >= DAY_MS ? DATE : TIME).format(ms)),
      },
      { ...axis, size: 68, ...(incrs && { incrs }), values: (_, values) => values.map(format) },
    ],
    series: [
      {},
      ...strokes.map((stroke) => ({
        stroke,
        width: 2,
        // A value between two gaps has no line, so it is drawn as a point.
        points: { show: false, filter: listIsolatedPoints, fill: stroke },
      })),
    ],
  } satisfies Partial<UPlot.Options>;
}

function listIsolatedPoints({ data }: UPlot, line: number): number[] {
  const values = [...(data[line] ?? [])].map((value) => typeof value === "number");
  return values.flatMap((isSet, at) => (isSet && !values[at - 1] && !values[at + 1] ? at : []));
}
