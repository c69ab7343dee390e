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
import { type Act, ActLog, type Manner } from "./act-log.ts";
import { type FindingKind, judge } from "./judge.ts";

type Step = readonly [Manner, RegisterOperation, RegisterOutcome | undefined];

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
const see = (value: string | undefined, manner: Manner = "get"): Step => [
  manner,
  READ,
  { type: "read", value },
];

/** Groups come one after the other; what is in a group, at once. A number is a pause, in minutes. */
function kindsIn(...groups: readonly (Step | readonly Step[] | number)[]): FindingKind[] {
  let nowMs = 0;
  const log = new ActLog(() => nowMs);
  for (const group of groups) {
    if (typeof group === "number") {
      nowMs += group * 60_000;
      continue;
    }
    const steps = (typeof group[0] === "string" ? [group] : group) as readonly Step[];
    const calls = steps.map((step) => [step, log.called()] as const);
    for (const [[manner, operation, outcome], call] of calls) {
      log.returned(call, {
        store: "s3",
        hasLeft: true,
        client: "c",
        key: "k",
        manner,
        operation,
        outcome,
      });
    }
  }
  return judge(log.acts).map(({ kind }) => kind);
}

test.each([
  ["write", lostPut("a"), "a"],
  ["delete", lostErase, undefined],
])("a %s without an answer may happen late, but not at any time", (_, lost, value) => {
  expect(kindsIn(lost, put("b"), 1, see("b"), 9, see(value), see(value))).toEqual([]);
  expect(kindsIn(lost, put("b"), 9, see("b"), 1, see(value))).toEqual(["lost write"]);
});

describe("what can be true", () => {
  test.each<readonly [string, readonly (Step | readonly Step[])[]]>([
    ["a write that is read", [put("a"), see("a")]],
    ["a write without an answer that happened", [put("a"), lostPut("b"), see("b")]],
    ["one that did not", [put("a"), lostPut("b"), see("a")]],
    ["one that happened late", [put("a"), lostPut("b"), see("a"), put("c"), see("c"), see("b")]],
    ["a delete without an answer", [put("a"), lostErase, see(undefined, "audit")]],
    ["either of two at once", [[put("a"), put("b")], see("a", "audit")]],
    ["a read beside a write", [put("a"), [put("b"), see("a"), see("b", "list")], see("b")]],
    ["one of two that create", [[create("a", true), create("b", false)], see("a")]],
    ["a write if nothing has changed", [put("a"), replace("a", "b", true), see("b")]],
  ])("%s", (_, groups) => {
    expect(kindsIn(...groups)).toEqual([]);
  });
});

describe("what cannot", () => {
  test.each<readonly [FindingKind, string, readonly (Step | readonly Step[])[]]>([
    ["lost write", "nothing where something was", [put("a"), see(undefined)]],
    ["lost write", "an older state for good", [put("a"), put("b"), see("a", "audit")]],
    ["lost write", "nothing, with a write in doubt", [put("a"), lostPut("b"), see(undefined)]],
    ["resurrected delete", "what was deleted", [put("a"), erase, see(undefined), see("a")]],
    ["resurrected delete", "it, after a write in doubt", [lostPut("a"), see("a"), erase, see("a")]],
    ["stale read", "what was replaced", [put("a"), put("b"), see("a"), see("b")]],
    ["stale read", "back in time", [[lostPut("a"), put("b")], see("a"), see("b"), see("a")]],
    ["torn read", "what nobody wrote", [put("a"), see("half of a")]],
    ["wrong winner", "two that create", [[create("a", true), create("b", true)]]],
    ["wrong winner", "nobody creates", [[create("a", false), create("b", false)], see(undefined)]],
    [
      "wrong winner",
      "two that replace",
      [put("a"), replace("a", "b", true), replace("a", "c", true)],
    ],
    ["wrong listing", "a key is missing", [put("a"), see(undefined, "list"), see("a")]],
    ["wrong listing", "one too many", [put("a"), erase, see("a", "list"), see(undefined)]],
  ])("%s: %s", (kind, _, groups) => {
    expect(kindsIn(...groups)).toEqual([kind]);
  });

  test("is named once for each key, with when it was seen", () => {
    let nowMs = 0;
    const log = new ActLog(() => nowMs++);
    for (const key of ["x", "y"]) {
      for (const [manner, operation, outcome] of [put("a"), see(undefined), see(undefined)]) {
        log.returned(log.called(), {
          store: "s3",
          hasLeft: true,
          client: "c",
          key,
          manner,
          operation,
          outcome,
        });
      }
    }
    expect(judge(log.acts)).toMatchObject([
      { key: "x", atMs: 3 },
      { key: "y", atMs: 9 },
    ]);
  });
});

test("what nobody was there to take did not happen", () => {
  const log = new ActLog(() => 0);
  const place = { store: "s3", client: "c", key: "k" } as const;
  const operation = { type: "write", value: "a" } as const;
  log.returned(log.called(), {
    ...place,
    manner: "put",
    operation,
    outcome: undefined,
    hasLeft: false,
  });
  const outcome = { type: "read", value: "a" } as const;
  log.returned(log.called(), { ...place, manner: "get", operation: READ, outcome, hasLeft: true });
  expect(judge(log.acts)).toHaveLength(1);
});

type Lie =
  | "forgets a write"
  | "brings back"
  | "shows an old state"
  | "mixes bytes"
  | "lets two win";
const LIES: readonly Lie[] = [
  "forgets a write",
  "brings back",
  "shows an old state",
  "mixes bytes",
  "lets two win",
];

/**
 * One register and clients that overlap: each operation takes effect at one moment between its call and its return, and some answers
 * are lost. At the end, a client alone is told one lie if there is to be any.
 */
function play(prng: Prng, lie?: Lie): readonly Act[] {
  const log = new ActLog(() => 0);
  const place = { store: "s3", hasLeft: true, client: "c", key: "k" } as const;
  const running: {
    act: Omit<Act, keyof ReturnType<ActLog["called"]> | "returnedAt" | "returnedMs">;
    call: ReturnType<ActLog["called"]>;
  }[] = [];
  let state: string | undefined;
  let count = 0;
  const finish = (): void => {
    const [one] = running.splice(randomInt(prng, running.length), 1);
    if (one !== undefined) log.returned(one.call, one.act);
  };
  const begin = (): void => {
    const call = log.called();
    const value = `w${count++}`;
    const operation = randomPick<RegisterOperation>(prng, [
      READ,
      READ,
      { type: "write", value },
      // One in doubt would excuse that nothing is there.
      { type: "write", value: lie === "forgets a write" ? value : undefined },
      { type: "compareAndSet", expected: randomChance(prng, 0.5) ? state : undefined, value },
    ]);
    // What has no answer may also never happen. It takes effect now or never, and all others between their call and return.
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
    const manner = operation.type === "read" ? "get" : "put";
    running.push({
      call,
      act: { ...place, manner, operation, outcome: isLost ? undefined : outcome },
    });
  };
  for (let step = 0; step < 60; step++) {
    if (running.length > 0 && (running.length === 4 || randomChance(prng, 0.5))) finish();
    else begin();
  }
  while (running.length > 0) finish();
  const alone = (...steps: readonly Step[]): void => {
    for (const [manner, operation, outcome] of steps) {
      log.returned(log.called(), { ...place, manner, operation, outcome });
    }
  };
  if (lie === "forgets a write") alone(put("x"), see(undefined));
  if (lie === "brings back") alone(put("x"), erase, see("x"));
  if (lie === "shows an old state") alone(put("x"), put("y"), see("x"));
  if (lie === "mixes bytes") alone(put("x"), see("x and y"));
  if (lie === "lets two win") alone(put("x"), replace("x", "y", true), replace("x", "z", true));
  return log.acts;
}

test("an honest store is never accused", () => {
  fc.assert(
    fc.property(fc.nat(), (seed) => {
      expect(judge(play(createPrng(seed)))).toEqual([]);
    }),
  );
});

test.each(LIES)("a store that %s is always found out", (lie) => {
  fc.assert(
    fc.property(fc.nat(), (seed) => {
      expect(judge(play(createPrng(seed), lie))).toHaveLength(1);
    }),
  );
});
