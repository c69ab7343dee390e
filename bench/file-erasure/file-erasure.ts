/** Compares file systems in a 4+2 pool with three replicas, on six OSDs and with history. */
import { spawnSync } from "node:child_process";
import { type Bench, type Measurement, selectCases } from "../support/bench.ts";
import {
  measureFirstWrites,
  measureImportRates,
  measureObjectSizes,
  measureRandomWrites,
  measureReads,
  measureSmallFiles,
} from "./rates.ts";
import {
  measureFullConversions,
  measureLargeFiles,
  measureLargeImport,
  measureMediumImport,
  measureMixedTree,
} from "./space.ts";
import { measureWeeks } from "./week.ts";

const PARTS = {
  space: measureLargeFiles,
  mixed: measureMixedTree,
  week: measureWeeks,
  import: measureImportRates,
  read: measureReads,
  objects: measureObjectSizes,
  "first-write": measureFirstWrites,
  small: measureSmallFiles,
  random: measureRandomWrites,
};
/** These mount a small tmpfs for each OSD. */
const ROOT_PARTS = {
  "fill-large": measureLargeImport,
  "fill-medium": measureMediumImport,
  full: measureFullConversions,
};

const isRoot = () => process.getuid?.() === 0;

export const fileErasureBench: Bench = {
  name: "file-erasure",
  about: "the space and speed of erasure-coded file systems, relative to three replicas",
  unavailable: () => (spawnSync("cc", ["--version"]).error ? "needs a C compiler" : undefined),
  skippedParts: () => (isRoot() ? [] : [`${Object.keys(ROOT_PARTS).join(", ")}: run as root`]),
  async run(scale, progress) {
    const { BENCH_PARTS } = process.env;
    const results: Measurement[] = [];
    for (const measure of selectCases({ ...PARTS, ...(isRoot() && ROOT_PARTS) }, BENCH_PARTS)) {
      progress(measure.name);
      results.push(...(await measure(scale)));
    }
    return results;
  },
};
