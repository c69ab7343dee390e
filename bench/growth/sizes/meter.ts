/** Measures what a piece of work costs osd.0, per item. */
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { HARD_DISK } from "../../disk/disk-model.ts";
import { cpuSeconds, totalCpuSeconds } from "../../load/processes.ts";
import type { Measurement, Progress } from "../../support/bench.ts";
import { table } from "../../support/report.ts";
import type { OsdDisks, Site } from "./site.ts";

const UNITS = {
  elapsed: "ms/item",
  "OSD CPU": "ms/item",
  "other CPU": "ms/item",
  "data disk busy": "ms/item",
  "data disk reads": "reads/item",
  "metadata disk reads": "reads/item",
  "metadata read": "kB/item",
  "metadata written": "kB/item",
};
type Costs = Record<keyof typeof UNITS, number>;

export class Meter {
  readonly measurements: Measurement[] = [];
  /** The clients and servers whose CPU time counts. */
  readonly otherPids = [process.pid];
  readonly #site: Site;
  readonly #disks: OsdDisks;
  readonly #progress: Progress;

  constructor(site: Site, disks: OsdDisks, progress: Progress) {
    this.#site = site;
    this.#disks = disks;
    this.#progress = progress;
  }

  /** `work` returns the number of items that it has processed. */
  async measure(name: string, work: () => Promise<number>): Promise<void> {
    this.#progress(name);
    const before = this.#readTotals();
    const items = await work();
    const after = this.#readTotals();
    assert(items > 0, `${name} made no progress; increase BENCH_SECONDS`);
    this.measurements.push({ what: `${name}: sample`, value: items, unit: "items" });
    for (const cost of Object.keys(UNITS) as (keyof Costs)[]) {
      const value = (after[cost] - before[cost]) / items;
      this.measurements.push({ what: `${name}: ${cost}`, value, unit: UNITS[cost] });
    }
  }

  #readTotals(): Costs {
    const { cluster, model } = this.#site;
    const modelled = assertDefined(model.readCounters()[0], "the modelled disk");
    const data = this.#disks.data.readCounters();
    const metadata = this.#disks.metadata.readCounters();
    const deviceUs = data.reads * HARD_DISK.seekUs + data.readBytes / HARD_DISK.bytesPerUs;
    return {
      elapsed: performance.now(),
      "OSD CPU": cluster.osds.size > 0 ? 1_000 * cpuSeconds(cluster.osd(0).pid) : 0,
      "other CPU": 1_000 * totalCpuSeconds(this.otherPids),
      "data disk busy": (modelled.busyUs + deviceUs) / 1_000,
      "data disk reads": modelled.reads + data.reads,
      "metadata disk reads": metadata.reads,
      "metadata read": metadata.readBytes / 1_000,
      "metadata written": metadata.writtenBytes / 1_000,
    };
  }
}

const HEADER = [
  ["", "total", "OSD", "other", "data", "data", "meta", "meta kB", "meta kB"],
  ["items", "ms", "CPU ms", "CPU ms", "ms", "reads", "reads", "read", "written"],
];

/** Prints the costs of each piece of work in one row, after a table of the other measurements. */
export function formatCosts(measurements: readonly Measurement[]): string {
  const rows = new Map<string, string[]>();
  const others: Measurement[] = [];
  for (const each of measurements) {
    const [work = ""] = each.what.split(": ");
    if (!each.unit.includes("item")) others.push(each);
    else
      rows.set(work, [
        ...(rows.get(work) ?? []),
        `${Number(Number(each.value.toPrecision(3)).toFixed(3))}`,
      ]);
  }
  if (rows.size === 0) return table(others);
  const formatRow = (cells: readonly string[]) => cells.map((cell) => cell.padStart(8)).join(" ");
  const lines = [...rows].flatMap(([work, cells]) => [work, formatRow(cells)]);
  return [table(others), "", "Costs per item:", ...HEADER.map(formatRow), ...lines].join("\n");
}
