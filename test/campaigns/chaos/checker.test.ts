import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  createPrng,
  type Prng,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { RegisterOperation, RegisterOutcome } from "../../sim/checker/linearizability.ts";
import { type AnomalyKind, findAnomalies } from "./checker.ts";
import { type Call, type Method, OperationLog, type OperationRecord } from "./history.ts";

type Step = readonly [Method, RegisterOperation, RegisterOutcome | undefined];

const READ: RegisterOperation = { type: "read" };
const WRITTEN: RegisterOutcome = { type: "written" };
const put = (value: string): Step => ["put", { type: "write", value }, WRITTEN];
const unknownPut = (value: string): Step => ["put", { type: "write", value }, undefined];
const remove: Step = ["delete", { type: "write", value: undefined }, WRITTEN];
const unknownRemove: Step = ["delete", { type: "write", value: undefined }, undefined];
const create = (value: string, swapped: boolean): Step => [
  "put",
  { type: "compareAndSet", expected: undefined, value },
  { type: "compared", swapped },
];
const replace = (expected: string, value: string, swapped: boolean): Step => [
  "put",
  { type: "compareAndSet", expected, value },
  { type: "compared", swapped },
];
const read = (value: string | undefined, method: Method = "get"): Step => [
  method,
  READ,
  { type: "read", value },
];

const TARGET = { protocol: "S3", wasSent: true, client: "c", key: "k" } as const;

/** Checks a history of sequential groups of concurrent steps. A number is a pause in minutes. */
function anomalyKinds(...groups: readonly (Step | readonly Step[] | number)[]): AnomalyKind[] {
  let nowMs = 0;
  const log = new OperationLog(() => nowMs);
  for (const group of groups) {
    if (typeof group === "number") {
      nowMs += group * 60_000;
      continue;
    }
    const steps = (typeof group[0] === "string" ? [group] : group) as readonly Step[];
    const calls = steps.map((step) => [step, log.invoke()] as const);
    for (const [[method, operation, outcome], call] of calls) {
      log.complete(call, { ...TARGET, method, operation, outcome });
    }
  }
  return findAnomalies(log.records).map(({ kind }) => kind);
}

test.each([
  ["write", unknownPut("a"), "a"],
  ["delete", unknownRemove, undefined],
])(
  "an unknown %s may take effect late, but only within the time limit",
  (_, unknownStep, value) => {
    expect(anomalyKinds(unknownStep, put("b"), 1, read("b"), 9, read(value), read(value))).toEqual(
      [],
    );
    expect(anomalyKinds(unknownStep, put("b"), 9, read("b"), 1, read(value))).toEqual([
      "lost write",
    ]);
  },
);

describe("valid histories", () => {
  test.each<readonly [string, readonly (Step | readonly Step[])[]]>([
    ["a read of the last write", [put("a"), read("a")]],
    ["an unknown write that took effect", [put("a"), unknownPut("b"), read("b")]],
    ["an unknown write that did not take effect", [put("a"), unknownPut("b"), read("a")]],
    [
      "an unknown write that took effect late",
      [put("a"), unknownPut("b"), read("a"), put("c"), read("c"), read("b")],
    ],
    ["an unknown delete that took effect", [put("a"), unknownRemove, read(undefined, "audit")]],
    ["either order of two concurrent writes", [[put("a"), put("b")], read("a", "audit")]],
    [
      "reads concurrent with a write",
      [put("a"), [put("b"), read("a"), read("b", "list")], read("b")],
    ],
    [
      "two concurrent creates with one winner",
      [[create("a", true), create("b", false)], read("a")],
    ],
    ["a successful compare-and-set", [put("a"), replace("a", "b", true), read("b")]],
  ])("%s", (_, groups) => {
    expect(anomalyKinds(...groups)).toEqual([]);
  });
});

describe("anomalies", () => {
  test.each<readonly [AnomalyKind, string, readonly (Step | readonly Step[])[]]>([
    ["lost write", "a written key is absent", [put("a"), read(undefined)]],
    ["lost write", "the final read returns an old value", [put("a"), put("b"), read("a", "audit")]],
    [
      "lost write",
      "a key is absent despite an unknown overwrite",
      [put("a"), unknownPut("b"), read(undefined)],
    ],
    [
      "resurrected delete",
      "a deleted value reappears",
      [put("a"), remove, read(undefined), read("a")],
    ],
    [
      "resurrected delete",
      "the deleted value of an unknown write reappears",
      [unknownPut("a"), read("a"), remove, read("a")],
    ],
    ["stale read", "an overwritten value is read", [put("a"), put("b"), read("a"), read("b")]],
    [
      "stale read",
      "reads go back in time",
      [[unknownPut("a"), put("b")], read("a"), read("b"), read("a")],
    ],
    ["torn read", "a value that was never written", [put("a"), read("half of a")]],
    ["wrong winner", "two creates succeed", [[create("a", true), create("b", true)]]],
    [
      "wrong winner",
      "both creates of an absent key fail",
      [[create("a", false), create("b", false)], read(undefined)],
    ],
    [
      "wrong winner",
      "two replacements of the same value succeed",
      [put("a"), replace("a", "b", true), replace("a", "c", true)],
    ],
    ["wrong listing", "a key is missing", [put("a"), read(undefined, "list"), read("a")]],
    [
      "wrong listing",
      "a deleted key is listed",
      [put("a"), remove, read("a", "list"), read(undefined)],
    ],
  ])("%s: %s", (kind, _, groups) => {
    expect(anomalyKinds(...groups)).toEqual([kind]);
  });

  test("are reported once per key, with the time of first occurrence", () => {
    let nowMs = 0;
    const log = new OperationLog(() => nowMs++);
    for (const key of ["x", "y"]) {
      for (const [method, operation, outcome] of [put("a"), read(undefined), read(undefined)]) {
        log.complete(log.invoke(), { ...TARGET, key, method, operation, outcome });
      }
    }
    expect(findAnomalies(log.records)).toMatchObject([
      { key: "x", atMs: 3 },
      { key: "y", atMs: 9 },
    ]);
  });
});

test("a request that was never sent cannot take effect", () => {
  const log = new OperationLog(() => 0);
  const operation = { type: "write", value: "a" } as const;
  log.complete(log.invoke(), {
    ...TARGET,
    method: "put",
    operation,
    outcome: undefined,
    wasSent: false,
  });
  const outcome = { type: "read", value: "a" } as const;
  log.complete(log.invoke(), { ...TARGET, method: "get", operation: READ, outcome });
  expect(findAnomalies(log.records)).toHaveLength(1);
});

/** For each bug, sequential operations that exhibit it. */
const STORE_BUGS = {
  "loses a write": [put("x"), read(undefined)],
  "resurrects a deleted value": [put("x"), remove, read("x")],
  "returns a stale value": [put("x"), put("y"), read("x")],
  "returns a torn value": [put("x"), read("x and y")],
  "accepts conflicting writes": [put("x"), replace("x", "y", true), replace("x", "z", true)],
};
type StoreBug = keyof typeof STORE_BUGS;

/**
 * Generates a linearizable history of concurrent operations on one register, with some responses
 * lost. If `bug` is given, sequential operations that exhibit it are appended.
 */
function generateHistory(prng: Prng, bug?: StoreBug): readonly OperationRecord[] {
  const log = new OperationLog(() => 0);
  const running: { call: Call; record: Parameters<OperationLog["complete"]>[1] }[] = [];
  let state: string | undefined;
  let count = 0;
  const finish = (): void => {
    const [one] = running.splice(randomInt(prng, running.length), 1);
    if (one !== undefined) log.complete(one.call, one.record);
  };
  const begin = (): void => {
    const call = log.invoke();
    const value = `w${count++}`;
    const operation = randomPick<RegisterOperation>(prng, [
      READ,
      READ,
      { type: "write", value },
      // Omit deletes, because a delete with an unknown outcome could explain the lost write.
      { type: "write", value: bug === "loses a write" ? value : undefined },
      { type: "compareAndSet", expected: randomChance(prng, 0.5) ? state : undefined, value },
    ]);
    // An operation whose response is lost takes effect either now or never.
    const isLost = randomChance(prng, 0.1);
    const takesEffect = !isLost || randomChance(prng, 0.5);
    const swapped = operation.type === "compareAndSet" && operation.expected === state;
    const outcome: RegisterOutcome =
      operation.type === "read"
        ? { type: "read", value: state }
        : operation.type === "write"
          ? WRITTEN
          : { type: "compared", swapped };
    if (takesEffect && (operation.type === "write" || swapped)) {
      state = operation.value as string | undefined;
    }
    const method = operation.type === "read" ? "get" : "put";
    running.push({
      call,
      record: { ...TARGET, method, operation, outcome: isLost ? undefined : outcome },
    });
  };
  for (let step = 0; step < 60; step++) {
    if (running.length > 0 && (running.length === 4 || randomChance(prng, 0.5))) finish();
    else begin();
  }
  while (running.length > 0) finish();
  for (const [method, operation, outcome] of bug === undefined ? [] : STORE_BUGS[bug]) {
    log.complete(log.invoke(), { ...TARGET, method, operation, outcome });
  }
  return log.records;
}

test("a correct store produces no anomalies", async () => {
  await fc.assert(
    fc.property(fc.nat(), (seed) => {
      expect(findAnomalies(generateHistory(createPrng(seed)))).toEqual([]);
    }),
  );
});

test.each(Object.keys(STORE_BUGS) as StoreBug[])(
  "a store that %s is always detected",
  async (bug) => {
    await fc.assert(
      fc.property(fc.nat(), (seed) => {
        expect(findAnomalies(generateHistory(createPrng(seed), bug))).toHaveLength(1);
      }),
    );
  },
);
