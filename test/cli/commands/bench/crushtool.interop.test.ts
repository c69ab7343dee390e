import { describe, expect, test } from "vitest";
import { parseTimes } from "../../../../bench/placement/ceph-tool.ts";
import { compareWithCrushtool } from "../../../../bench/placement/crushtool.ts";
import { generateCluster } from "../../../bench/placement/topology-fixture.ts";
import { interopTool } from "../../../harness/interop.ts";

describe("parseTimes", () => {
  test.each([
    ["0m0.001s 0m0.002s\n0m1.250s 0m0.010s\n", 1.25],
    ["0m0.000000s 0m0.000000s\n2m3.500000s 0m0.010000s\n", 123.5],
  ])("parses %j as %d s of child user time", (text, seconds) => {
    expect(parseTimes(text)).toBe(seconds);
  });

  test("rejects other output", () => {
    expect(() => parseTimes("real 1.2")).toThrow("cannot parse");
  });
});

interopTool({ command: "crushtool", debianPackage: "ceph-base" })(
  "comparison with crushtool",
  () => {
    test("measures the time per mapping of both implementations", () => {
      const cluster = generateCluster({ hosts: 3, osds: 3 }, 3);
      const run = { mappingCount: 100_000, roundCount: 1 };
      const rounds: number[] = [];
      const comparison = compareWithCrushtool(cluster, run, (round) => rounds.push(round));
      expect(comparison).toMatchObject({ name: "crushtool", turnCount: 1 });
      expect(comparison.peerNs.median).toBeGreaterThan(0);
      expect(comparison.scalar.ns.median).toBeGreaterThan(0);
      expect(rounds).toEqual([0]);
    });
  },
);
