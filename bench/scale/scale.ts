/**
 * The cost of a rack failure for the controller and the OSDs, at several cluster sizes. See
 * docs/internals/performance.md for what is measured and what is modelled.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import { MAX_OSDS_IN_MAP } from "../../controller/membership/boot.ts";
import type { Bench, Measurement } from "../support/bench.ts";
import { alignColumns, formatFigure, verdict } from "../support/report.ts";
import { type Figure, measureRackFailure } from "./rack-failure.ts";
import { measureSocketCost } from "./socket-cost.ts";

const SIZES = {
  full: { rack: { hosts: 10, osds: 10 }, osdCounts: "1000,10000", socketRounds: 150 },
  tiny: { rack: { hosts: 2, osds: 2 }, osdCounts: "20,24", socketRounds: 2 },
} as const;
/** With fewer racks, `min-in-ratio` prevents the mark-out of a whole rack. */
const MIN_RACKS = 5;
const WARM_UP = { ...SIZES.tiny.rack, racks: 10 };
/** Without this allowance, an exactly linear cost would miss its target in half of all runs. */
const NOISE_FACTOR = 1.2;
const SEPARATOR = " | ";
const GROWTH = "growth";

export const scaleBench: Bench = {
  name: "scale",
  about: "the controller and the map with 1,000 and 10,000 simulated OSDs in a rack failure",
  async run(scale, progress) {
    const { rack, osdCounts: defaults, socketRounds } = SIZES[scale];
    const { BENCH_OSDS: selected = defaults } = scale === "full" ? process.env : {};
    const rackSize = rack.hosts * rack.osds;
    const osdCounts = parseOsdCounts(selected, rackSize);
    progress("measuring real sockets");
    const socketUs = await measureSocketCost(socketRounds);
    // Without a warm-up, JIT compilation would inflate the figures of the first size.
    if (scale === "full") await measureRackFailure(WARM_UP, () => progress("warming up"));
    const runs: Figure[][] = [];
    for (const osdCount of osdCounts) {
      const tree = { ...rack, racks: osdCount / rackSize };
      runs.push(await measureRackFailure(tree, (step) => progress(`${osdCount} OSDs: ${step}`)));
    }
    const sockets = { what: "one request over TCP, both ends", value: socketUs, unit: "µs" };
    return [...toMeasurements(osdCounts, runs), sockets];
  },
  format,
};

function parseOsdCounts(text: string, rackSize: number): number[] {
  const counts = text.split(",").map(Number);
  const min = MIN_RACKS * rackSize;
  if (counts.every((count) => count % rackSize === 0 && count >= min && count <= MAX_OSDS_IN_MAP))
    return [...new Set(counts)].sort((left, right) => left - right);
  throw new Error(
    `invalid BENCH_OSDS "${text}"; use multiples of ${rackSize} from ${min} to ${MAX_OSDS_IN_MAP}`,
  );
}

/** Adds the growth of each cost from the smallest cluster to the largest. */
function toMeasurements(osdCounts: readonly number[], runs: readonly Figure[][]): Measurement[] {
  const atMost = (NOISE_FACTOR * Math.max(...osdCounts)) / Math.min(...osdCounts);
  return (runs[0] ?? []).flatMap(({ label, unit, isCost, value: smallest }, row) => {
    const bySize = runs.map((figures, run) => ({
      what: `${label}${SEPARATOR}${osdCounts[run]} OSDs`,
      value: assertDefined(figures[row], label).value,
      unit,
    }));
    if (!isCost || runs.length === 1) return bySize;
    const value = assertDefined(bySize.at(-1), label).value / smallest;
    return [...bySize, { what: `${label}${SEPARATOR}${GROWTH}`, value, unit: "x", atMost }];
  });
}

/** One row per figure and one column per cluster size. */
function format(measurements: readonly Measurement[]): string {
  const rows = new Map<string, Map<string, Measurement>>();
  const notes: string[] = [];
  for (const measurement of measurements) {
    const [label = "", column] = measurement.what.split(SEPARATOR);
    if (column === undefined)
      notes.push(`${label}: ${formatFigure(measurement.value)} ${measurement.unit}`);
    else rows.set(label, (rows.get(label) ?? new Map()).set(column, measurement));
  }
  const sizes = [...([...rows.values()][0]?.keys() ?? [])];
  const columns = [
    { title: "what" },
    ...sizes.map((title) => ({ title, align: "right" as const })),
    { title: "" },
    { title: GROWTH, align: "right" as const },
    { title: "" },
  ];
  const lines = [...rows].map(([label, cells]) => {
    const values = sizes.map((size) => assertDefined(cells.get(size), label));
    const unit = values[0]?.unit ?? "";
    const growth = cells.get(GROWTH);
    return [
      label,
      ...values.map(({ value }) => (unit === "count" ? `${value}` : formatFigure(value))),
      unit === "count" ? "" : unit,
      ...(growth === undefined ? [] : [formatFigure(growth.value), verdict(growth)]),
    ];
  });
  return [alignColumns(columns, lines), ...notes].join("\n");
}
