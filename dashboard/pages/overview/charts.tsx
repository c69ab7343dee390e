/** Live charts of throughput and latency. Recording continues while other pages are open. */
import { useEffect, useState } from "preact/hooks";
import UPlot from "uplot";
import { formatBytes, formatCount } from "../../../cluster/base/format.ts";
import type { ClusterStatus } from "../../../cluster/message/query.ts";
import { live, staleness } from "../../client/live.ts";
import { Store, useStore } from "../../client/store.ts";
import { type Palette, usePalette, useWidth } from "../../ui/canvas.ts";
import { Card } from "../../ui/layout.tsx";
import "uplot/dist/uPlot.min.css";

const SAMPLE_INTERVAL_MS = 1_000;
const MAX_HISTORY_MS = 600_000;
/** Maximum age of a sampled status. A hidden tab gets no updates, but is not marked stale. */
const MAX_STATUS_AGE_MS = 3_000;

type Activity = Pick<ClusterStatus, "rates" | "readLatencyMs" | "writeLatencyMs">;

interface Sample {
  readonly wallMs: number;
  /** Undefined if the cluster's state was unknown, which leaves a gap in the charts. */
  readonly activity: Activity | undefined;
}

/** Oldest first. */
const samples = new Store<readonly Sample[]>([]);

let receivedAtMs = Date.now();

function recordSample(): void {
  const wallMs = Date.now();
  const isCurrent = staleness.value === undefined && wallMs - receivedAtMs <= MAX_STATUS_AGE_MS;
  const status = isCurrent ? live.status.value : undefined;
  const activity = status && {
    rates: status.rates,
    readLatencyMs: status.readLatencyMs,
    writeLatencyMs: status.writeLatencyMs,
  };
  // The second condition keeps the samples sorted if the clock is set back.
  const isKept = (old: Sample) => old.wallMs > wallMs - MAX_HISTORY_MS && old.wallMs < wallMs;
  samples.set([...samples.value.filter(isKept), { wallMs, activity }]);
}

live.status.subscribe(() => {
  receivedAtMs = Date.now();
});
setInterval(recordSample, SAMPLE_INTERVAL_MS);
recordSample();

const HEIGHT = 180;
/** The time axis starts at this length and grows with the history. */
const MIN_SPAN_MS = 60_000;
const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });

interface ChartSpec {
  readonly title: string;
  readonly description: string;
  readonly format: (value: number) => string;
  /** The value axis reaches at least this, so that an idle cluster does not look busy. */
  readonly minRange: number;
  /** The allowed distances between grid lines. */
  readonly increments?: number[];
  readonly series: readonly {
    readonly label: string;
    /** A CSS variable. */
    readonly color: string;
    readonly select: (activity: Activity) => number | undefined;
  }[];
}

const THROUGHPUT: ChartSpec = {
  title: "Throughput",
  description: "Clients and recovery, across all OSDs",
  format: (bytes) => `${formatBytes(bytes)}/s`,
  minRange: 1 << 20,
  increments: Array.from({ length: 50 }, (_, exponent) => 2 ** exponent),
  series: [
    { label: "Read", color: "--good-fill", select: ({ rates }) => rates.readBytes },
    { label: "Write", color: "--warning-fill", select: ({ rates }) => rates.writtenBytes },
    { label: "Recovery", color: "--moving-fill", select: ({ rates }) => rates.recoveredBytes },
  ],
};

const LATENCY: ChartSpec = {
  title: "Latency",
  description: "Mean time that an OSD takes for a client operation",
  format: (ms) => `${formatCount(ms)} ms`,
  minRange: 4,
  series: [
    { label: "Read", color: "--good-fill", select: (activity) => activity.readLatencyMs },
    { label: "Write", color: "--warning-fill", select: (activity) => activity.writeLatencyMs },
  ],
};

export const ThroughputChart = () => <Chart spec={THROUGHPUT} />;
export const LatencyChart = () => <Chart spec={LATENCY} />;

function Chart({ spec }: { spec: ChartSpec }) {
  const [container, width] = useWidth();
  const palette = usePalette();
  const history = useStore(samples);
  const [plot, setPlot] = useState<UPlot>();
  const [hoveredIndex, setHoveredIndex] = useState<number>();
  useEffect(() => {
    if (container.current === null || width === 0) return;
    const hooks = { setCursor: [({ cursor }: UPlot) => setHoveredIndex(cursor.idx ?? undefined)] };
    const options = { ...createOptions(spec, palette), width, height: HEIGHT, hooks };
    const created = new UPlot(options, undefined, container.current);
    setPlot(created);
    return () => created.destroy();
  }, [spec, palette, width, container]);
  useEffect(() => {
    const lines = spec.series.map(({ select }) =>
      history.map(({ activity }) => (activity && select(activity)) ?? null),
    );
    plot?.setData([history.map(({ wallMs }) => wallMs), ...lines]);
  }, [spec, plot, history]);
  const activity = history.at(hoveredIndex ?? -1)?.activity;
  return (
    <Card title={spec.title} description={spec.description}>
      <div ref={container} class="overview-chart" style={{ height: `${HEIGHT}px` }} />
      <ul class="overview-legend" aria-label={spec.title}>
        {spec.series.map(({ label, color, select }) => {
          const value = activity && select(activity);
          return (
            <li key={label} style={{ "--line": `var(${color})` }}>
              {label} <strong>{value === undefined ? "–" : spec.format(value)}</strong>
            </li>
          );
        })}
      </ul>
    </Card>
  );
}

function createOptions({ series, format, minRange, increments }: ChartSpec, palette: Palette) {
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
      x: { range: (_, first) => [Math.min(first, Date.now() - MIN_SPAN_MS), Date.now()] },
      y: { range: (_, _min, max) => [0, Math.max(minRange, 1.1 * max)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 100,
        grid: { show: false },
        values: (_, times) => times.map((ms) => TIME.format(ms)),
      },
      {
        ...axis,
        size: 68,
        ...(increments && { incrs: increments }),
        values: (_, values) => values.map(format),
      },
    ],
    series: [
      {},
      ...series.map(({ color }) => ({
        stroke: palette(color),
        fill: `color-mix(in srgb, ${palette(color)} 12%, transparent)`,
        width: 2,
        points: { show: false },
      })),
    ],
  } satisfies Partial<UPlot.Options>;
}
