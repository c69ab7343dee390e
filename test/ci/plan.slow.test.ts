/** The planner, on the suites and durations of this checkout. */
import { existsSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { parse } from "yaml";
import { assertDefined } from "../../cluster/base/assert.ts";
import { PATH_RULES, rankChangedSuites } from "./changes.ts";
import { readInventory } from "./checkout.ts";
import {
  DEADLINE_SECONDS,
  END_SECONDS,
  planDefaultRun,
  planShards,
  predictSteps,
  SLOWDOWN,
  type Step,
  sumSeconds,
  TARGET_SECONDS,
} from "./plan.ts";
import { FULL_SHARDS, listSuites, type Suite, selectSuites } from "./suites.ts";

const inventory = readInventory();
const available = listSuites(inventory, false);
const sampled = selectSuites(available, []);
const full = selectSuites(listSuites(inventory, true), [], true);
const NFS_GUEST = "test/interop/vm/nfs.interop.test.ts";
const KAZOO = "test/interop/zookeeper/kazoo.interop.test.ts";

const namesOf = (suites: readonly Suite[]) => suites.map(({ name }) => name);
const listPlanned = (steps: readonly Step[]) => steps.flatMap(({ suites }) => namesOf(suites));
const rank = (...history: string[][]) => namesOf(rankChangedSuites(sampled, history));

describe("the suites", () => {
  test("include every test file that is not in the unit or slow tier", () => {
    const expected = inventory.testFiles.filter((path) => /\.(?!slow\.)\w+\.test\.ts$/.test(path));
    expect(new Set(available.flatMap(({ testFile }) => testFile ?? []))).toEqual(new Set(expected));
  });

  test("use every function of stages.sh, and no other", () => {
    const functions = readFileSync(".ci/stages.sh", "utf8").match(/(?<=^stage_)\w+/gm);
    for (const suites of [available, full])
      expect(new Set(["build", ...suites.map(({ stage }) => stage.name)])).toEqual(
        new Set(functions),
      );
  });

  test.each(["bench 'aging' works", "bench 's3' works", "a new test"])(
    "put %j in one part",
    (title) => {
      const parts = selectSuites(sampled, ["test/bench/smoke"]);
      expect(parts.filter(({ titlePattern = "" }) => title.match(titlePattern))).toHaveLength(1);
    },
  );

  test("include Nova only in a full run or by name", () => {
    const nova = "test/interop/openstack/nova.interop.test.ts";
    expect(namesOf(sampled)).not.toContain(nova);
    expect(namesOf(selectSuites(available, ["cloud"]))).not.toContain(nova);
    expect(namesOf(selectSuites(available, ["nova"]))).toEqual([nova]);
    expect(namesOf(full)).toContain(nova);
  });

  test("include a recent Cinder release only in a full run or by name", () => {
    const suites = selectSuites(available, ["cinder"]);
    const cloud = namesOf(selectSuites(available, ["cloud"]));
    expect(suites).toHaveLength(6);
    for (const { name, args } of suites) {
      expect(namesOf(sampled)).not.toContain(name);
      expect(namesOf(full)).toContain(name);
      expect(cloud.includes(args[0] ?? "")).toBe(!name.includes("cinder-services"));
    }
  });

  test("run the floating address tests with KELP_LONG, which all of them need", () => {
    const suites = selectSuites(sampled, ["test/interop/vm/floating-address."]);
    expect(suites).toMatchObject([{ stage: { isLong: true } }]);
  });

  test("include the soak test only in a full run or by name", () => {
    expect(namesOf(sampled)).not.toContain("soak");
    expect(namesOf(selectSuites(available, ["soak"]))).toEqual(["soak"]);
    expect(namesOf(full)).toContain("soak");
  });

  test("split seeds into ranges without gaps", () => {
    const seeds = selectSuites(full, ["simulations/history/"]).flatMap(({ args }) => {
      const [first = 0, length = 0] = args.join().match(/\d+/g)?.map(Number) ?? [];
      return Array.from({ length }, (_, index) => first + index);
    });
    expect(seeds).toEqual(Array.from({ length: 500 }, (_, index) => 101 + index));
  });
});

describe("changed paths", () => {
  test("have rules that name existing paths and suites", () => {
    expect(Object.keys(PATH_RULES).filter((path) => !existsSync(path))).toEqual([]);
    const names = namesOf(sampled.filter(({ stage }) => stage.name !== "mutants")).join();
    expect(
      Object.values(PATH_RULES)
        .flat()
        .filter((part) => !names.includes(part)),
    ).toEqual([]);
  });

  test("select the suites of their rule, themselves, or the tests beside a fixture", () => {
    expect(rank(["fs/new.ts"])).toContain(NFS_GUEST);
    expect(rank(["fs/new.ts"])).not.toContain(KAZOO);
    expect(rank([KAZOO, "LICENSE"])).toEqual([KAZOO]);
    expect(rank(["test/interop/vm/guest.ts"])).toContain(NFS_GUEST);
  });

  test("select a mutant by its source or its killer", () => {
    const killedBy = { test: "test/a.test.ts", title: "" };
    const mutant = {
      name: "fs/a",
      invariant: "",
      file: "fs/a.ts",
      find: "",
      replace: "",
      killedBy,
    };
    const suites = selectSuites(listSuites({ ...inventory, mutants: [mutant] }, false), [
      "mutants",
    ]);
    const count = (path: string) => rankChangedSuites(suites, [[path]]).length;
    expect(["fs/a.ts", "test/a.test.ts", "fs/b.ts"].map(count)).toEqual([1, 1, 0]);
  });

  test("take no budget for a suite that would be too late to start", () => {
    const short = assertDefined(selectSuites(sampled, [KAZOO])[0], KAZOO);
    const long = { ...short, name: "long", seconds: 590 };
    const plan = planDefaultRun(sampled, [long, short], "a");
    expect(listPlanned(predictSteps(plan))).toContain(KAZOO);
  });

  test("rank recent and focused commits first", () => {
    expect(rank([KAZOO], [NFS_GUEST])).toEqual([KAZOO, NFS_GUEST]);
    expect(rank([KAZOO, "a", "b"], [NFS_GUEST])).toEqual([NFS_GUEST, KAZOO]);
  });
});

describe("the default run", () => {
  test("plans each suite once: the gate, the changed ones, and then the rotation", () => {
    const plan = planDefaultRun(sampled, sampled, "a");
    expect(listPlanned(plan).sort()).toEqual(namesOf(sampled).sort());
    expect(plan.map(({ reason }) => reason).join()).toMatch(/^(gate,)+(changed,)+(rotation,?)+$/);
  });

  test("runs the whole gate on any machine", () => {
    const steps = predictSteps(planDefaultRun(sampled, [], "a"), 100);
    expect(steps.map(({ stage }) => stage.name).join(" ")).toBe(
      "build lint generated unit slow simulations critical property journey",
    );
  });

  test.each([
    [TARGET_SECONDS, 1],
    [END_SECONDS, SLOWDOWN],
  ])("ends within %i s at %i times the estimates", (seconds, slowdown) => {
    const changed = selectSuites(sampled, ["vm", "story", "browser", "fuzz"]);
    for (let commit = 0; commit < 300; commit++) {
      const steps = predictSteps(planDefaultRun(sampled, changed, `${commit}`), slowdown);
      expect(slowdown * sumSeconds(steps)).toBeLessThanOrEqual(seconds);
    }
  });

  test.each([1, SLOWDOWN])(
    "gives every suite its turn in time, despite changes, at %i times the estimates",
    (slowdown) => {
      // These changes alone would fill every run.
      const changed = selectSuites(sampled, ["vm", "story", "browser", "fuzz"]);
      expect(sumSeconds(changed)).toBeGreaterThan(DEADLINE_SECONDS);
      const waiting = new Set(namesOf(sampled));
      for (let commit = 0; commit < 2_000 && waiting.size > 0; commit++) {
        const plan = planDefaultRun(sampled, changed, `${commit}`);
        const steps = predictSteps(plan, slowdown);
        const turn = assertDefined(
          plan.find(({ reason }) => reason === "rotation"),
          "a rotation",
        );
        expect(
          steps.includes(turn),
          `no time for ${listPlanned([turn])}; split it or shorten the gate`,
        ).toBe(true);
        const lastStartSeconds = slowdown * sumSeconds(steps.slice(0, -1));
        if (steps.at(-1) !== turn) expect(lastStartSeconds).toBeLessThanOrEqual(DEADLINE_SECONDS);
        expect(slowdown * sumSeconds(steps)).toBeLessThanOrEqual(END_SECONDS);
        for (const name of listPlanned(steps)) waiting.delete(name);
      }
      expect([...waiting]).toEqual([]);
    },
  );
});

test("the shards of a full run have each suite once, and take under an hour on a slow machine", () => {
  const shards = planShards(full, FULL_SHARDS);
  expect(listPlanned(shards.flat()).sort()).toEqual(namesOf(full).sort());
  expect(SLOWDOWN * Math.max(...shards.map(sumSeconds))).toBeLessThan(END_SECONDS);
  expect(readFileSync("CONTRIBUTING.md", "utf8")).toContain(`--shard 1/${FULL_SHARDS}`);
  const nightly = parse(readFileSync(".github/workflows/nightly.yml", "utf8")).jobs.full;
  const numbers = Array.from({ length: FULL_SHARDS }, (_, index) => index + 1);
  expect(nightly.strategy.matrix.shard).toEqual(numbers);
  expect(nightly.with.arguments).toContain(`/${FULL_SHARDS}`);
});
