/** Keeps the tests of the greatest risks in the earliest tiers. See "Tests" in CONTRIBUTING.md. */
import { expect, test } from "vitest";
import { readInventory } from "./checkout.ts";
import { computeKillerShares, extractConditionalTests, isInGate, isInNpmTest } from "./tiers.ts";

const inventory = readInventory();
const findFiles = (part: string) => inventory.testFiles.filter((path) => path.includes(part));

test("npm test runs the killers of 50 % of the mutants, and the gate those of 95 %", () => {
  const { npmTest, gate } = computeKillerShares(inventory);
  const advice = "move a file with killers to an earlier tier, or write a faster killer";
  expect(npmTest, advice).toBeGreaterThanOrEqual(50);
  expect(gate, advice).toBeGreaterThanOrEqual(95);
});

test.each([
  "monitor/paxos/acceptor.",
  "monitor/paxos/leader.",
  "osd/pg/peering/peering.",
  "osd/pg/recovery/recovery.",
  "gateway/s3/auth/authenticator.",
  "gateway/s3/auth/signature-v4.",
  "gateway/s3/handlers/multipart.",
  "sim/invariants/osd-peering.",
  "sim/invariants/paxos.",
  "sim/scenarios.",
])("npm test runs %s*", (part) => {
  expect(findFiles(part).filter(isInNpmTest)).not.toEqual([]);
});

test.each([
  ".prop.",
  "crash",
  "upgrade/data-directories.",
  "upgrade/encodings.",
  "upgrade/host-directories.",
  "upgrade/new-formats.",
  "osd/blob/partitioned-blob-store.",
  "osd/blob/segment-converter.",
  "sim/invariants/osd-split.",
])("the gate runs every file with %j in its path", (part) => {
  expect(findFiles(part)).not.toEqual([]);
  expect(findFiles(part).filter((path) => !isInGate(path))).toEqual([]);
});

test("a killer that needs root does not count", () => {
  const mutants = inventory.mutants.filter(
    ({ killedBy }) => "test" in killedBy && killedBy.test.endsWith("/path-owner.test.ts"),
  );
  expect(computeKillerShares({ ...inventory, mutants })).toEqual({ npmTest: 0, gate: 0 });
});

test("a condition ends with its statement", () => {
  const conditional = '  test.runIf(KELP_LONG)("b", () => {\n    check();\n  });';
  const source = `describe("a", () => {\n${conditional}\n  test("c", check);\n});`;
  expect(extractConditionalTests(source)).toBe(conditional);
});
