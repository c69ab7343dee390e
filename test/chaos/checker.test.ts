import fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  createPrng,
  type Prng,
  randomChance,
  randomInt,
  randomPick,
} from "../../cluster/base/prng.ts";
import type { RegisterOperation, RegisterOutcome } from "../sim/checker/linearizability.ts";
import { type AnomalyKind, findAnomalies } from "./checker.ts";
import { type Method, OperationLog, type OperationRecord } from "./history.ts";

type Step = readonly [Method, RegisterOperation, RegisterOutcome | undefined];

const READ: RegisterOperation = { type: "read" };
const WRITTEN: RegisterOutcome = { type: "written" };
const put = (value: string, outcome: RegisterOutcome | undefined = WRITTEN): Step => [
  "put",
  { type: "write", value },
  outcome,
];
const lostPut = (value: string): Step => ["put", { type: "write", value }, undefined];
const erase: Step = ["delete", { type: "write", value: undefined }, WRITTEN];
const lostErase: Step = ["delete", { type: "write", value: undefined }, undefined];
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
      log.complete(call, {
        store: "s3",
        wasSent: true,
        client: "c",
        key: "k",
        method,
        operation,
        outcome,
      });
    }
  }
  return findAnomalies(log.records).map(({ kind }) => kind);
}

test.each([
  ["write", lostPut("a"), "a"],
  ["delete", lostErase, undefined],
])("an unknown %s may take effect late, but only within the time limit", (_, lost, value) => {
  expect(anomalyKinds(lost, put("b"), 1, read("b"), 9, read(value), read(value))).toEqual([]);
  expect(anomalyKinds(lost, put("b"), 9, read("b"), 1, read(value))).toEqual(["lost write"]);
});

describe("valid histories", () => {
  test.each<readonly [string, readonly (Step | readonly Step[])[]]>([
    ["a read of the last write", [put("a"), read("a")]],
    ["an unknown write that took effect", [put("a"), lostPut("b"), read("b")]],
    ["an unknown write that did not take effect", [put("a"), lostPut("b"), read("a")]],
    [
      "an unknown write that took effect late",
      [put("a"), lostPut("b"), read("a"), put("c"), read("c"), read("b")],
    ],
    ["an unknown delete that took effect", [put("a"), lostErase, read(undefined, "audit")]],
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
      [put("a"), lostPut("b"), read(undefined)],
    ],
    [
      "resurrected delete",
      "a deleted value reappears",
      [put("a"), erase, read(undefined), read("a")],
    ],
    [
      "resurrected delete",
      "the deleted value of an unknown write reappears",
      [lostPut("a"), read("a"), erase, read("a")],
    ],
    ["stale read", "an overwritten value is read", [put("a"), put("b"), read("a"), read("b")]],
    [
      "stale read",
      "reads go back in time",
      [[lostPut("a"), put("b")], read("a"), read("b"), read("a")],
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
      [put("a"), erase, read("a", "list"), read(undefined)],
    ],
  ])("%s: %s", (kind, _, groups) => {
    expect(anomalyKinds(...groups)).toEqual([kind]);
  });

  test("are reported once per key, with the time of first occurrence", () => {
    let nowMs = 0;
    const log = new OperationLog(() => nowMs++);
    for (const key of ["x", "y"]) {
      for (const [method, operation, outcome] of [put("a"), read(undefined), read(undefined)]) {
        log.complete(log.invoke(), {
          store: "s3",
          wasSent: true,
          client: "c",
          key,
          method,
          operation,
          outcome,
        });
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
  const target = { store: "s3", client: "c", key: "k" } as const;
  const operation = { type: "write", value: "a" } as const;
  log.complete(log.invoke(), {
    ...target,
    method: "put",
    operation,
    outcome: undefined,
    wasSent: false,
  });
  const outcome = { type: "read", value: "a" } as const;
  log.complete(log.invoke(), { ...target, method: "get", operation: READ, outcome, wasSent: true });
  expect(findAnomalies(log.records)).toHaveLength(1);
});

type StoreBug =
  | "loses a write"
  | "resurrects a deleted value"
  | "returns a stale value"
  | "returns a torn value"
  | "accepts conflicting writes";
const STORE_BUGS: readonly StoreBug[] = [
  "loses a write",
  "resurrects a deleted value",
  "returns a stale value",
  "returns a torn value",
  "accepts conflicting writes",
];

/**
 * Generates a linearizable history of concurrent operations on one register, with some responses
 * lost. If `bug` is given, sequential operations that exhibit it are appended.
 */
function generateHistory(prng: Prng, bug?: StoreBug): readonly OperationRecord[] {
  const log = new OperationLog(() => 0);
  const target = { store: "s3", wasSent: true, client: "c", key: "k" } as const;
  const running: {
    record: Omit<
      OperationRecord,
      keyof ReturnType<OperationLog["invoke"]> | "returnedAt" | "returnedMs"
    >;
    call: ReturnType<OperationLog["invoke"]>;
  }[] = [];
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
    const happens = !isLost || randomChance(prng, 0.5);
    const swapped = operation.type === "compareAndSet" && operation.expected === state;
    const outcome: RegisterOutcome =
      operation.type === "read"
        ? { type: "read", value: state }
        : operation.type === "write"
          ? WRITTEN
          : { type: "compared", swapped };
    if (happens && (operation.type === "write" || swapped)) {
      state = operation.value as string | undefined;
    }
    const method = operation.type === "read" ? "get" : "put";
    running.push({
      call,
      record: { ...target, method, operation, outcome: isLost ? undefined : outcome },
    });
  };
  for (let step = 0; step < 60; step++) {
    if (running.length > 0 && (running.length === 4 || randomChance(prng, 0.5))) finish();
    else begin();
  }
  while (running.length > 0) finish();
  const runSequentially = (...steps: readonly Step[]): void => {
    for (const [method, operation, outcome] of steps) {
      log.complete(log.invoke(), { ...target, method, operation, outcome });
    }
  };
  if (bug === "loses a write") runSequentially(put("x"), read(undefined));
  if (bug === "resurrects a deleted value") runSequentially(put("x"), erase, read("x"));
  if (bug === "returns a stale value") runSequentially(put("x"), put("y"), read("x"));
  if (bug === "returns a torn value") runSequentially(put("x"), read("x and y"));
  if (bug === "accepts conflicting writes")
    runSequentially(put("x"), replace("x", "y", true), replace("x", "z", true));
  return log.records;
}

test("a correct store produces no anomalies", () => {
  fc.assert(
    fc.property(fc.nat(), (seed) => {
      expect(findAnomalies(generateHistory(createPrng(seed)))).toEqual([]);
    }),
  );
});

test.each(STORE_BUGS)("a store that %s is always detected", (bug) => {
  fc.assert(
    fc.property(fc.nat(), (seed) => {
      expect(findAnomalies(generateHistory(createPrng(seed), bug))).toHaveLength(1);
    }),
  );
});
