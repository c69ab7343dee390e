import { describe, expect, test } from "vitest";
import { duration, figure, movementRatio, percent } from "../../../../bench/placement/figure.ts";
import { measurePlacement } from "../../../../bench/placement/measure.ts";
import {
  movementNoise,
  type PlacementReport,
  type SchemeResult,
  summarizeRounds,
} from "../../../../bench/placement/report.ts";
import { median, spread } from "../../../../bench/placement/statistics.ts";
import {
  balanceChart,
  escapeHtml,
  movementChart,
  rateChart,
  rateMovement,
  tallestBar,
} from "../../../../cli/commands/bench/chart.ts";
import { formatHtmlReport } from "../../../../cli/commands/bench/html-report.ts";
import { formatReport } from "../../../../cli/commands/bench/text-report.ts";
import { generateCluster } from "../../../bench/placement/topology-fixture.ts";

/** Builds a small report with every optional section, using a fake clock. */
function sampleReport(): PlacementReport {
  const cluster = generateCluster({ hosts: 3, weights: "uneven" });
  let nowMs = 0;
  const hooks = { nowMs: () => nowMs++, progress: () => undefined };
  const results = measurePlacement({ cluster, pgCount: 600, seed: 1 }, hooks);
  return {
    ...results,
    cluster: "2 racks x 3 hosts x 2 osds, uneven weights",
    domain: "host",
    seed: 1,
    schemes: [...results.schemes.map(withAllFields), SKIPPED_SCHEME],
    peer: summarizeRounds("crushtool", [
      { peerNs: 3200, scalarNs: 1600, simdNs: 800 },
      { peerNs: 3300, scalarNs: 1500, simdNs: 800 },
      { peerNs: 3100, scalarNs: 1700, simdNs: 800 },
    ]),
  };
}

function withAllFields(scheme: SchemeResult): SchemeResult {
  if (scheme.balance === undefined || scheme.name !== "CRUSH") return scheme;
  return {
    ...scheme,
    simdMappingsPerSecond: 4_000_000,
    missing: 12,
    isPeer: true,
  };
}

const SKIPPED_SCHEME: SchemeResult = {
  name: "none",
  about: "A scheme that supports no cluster.",
  failure: "the cluster is too large for it",
  changes: [],
};

const report = sampleReport();

describe("movementNoise", () => {
  test("depends on the number of replicas that the smallest change moves", () => {
    const changes = [
      { name: "osd added", least: 0.01, trialCount: 4 },
      { name: "host added", least: 0.04, trialCount: 4 },
      { name: "nothing", least: 0, trialCount: 4 },
    ];
    // 1% of 600 PGs with 2 replicas is 12 replicas in each trial.
    expect(movementNoise({ ...report, changes })).toBeCloseTo(1 / Math.sqrt(48), 12);
    expect(movementNoise({ ...report, changes: [] })).toBe(0);
  });
});

const ROUNDS = [
  { peerNs: 3000, scalarNs: 2000, simdNs: 1000 },
  { peerNs: 8000, scalarNs: 4000, simdNs: 1600 },
  { peerNs: 3000, scalarNs: 1000, simdNs: 750 },
];

test("computes speedups per round, not from the medians", () => {
  const { name, turnCount, peerNs, scalar, simd } = summarizeRounds("peer", ROUNDS);
  expect({ name, turnCount }).toEqual({ name: "peer", turnCount: 3 });
  expect(peerNs).toEqual({ median: 3000, spread: [3000, 8000] });
  expect(scalar).toEqual({
    ns: { median: 2000, spread: [1000, 4000] },
    speedup: { median: 2, spread: [1.5, 3] },
  });
  expect(simd?.speedup).toEqual({ median: 4, spread: [3, 5] });
});

test("omits SIMD results if the SIMD mapper did not run", () => {
  const rounds = ROUNDS.map(({ peerNs, scalarNs }) => ({ peerNs, scalarNs }));
  expect(summarizeRounds("peer", rounds)).not.toHaveProperty("simd");
});

describe("the text report", () => {
  const text = formatReport(report, { all: true }).join("");

  test("has a row for each scheme and each change", () => {
    for (const { name } of report.schemes) expect(text).toMatch(new RegExp(`^${name} `, "m"));
    for (const { name } of report.changes) expect(text).toMatch(new RegExp(`^  ${name} `, "m"));
    expect(text).toMatch(/^crushtool +3,200 +3,100–3,300 +1$/m);
    expect(text).toMatch(/^simd +800 +800–800 +4\.00 +3\.88–4\.13$/m);
  });

  test("includes the random baseline", () => {
    expect(text).toContain(`random: ${figure(report.chance.stddev)}`);
  });

  test("describes unplaced replicas and skipped schemes", () => {
    const unwrapped = text.replaceAll(/\s+/g, " ");
    expect(unwrapped).toContain("Failed to place 12 replicas.");
    expect(unwrapped).toContain("Skipped: the cluster is too large for it.");
  });

  test.each([
    ["a small cluster", report],
    [
      "long scheme names",
      {
        ...report,
        schemes: report.schemes.map((each) => ({ ...each, name: each.name.padEnd(24, "x") })),
      },
    ],
    ["a long name", { ...report, cluster: `${"far/away/".repeat(12)}map, rule data` }],
    [
      "long change names",
      {
        ...report,
        changes: report.changes.map((each) => ({ ...each, name: `${each.name} `.repeat(5) })),
      },
    ],
    [
      "an extra scheme and wide numbers",
      {
        ...report,
        schemes: [{ ...report.schemes[0], name: "map" }, ...report.schemes].map((scheme) => ({
          ...scheme,
          name: scheme.name ?? "",
          about: scheme.about ?? "",
          changes: report.changes.map(({ name, least }) => ({ name, moved: least * 99.9 })),
        })),
      },
    ],
  ])("fits 80 columns with %s", (_, shown) => {
    const long = formatReport(shown, { all: true })
      .join("")
      .split("\n")
      .filter((line) => line.length > 80 && line.includes(" "));
    expect(long).toEqual([]);
  });

  test("has no trailing spaces", () => {
    expect(text).not.toMatch(/ $/m);
  });
});

describe("the HTML report", () => {
  const page = formatHtmlReport(report);

  test("is self-contained", () => {
    expect(page).not.toMatch(/https?:|\/\/|url\(|@import|<script|<link|<img|<iframe|src=|href=/);
  });

  test("closes every element", () => {
    const open: string[] = [];
    for (const [, end, name = "", rest = ""] of page.matchAll(/<(\/?)([a-z0-9]+)([^<>]*)>/g)) {
      if (name === "meta" || rest.endsWith("/")) continue;
      if (end === "/") expect(open.pop()).toBe(name);
      else open.push(name);
    }
    expect(open).toEqual([]);
  });

  test("shows every scheme and every change", () => {
    for (const { name } of report.schemes) expect(page).toContain(`<dt>${name}</dt>`);
    for (const { name } of report.changes) expect(page).toContain(`<th scope="row">${name}</th>`);
    for (const line of report.conclusions) expect(page).toContain(escapeHtml(line));
    expect(page).toContain(`<th scope="row">random</th>`);
    expect(page).toContain("Comparison with crushtool");
  });

  test("explains a skipped scheme", () => {
    expect(page).toContain("Skipped: the cluster is too large for it.");
  });

  test("escapes names from the map", () => {
    const evil = `<script>alert("x")</script>`;
    const changes = report.changes.map((each) => ({ ...each, name: evil }));
    const hostile = formatHtmlReport({ ...report, cluster: evil, domain: evil, changes });
    expect(hostile).not.toContain("<script");
    expect(hostile).toContain("&lt;script>");
  });
});

const BALANCE = { stddev: 1, min: 0, max: 2, histogram: { span: 0.5, counts: [3, 5, 4, 9] } };
const BASELINE = { mean: 10, stddev: 1, loadStddev: 0.1, min: 0.8, max: 1.2 };

function count(text: string, part: string): number {
  return text.split(part).length - 1;
}

/** Extracts all coordinates; an empty attribute becomes NaN. */
function coordinates(svg: string): number[] {
  return [...svg.matchAll(/ (?:x|y|x1|x2|y1|y2|cx|cy|width|height)="([^"]*)"/g)].map(([, text]) =>
    text === "" ? Number.NaN : Number(text),
  );
}

describe("the balance chart", () => {
  const chart = balanceChart(BALANCE, BASELINE, 8);

  test("has a bar for each non-empty bin and labels the axis", () => {
    expect(count(chart, '<rect class="bar"')).toBe(4);
    expect(chart).toContain("50.0 % to 75.0 % of the fair share: 3 devices");
    expect(chart).toContain("125 % to 150 % of the fair share: 9 devices");
    expect(chart).toContain(">50 %</text>");
    expect(chart).toContain(">150 %</text>");
  });

  test("clips bars at the top of the panel", () => {
    expect(coordinates(chart).filter((value) => value < 0)).toEqual([]);
  });

  test("scales to the tallest inner bar or the curve", () => {
    const scheme: SchemeResult = { name: "a", about: "", balance: BALANCE, changes: [] };
    const failed: SchemeResult = { name: "b", about: "", changes: [] };
    expect(tallestBar([scheme, failed], { ...BASELINE, loadStddev: 1000 })).toBe(5);
    // 21 devices, bins of 25% and a stddev of 0.1: the curve peaks at about 21.
    expect(tallestBar([scheme, failed], BASELINE)).toBeCloseTo(20.94, 2);
    expect(tallestBar([], BASELINE)).toBe(1);
  });
});

describe("the movement chart", () => {
  const changes = [
    { name: "osd added", least: 0.001, trialCount: 4 },
    { name: "host added", least: 0.01, trialCount: 4 },
    { name: "nothing", least: 0, trialCount: 4 },
  ];
  const scheme: SchemeResult = {
    name: "a",
    about: "",
    changes: [{ name: "osd added", moved: 0.003 }, { name: "host added" }, { name: "", moved: 1 }],
  };
  const chart = movementChart(scheme, changes);

  test("has a tick for each change and a dot for each supported change", () => {
    expect(count(chart, 'class="least"')).toBe(3);
    expect(count(chart, 'class="dot')).toBe(2);
    expect(chart).toContain(">3.00</text>");
    expect(chart).toContain(">–</text>");
    expect(chart).toContain(">∞</text>");
  });

  test.each([
    [1, 1, "good"],
    [1.25, 1, "good"],
    [1.9, 1, "fair"],
    [2.1, 1, "poor"],
    [0, 0, "good"],
    [0.1, 0, "poor"],
  ] as const)("rates %d moved against an optimum of %d as %s", (moved, least, tone) => {
    expect(rateMovement(moved, least)).toBe(tone);
  });
});

test("all chart coordinates are finite", () => {
  const charts = report.schemes.flatMap((scheme) => [
    movementChart(scheme, report.changes),
    ...(scheme.balance === undefined ? [] : [balanceChart(scheme.balance, report.chance, 5)]),
  ]);
  for (const chart of [...charts, rateChart(report)]) {
    expect(coordinates(chart).filter((value) => !Number.isFinite(value))).toEqual([]);
    expect(coordinates(chart).length).toBeGreaterThan(10);
  }
});

test("escapes HTML", () => {
  expect(escapeHtml(`<a href="x">&`)).toBe("&lt;a href=&quot;x&quot;>&amp;");
});

describe("number formatting", () => {
  test.each([
    [0, "0"],
    [435_912, "436,000"],
    [2.5471, "2.55"],
    [12.04, "12.0"],
    [0.000512345, "0.000512"],
  ])("%d is shown as %s", (value, text) => {
    expect(figure(value)).toBe(text);
  });

  test.each([
    [67, "67.0 ms"],
    [2871, "2.87 s"],
  ])("%d ms is shown as %s", (ms, text) => {
    expect(duration(ms)).toBe(text);
  });

  test.each([
    [1.26, "126 %"],
    [0.000999, "0.0999 %"],
    [0, "0 %"],
    [0.000001, "<0.001 %"],
  ])("%d is %s", (part, text) => {
    expect(percent(part)).toBe(text);
  });

  test.each([
    [0.2, 0.1, "2.00"],
    [0.1, 0.1, "1.00"],
    [0.9, 0.01, "90.0"],
    [0.9998, 0.1, "10.0"],
    [0.9, 1e-9, ">999"],
    [0, 0.1, "0.00"],
    [0, 0, "1.00"],
    [0.1, 0, "∞"],
    [undefined, 0.1, "–"],
  ])("%s moved with an optimum of %s is %s", (moved, least, text) => {
    expect(movementRatio(moved, least)).toBe(text);
  });
});

test.each([
  [[5], 5, [5, 5]],
  [[9, 1, 4], 4, [1, 9]],
  [[4, 1, 2, 100], 3, [1, 100]],
] as const)("the median of %j is %d", (values, middle, ends) => {
  expect(median(values)).toBe(middle);
  expect(spread(values)).toEqual(ends);
});

test("the median of no values is NaN", () => {
  expect(median([])).toBeNaN();
});
