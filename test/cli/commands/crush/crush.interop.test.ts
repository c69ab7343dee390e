/**
 * Differential tests against Ceph's crushtool on random maps. Given the same arguments, both must
 * produce the same bytes and reject the same maps.
 */

import { spawnSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import {
  createPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
} from "../../../../cluster/base/prng.ts";
import { SAMPLE } from "../../../crush/map-texts.ts";
import { randomMapText, tryCompile } from "../../../crush/random-text.ts";
import { interopTool } from "../../../harness/interop.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { RANDOM_SEED } from "../../../sim/engine/seeds.ts";
import { runInProcess } from "../../kelp-command.ts";

const FIXED_SEEDS = 30;
const SEEDS = [...Array(FIXED_SEEDS).keys(), RANDOM_SEED];

const folder = useTemporaryDirectory(beforeAll);

function crushtool(...args: string[]): { out: string; failed: boolean } {
  const { stdout, status } = spawnSync("crushtool", args, {
    cwd: folder,
    encoding: "utf8",
    maxBuffer: 2 ** 28,
  });
  return { out: stdout, failed: status !== 0 };
}

async function kelp(...args: string[]): Promise<{ out: string; failed: boolean }> {
  const { out, exitCode } = await runInProcess(["crush", ...args]);
  return { out, failed: exitCode !== 0 };
}

function path(name: string): string {
  return join(folder, name);
}

/** Writes the text to `map.txt` and compiles it to `map` with crushtool. */
function compileWithCrushtool(text: string): { accepted: boolean } {
  writeFileSync(path("map.txt"), text);
  rmSync(path("map"), { force: true });
  const { failed } = crushtool("-c", "map.txt", "-o", "map", "--enable-unsafe-tunables");
  return { accepted: !failed };
}

/** Asserts that `kelp crush test` and `crushtool --test` print the same output. */
async function compareTests(args: readonly string[]): Promise<void> {
  const theirs = crushtool("-i", "map", "--test", ...args);
  const ours = await kelp("test", "-i", path("map"), "--test", ...args);
  expect([args, ours.out, ours.failed]).toEqual([args, theirs.out, theirs.failed]);
}

const SHOWS = [
  "--show-mappings",
  "--show-bad-mappings",
  "--show-statistics",
  "--show-utilization",
  "--show-utilization-all",
];

function randomArgs(prng: Prng): string[] {
  const max = randomBetween(prng, 0, 300);
  const args = SHOWS.filter(() => randomChance(prng, 0.5));
  if (args.length === 0) args.push("--show-mappings");
  args.push("--min-x", String(randomBetween(prng, 0, max)), "--max-x", String(max));
  if (randomChance(prng, 0.6)) args.push("--num-rep", String(randomBetween(prng, 1, 6)));
  if (randomChance(prng, 0.3)) args.push("--rule", String(randomInt(prng, 12)));
  if (randomChance(prng, 0.2)) args.push("--pool-id", String(randomInt(prng, 9)));
  for (let count = randomInt(prng, 5); count > 0; count -= 1) {
    const weight = randomPick(prng, ["0", "0.5", "1", "1.5", "0.33333", "0.00001", "0.9999999"]);
    args.push("--weight", String(randomInt(prng, 42)), weight);
  }
  return args;
}

const withCrushtool = interopTool({ command: "crushtool", debianPackage: "ceph-base" });

withCrushtool("compared with crushtool", () => {
  describe.each(SEEDS)("the map of seed %i", (seed) => {
    const prng = createPrng(seed);
    const text = randomMapText(prng);

    test("compiles and decompiles to the same bytes, or is rejected by both", async () => {
      const { accepted } = compileWithCrushtool(text);
      const ours = await kelp("convert", path("map.txt"), "-o", path("ours"));
      expect(ours.failed).toBe(!accepted);
      if (!accepted) return;
      expect(readFileSync(path("ours")).equals(readFileSync(path("map")))).toBe(true);
      const { out } = await kelp("convert", path("ours"));
      expect(out).toBe(crushtool("-d", "map").out);
    });

    const ruleCount = tryCompile(text)?.rules.length ?? 0;
    test.skipIf(ruleCount === 0)("gives the same test output", async () => {
      compileWithCrushtool(text);
      await compareTests(randomArgs(prng));
      await compareTests(randomArgs(prng));
    });
  });

  const range = ["--min-x", "0", "--max-x", "50"];
  test.each<string[][]>([
    [["--show-mappings"]],
    [["--show-mappings", "--num-rep", "3"]],
    [["--show-mappings", "--rule", "1", "--num-rep", "2", "--min-x", "10", "--max-x", "20"]],
    [["--show-mappings", "--x", "7"]],
    [["--show-mappings", "--num-rep", "1", "--min-x", "5"]],
    [["--show-mappings", "--min-x", "9", "--max-x", "3"]],
    [["--show-mappings", "--min-rule", "1", "--max-rule", "1", "--min-x", "0", "--max-x", "5"]],
    [["--show-mappings", "--num-rep", "3", "--weight", "0", "0", "--weight", "1", "0.25"]],
    [["--show-bad-mappings", "--num-rep", "9", ...range]],
    [["--show-bad-mappings", "--show-mappings", "--rule", "1", "--num-rep", "4"]],
    [["--show-statistics", ...range]],
    [["--show-statistics", "--rule", "5"]],
    [["--show-statistics", "--num-rep", "4", "--weight", "2", "0"]],
    [["--show-utilization", "--num-rep", "2"]],
    [["--show-utilization", "--weight", "3", "0", "--weight", "2", "0.1", ...range]],
    [["--show-utilization-all", "--num-rep", "3", "--weight", "0", "0"]],
    [["--show-utilization-all", "--show-utilization", "--num-rep", "3", "--weight", "0", "0"]],
    [
      [
        "--show-utilization",
        "--show-statistics",
        "--show-mappings",
        "--show-bad-mappings",
        ...range,
      ],
    ],
    [["--show-mappings", "--pool-id", "4", "--num-rep", "2"]],
    [["--show-utilization", ...[0, 1, 2, 3].flatMap((osd) => ["--weight", `${osd}`, "0"])]],
  ])("%j prints the same", async (args) => {
    compileWithCrushtool(SAMPLE);
    await compareTests(args);
  });
});
