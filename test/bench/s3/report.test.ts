import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { drawS3Charts, formatS3Section } from "../../../bench/s3/report.ts";
import type { S3Results, WorkloadRounds } from "../../../bench/s3/rounds.ts";
import { SIDES, type Side } from "../../../bench/s3/sides.ts";
import { LINK_WORKLOADS, WORKLOADS } from "../../../bench/s3/workloads.ts";

const { kelp, kelp4, local, baseline, rgw, minio, minio4, garage, seaweedfs } = SIDES;
const COPIES = [kelp, local, rgw, garage, seaweedfs].map(({ title }) => title);
const ERASURE = [kelp4, minio4].map(({ title }) => title);

// The report would otherwise run the installed servers to find their versions.
beforeEach(() => void vi.stubEnv("PATH", "/nonexistent"));
afterEach(() => void vi.unstubAllEnvs());

function toRounds(rates: readonly (readonly [Side, number[]])[]): WorkloadRounds["rounds"] {
  const toRound = (perSecond: number) => ({ perSecond, p99Ms: 1, cpuMs: 1 });
  return new Map(rates.map(([side, perSecond]) => [side, perSecond.map(toRound)]));
}

function measureAll(sides: readonly Side[] = Object.values(SIDES)): S3Results {
  const rounds = toRounds(sides.map((side) => [side, [10]]));
  const workloads = [
    { workload: WORKLOADS["get-4k"], rounds },
    { workload: WORKLOADS["put-4m"], rounds, diskRates: [100] },
    { workload: LINK_WORKLOADS["put-4m:200mbit"], rounds },
  ];
  return { sides, workloads, failures: [] };
}

/** Returns the cells of each table of figures, without its first column and its rule. */
function parseTables(section: string): string[][][] {
  const tables = section.split("\n\n").filter((block) => block.includes("|--:|"));
  const parseRow = (row: string) => row.slice(2, -2).split(" | ").slice(1);
  return tables.map((table) => table.split("\n").toSpliced(1, 1).map(parseRow));
}

test("each table has the systems of one redundancy, and no limited links", () => {
  const tables = parseTables(formatS3Section(measureAll()));
  const titles: string[] = Object.values(SIDES).map(({ title }) => title);
  const systems = tables.map(([header = []]) => header.filter((cell) => titles.includes(cell)));
  expect(systems).toEqual([...Array(4).fill(COPIES), ...Array(4).fill(ERASURE)]);
  expect(tables.map((rows) => rows.length)).toEqual(Array(8).fill(3));
});

test("each chart has the systems of one redundancy, and the section links to it", () => {
  const charts = drawS3Charts(measureAll());
  const listLabels = (chart: string) => new Set(chart.match(/(?<=text-anchor="end">)[^<]+/g));
  expect([...charts.values()].map(listLabels)).toEqual([new Set(COPIES), new Set(ERASURE)]);
  expect(formatS3Section(measureAll()).match(/[\w-]+\.svg/g)).toEqual([...charts.keys()]);
});

test("the rate written to the disk is the median upload rate times the redundancy", () => {
  const rounds = toRounds([
    [kelp, [10, 20, 90]],
    [kelp4, [30, 30, 30]],
    [minio4, [40, 40, 40]],
  ]);
  const section = formatS3Section({
    // The workload failed on `kelp up`.
    sides: [kelp, local, kelp4, minio4],
    workloads: [{ workload: WORKLOADS["put-4m"], rounds, diskRates: [100, 200, 125] }],
    failures: [],
  });
  const [, copies = [], , , , erasure = []] = parseTables(section);
  expect(copies.slice(1)).toEqual([
    ["80.0", "–", "–"],
    ["240", "–", "500 (400–800)"],
  ]);
  expect(erasure.slice(1)).toEqual([
    ["120", "160", "–"],
    ["240", "320", "500 (400–800)"],
  ]);
});

test("a group without systems has no tables, and its systems are listed as absent", () => {
  const section = formatS3Section(
    measureAll([kelp, local, rgw, garage, seaweedfs, baseline, minio]),
  );
  expect(parseTables(section)).toHaveLength(4);
  const notes = section.match(/^- .*/gm);
  expect(notes).toEqual(ERASURE.map((title) => expect.stringContaining(title)));
});
