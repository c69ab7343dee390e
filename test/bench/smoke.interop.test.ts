/** Runs every benchmark at a tiny scale to check that it still works. The figures are ignored. */
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { BENCHES } from "../../bench/benches.ts";
import { s3Bench } from "../../bench/cluster/s3.ts";
import { sourcePath } from "../harness/kelp-script.ts";

const { CI } = process.env;
/** Some benchmarks start several clusters. */
const TIMEOUT_MS = 300_000;

describe.each(BENCHES)("bench $name", (bench) => {
  const reason = bench.unavailable?.();
  // CI must have every prerequisite.
  const isSkipped = reason !== undefined && !CI;
  test.skipIf(isSkipped)("produces measurements", { timeout: TIMEOUT_MS }, async () => {
    const steps: string[] = [];
    const measurements = await bench.run("tiny", (step) => steps.push(step));
    expect(measurements).not.toEqual([]);
    expect(steps).not.toEqual([]);
    for (const { what, value, unit, spread, atMost } of measurements) {
      // Only a count of events, or a figure whose target is zero, can be zero. Linux counts CPU time
      // in ticks of 10 ms.
      const isCount = /^(?:events|ms\/op)$|\/item$/.test(unit) || what.startsWith("idle CPU");
      const canBeZero = isCount || atMost === 0;
      if (!canBeZero || value !== 0) expect(value, what).toBeGreaterThan(0);
      expect(value, what).toBeLessThan(Number.POSITIVE_INFINITY);
      expect(unit, what).not.toBe("");
      if (spread !== undefined) {
        expect(spread[0], what).toBeLessThanOrEqual(value);
        expect(spread[1], what).toBeGreaterThanOrEqual(value);
      }
    }
    expect(new Set(measurements.map(({ what }) => what)).size).toBe(measurements.length);
  });
});

test("the S3 variants compare Kelp with a baseline", { timeout: TIMEOUT_MS }, async () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv("BENCH_BASELINE", sourcePath("."));
  vi.stubEnv("BENCH_CLUSTER", "single");
  vi.stubEnv("BENCH_WORKLOADS", "put-4k:random,delete:1");
  const measurements = await s3Bench.run("tiny", () => {});
  const ratios = measurements.filter(({ unit }) => unit === "x");
  expect(ratios.map(({ atLeast }) => atLeast)).toEqual([1, 1]);
  for (const { what, value } of measurements) expect(value, what).toBeGreaterThan(0);
});

test("benchmark names are unique", () => {
  expect(new Set(BENCHES.map(({ name }) => name)).size).toBe(BENCHES.length);
});

describe("npm run bench", () => {
  function bench(...args: string[]): { status: number | null; stdout: string; stderr: string } {
    const script = fileURLToPath(new URL("../../build/bench/run.js", import.meta.url));
    return spawnSync(process.execPath, [script, ...args], { encoding: "utf8" });
  }

  test("--list lists every bench", () => {
    const { status, stdout } = bench("--list");
    expect(status).toBe(0);
    for (const { name } of BENCHES) expect(stdout).toMatch(new RegExp(`^${name} `, "m"));
  });

  test.each([
    [["warp"], "no such bench: warp"],
    [["--repeat", "0"], "--repeat takes a number"],
    [["--repeat", "many"], "--repeat takes a number"],
    [["--nope"], "--nope"],
  ])("rejects %j as a usage error", (args, message) => {
    const { status, stdout, stderr } = bench(...args);
    expect({ status, stdout }).toEqual({ status: 2, stdout: "" });
    expect(stderr).toContain(message);
    expect(stderr).toContain("usage: npm run bench");
  });
});
