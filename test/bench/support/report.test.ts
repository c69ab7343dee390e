import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { Measurement } from "../../../bench/support/bench.ts";
import {
  compareRounds,
  formatComparisons,
  toRatioMeasurement,
} from "../../../bench/support/comparison.ts";
import { replaceSection } from "../../../bench/support/markdown.ts";
import {
  combine,
  formatBenchList,
  formatFigure,
  machineLine,
  table,
  verdict,
} from "../../../bench/support/report.ts";

describe("figures", () => {
  test.each([
    [0, "0.00"],
    [0.98765, "0.988"],
    [1, "1.00"],
    [12.345, "12.3"],
    [123.45, "123"],
    [999.4, "999"],
    [999.6, "1.00k"],
    [12_345, "12.3k"],
    [999_600, "1.00M"],
    [1_234_567, "1.23M"],
    [1.5e9, "1.50G"],
    [1.5e13, "15000G"],
    [-12_345, "-12.3k"],
  ])("formats %d as %s", (value, text) => {
    expect(formatFigure(value)).toBe(text);
  });

  test("are accurate to three significant digits", async () => {
    const factors = { k: 1e3, M: 1e6, G: 1e9, "": 1 };
    await fc.assert(
      fc.property(fc.double({ min: 1e-3, max: 1e12, noNaN: true }), (value) => {
        const [, digits = "", suffix = ""] = /^([\d.]+)([kMG]?)$/.exec(formatFigure(value)) ?? [];
        const shown = Number(digits) * factors[suffix as keyof typeof factors];
        expect(Math.abs(shown / value - 1)).toBeLessThanOrEqual(0.00501);
      }),
    );
  });
});

test.each([
  [{ atLeast: 10 }, "ok", "10.0"],
  [{ atLeast: 9.9 }, "ok", "9.90"],
  [{ atLeast: 10.1 }, "short", "10.1"],
  [{ atMost: 10 }, "ok", "≤ 10.0"],
  [{ atMost: 9.9 }, "short", "≤ 9.90"],
  [{}, "", ""],
])("the verdict for 10 against the target %j is %j", (target, expected, targetText) => {
  const measurement = { what: "x", value: 10, unit: "ms", ...target };
  expect(verdict(measurement)).toBe(expected);
  expect(table([measurement])).toContain(targetText);
});

describe("the table", () => {
  test("aligns columns and wraps descriptions", () => {
    const measurements: Measurement[] = [
      { what: "encode", value: 1.234, unit: "GB/s", atLeast: 1, spread: [1.1, 1.3] },
      {
        what: "echo 4 KiB, 64 in flight, 2 processes, raw node:net",
        value: 25_312,
        unit: "requests/s",
        atLeast: 26_000,
        spread: [24_100, 26_000],
      },
      { what: "echo, Kelp / raw node:net", value: 0.7, unit: "x" },
    ];
    expect(`\n${table(measurements)}\n`).toBe(`
what                          measured                   spread  target  verdict
encode                            1.23  GB/s          1.10–1.30    1.00  ok
echo 4 KiB, 64 in flight, 2
  processes, raw node:net        25.3k  requests/s  24.1k–26.0k   26.0k  short
echo, Kelp / raw node:net        0.700  x
`);
  });

  test("prints only the header without measurements", () => {
    expect(table([])).toBe("what  measured    spread  target  verdict");
  });

  test("keeps to 80 columns and shows every measurement once", async () => {
    const word = fc.stringMatching(/^[a-z]{1,12}$/);
    const measurement = fc.record<Measurement>(
      {
        what: fc.array(word, { minLength: 1, maxLength: 12 }).map((words) => words.join(" ")),
        value: fc.double({ min: 0.1, max: 1e12, noNaN: true }),
        unit: word,
        atLeast: fc.double({ min: 0.1, max: 1e12, noNaN: true }),
        spread: fc.tuple(fc.nat(), fc.nat()),
      },
      { requiredKeys: ["what", "value", "unit"] },
    );
    await fc.assert(
      fc.property(fc.array(measurement, { maxLength: 6 }), (measurements) => {
        const lines = table(measurements).split("\n");
        expect(lines.filter((line) => line.length > 80)).toEqual([]);
        const words = table(measurements).split(/\s+/);
        for (const { what, value } of measurements) {
          expect(words).toEqual(expect.arrayContaining([...what.split(" "), formatFigure(value)]));
        }
      }),
    );
  });
});

describe("repeated runs", () => {
  test("a single run is unchanged", () => {
    const run: Measurement[] = [{ what: "a", value: 1, unit: "x", spread: [0, 2] }];
    expect(combine([run])).toEqual(run);
  });

  test("combine into the median and the widest spread of each measurement", () => {
    const run = (value: number, spread?: readonly [number, number]): Measurement[] => [
      { what: "a", value, unit: "x", atLeast: 2, ...(spread && { spread }) },
      { what: "b", value: value * 10, unit: "y" },
    ];
    expect(combine([run(1, [0.5, 3]), run(5), run(2, [2, 9])])).toEqual([
      { what: "a", value: 2, unit: "x", atLeast: 2, spread: [0.5, 9] },
      { what: "b", value: 20, unit: "y", spread: [10, 50] },
    ]);
  });

  test("must contain the same measurements", () => {
    const one: Measurement[] = [{ what: "a", value: 1, unit: "x" }];
    expect(() => combine([one, []])).toThrow('"a" of every run is missing');
  });
});

test("the benchmark list wraps long descriptions", () => {
  const run = (): Promise<Measurement[]> => Promise.resolve([]);
  const about = Array.from({ length: 20 }, () => "words").join(" ");
  const text = formatBenchList([
    { name: "kv", about: "the store", run },
    { name: "wire", about, run },
  ]);
  const [first, second, third] = text.split("\n");
  expect(first).toBe("kv    the store");
  expect(second).toMatch(/^wire {2}words/);
  expect(third).toMatch(/^ {8}words/);
});

test("the machine line omits the date and collapses spaces in the CPU model", () => {
  const machine = {
    cpu: " Some(R)  CPU   @ 2.00GHz",
    cores: 2,
    memoryBytes: 7.9 * 1024 ** 3,
    node: "20.19.0",
    platform: "linux x64",
  };
  expect(machineLine(machine)).toBe(
    "Some(R) CPU @ 2.00GHz, 2 cores, 8 GiB, linux x64, Node 20.19.0",
  );
  expect(machineLine({ ...machine, cpu: "", cores: 1 })).toMatch(/^unknown processor, 1 core, /);
});

describe("compareRounds", () => {
  const rounds = [
    [10, 5],
    [40, 10],
    [30, 10],
  ] as const;

  test.each([
    ["/s", 3, [2, 4]],
    ["ms", 1 / 3, [1 / 4, 1 / 2]],
  ] as const)("for unit %s, Kelp's advantage is %d", (unit, median, spread) => {
    const compared = compareRounds({ what: "work", unit, rounds });
    expect(compared).toEqual({
      what: "work",
      unit,
      kelp: { median: 30, spread: [10, 40] },
      peer: { median: 10, spread: [5, 10] },
      ratio: { median, spread },
    });
  });

  test("reports the ratio as a measurement", () => {
    const compared = compareRounds({ what: "work", unit: "/s", rounds, atLeast: 2 });
    expect(toRatioMeasurement(compared, "Ceph")).toEqual({
      what: "vs Ceph: work",
      value: 3,
      unit: "x as good",
      spread: [2, 4],
      atLeast: 2,
    });
  });
});

describe("the benchmarks page", () => {
  test("has a table of ratios for a peer", () => {
    const comparisons = [
      compareRounds({ what: "creates", unit: "/s", rounds: [[1_000, 250]] }),
      compareRounds({ what: "latency", unit: "ms", rounds: [[2, 1]] }),
    ];
    expect(formatComparisons("ZooKeeper", comparisons)).toBe(`|  | Kelp | ZooKeeper | ratio |
|---|--:|--:|--:|
| creates | 1,000/s | 250/s | **4.00** (4.00–4.00) |
| latency | 2.00 ms | 1.00 ms | **0.500** (0.500–0.500) |`);
  });

  test("keeps the other sections when one is replaced", () => {
    const page = "# T\n\n## A\n\nold\n\n### A1\n\nold\n\n## B\n\nb\n";
    expect(replaceSection(page, "A", "new")).toBe("# T\n\n## A\n\nnew\n\n## B\n\nb\n");
    expect(replaceSection(page, "B", "b")).toBe(page);
    expect(() => replaceSection(page, "A1", "new")).toThrow('no section "A1"');
  });
});
