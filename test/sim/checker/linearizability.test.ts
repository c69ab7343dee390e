import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { createPrng, randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import {
  checkLinearizable,
  History,
  type RegisterOperation,
  type RegisterOutcome,
  type RegisterValue,
  registerModel,
  type Verdict,
} from "./linearizability.ts";

type RegisterHistory = History<RegisterOperation, RegisterOutcome>;

const WRITTEN: RegisterOutcome = { type: "written" };

function check(history: RegisterHistory, maxConfigurations?: number): Verdict {
  return checkLinearizable(history, registerModel, maxConfigurations);
}

/**
 * Builds a history from a diagram with one line per client and time running to the right. "[" is an
 * invocation, "]" its completion, and ">" an unknown outcome. Values are single characters, and "-"
 * means absent.
 *
 *   w1  write 1      r1  read 1      c12+ / c12-  compare with 1 and set 2, succeeded / failed
 *
 * Within a column, invocations precede completions, so operations that touch are concurrent.
 */
function draw(...clients: string[]): RegisterHistory {
  const history: RegisterHistory = new History();
  const events: { column: number; ordering: number; run: () => void }[] = [];
  for (const [client, text] of clients.entries()) {
    for (const match of text.matchAll(/\[([a-z])(.*?)([\]>])/g)) {
      const [drawn, type, rest, end] = match;
      const { operation, outcome } = drawnOperation(type ?? "", (rest ?? "").trim());
      let id = 0;
      const call = () => {
        id = history.invoke({ client: `c${client}`, key: "x", operation });
      };
      const finish = () => (end === ">" ? history.unknown(id) : history.complete(id, outcome));
      events.push({ column: match.index, ordering: 0, run: call });
      events.push({ column: match.index + drawn.length - 1, ordering: 1, run: finish });
    }
  }
  events.sort((left, right) => left.column - right.column || left.ordering - right.ordering);
  for (const { run } of events) run();
  return history;
}

function drawnOperation(
  type: string,
  rest: string,
): { operation: RegisterOperation; outcome: RegisterOutcome } {
  const [first, second] = [...rest].map((text) => (text === "-" ? undefined : text));
  if (type === "r") return { operation: { type: "read" }, outcome: { type: "read", value: first } };
  if (type === "w") return { operation: { type: "write", value: first }, outcome: WRITTEN };
  return {
    operation: { type: "compareAndSet", expected: first, value: second },
    outcome: { type: "compared", swapped: rest.endsWith("+") },
  };
}

describe("small histories", () => {
  const yes = true;
  const no = false;

  // biome-ignore format: the diagrams show concurrency only while they are aligned.
  test.each<[string, boolean, string[]]>([
    ["an empty history",                        yes, []],
    ["a register begins absent",                yes, ["[r-]"]],
    ["a read of the written value",             yes, ["[w1] [r1]"]],
    ["a read of an unwritten value",            no,  ["[w1] [r2]"]],
    ["a stale read",                            no,  ["[w1] [w2]",
                                                      "          [r1]"]],
    ["a concurrent read sees old value",        yes, ["[w1] [w2   ]",
                                                      "       [r1]"]],
    ["a concurrent read sees new value",        yes, ["[w1] [w2   ]",
                                                      "       [r2]"]],
    ["reads during a write: old then new",      yes, ["[w1] [w2           ]",
                                                      "       [r1] [r2]"]],
    ["reads during a write: new then old",      no,  ["[w1] [w2           ]",
                                                      "       [r2] [r1]"]],
    ["new then old across two clients",         no,  ["[w1] [w2           ]",
                                                      "       [r2]",
                                                      "            [r1]"]],
    ["overlapping readers may differ",          yes, ["[w1] [w2           ]",
                                                      "       [r2 ]",
                                                      "         [r1]"]],
    ["two writes at once, either order",        yes, ["[w1  ]      [r1]",
                                                      " [w2  ]"]],
    ["two writes at once, both orders",         no,  ["[w1  ]     [r1]",
                                                      " [w2  ]         [r2]"]],
    ["a deleted key read as present",           no,  ["[w1] [w-] [r1]"]],
    ["deleted and created again",               yes, ["[w1] [w-] [c-2+] [r2]"]],
    ["creation of an existing key",             no,  ["[w1] [c-2+]"]],
    ["a lost update",                           no,  ["[w1] [c12+]",
                                                      "           [c23+] [r2]"]],
    ["the same cas succeeds twice",             no,  ["[w1] [c12+]",
                                                      "      [c13+]"]],
    ["one of two cas succeeds",                 yes, ["[w1] [c12+]",
                                                      "      [c13-] [r2]"]],
    ["a cas that fails spuriously",             no,  ["[w1] [c12-]"]],
    ["a cas that loses to a write",             yes, ["[w1] [c12-]",
                                                      "       [w3 ]"]],
    ["a cas chain invoked in reverse order",    yes, ["[w0] [c23+    ]",
                                                      "     [c12+    ]",
                                                      "     [c01+    ] [r3]"]],
    ["an unknown write that never happened",    yes, ["[w1]",
                                                      "     [w2>  [r1] [r1]"]],
    ["an unknown write that happened",          yes, ["[w1]",
                                                      "     [w2>  [r2] [r2]"]],
    ["an unknown write seen late",              yes, ["[w1]",
                                                      "     [w2>  [r1] [r1] [r2]"]],
    ["an unknown write seen, then gone",        no,  ["[w1]",
                                                      "     [w2>  [r2] [r1]"]],
    ["an unknown write happens only once",      no,  ["[w1]           [w3]",
                                                      "     [w2>  [r2]      [r2]"]],
    ["an unknown write seen before its call",   no,  ["[w1] [r2]",
                                                      "          [w2>"]],
    ["an unknown cas that happened",            yes, ["[w1]",
                                                      "     [c12> [r2]"]],
    ["an unknown cas that cannot match",        no,  ["[w1]",
                                                      "     [c32> [r2]"]],
    ["two unknown writes, both seen",           yes, ["[w1>",
                                                      "[w2>  [r2] [r1]"]],
    ["two unknown writes, one seen twice",      no,  ["[w1>",
                                                      "[w2>  [r2] [r1] [r2]"]],
    ["a chain of two unknown cas",              yes, ["[w0] [c12>",
                                                      "     [c01> [r2]"]],
    ["an unknown read is ignored",              yes, ["[w1] [r9>",
                                                      "          [r1]"]],
  ])("%s", (_, expected, diagram) => {
    expect(check(draw(...diagram)).ok).toBe(expected);
  });
});

describe("History", () => {
  const write = (value: RegisterValue): RegisterOperation => ({ type: "write", value });
  const read: RegisterOperation = { type: "read" };

  test("keys are checked independently", () => {
    const history: RegisterHistory = new History();
    history.complete(history.invoke({ client: "a", key: "x", operation: write(1) }), WRITTEN);
    const readsY = history.invoke({ client: "a", key: "y", operation: read });
    history.complete(readsY, { type: "read", value: 1 });
    expect(check(history)).toMatchObject({ ok: false, code: "NOT_LINEARIZABLE", key: "y" });
  });

  test("an operation that is still open may have taken effect", () => {
    const history: RegisterHistory = new History();
    history.invoke({ client: "a", key: "x", operation: write(1) });
    const reads = history.invoke({ client: "b", key: "x", operation: read });
    history.complete(reads, { type: "read", value: 1 });
    expect(check(history)).toEqual({ ok: true });
  });

  test("a discarded operation has no effect", () => {
    const history: RegisterHistory = new History();
    history.discard(history.invoke({ client: "a", key: "x", operation: write(1) }));
    const reads = history.invoke({ client: "b", key: "x", operation: read });
    history.complete(reads, { type: "read", value: 1 });
    expect(check(history).ok).toBe(false);
  });

  test("an operation cannot end twice", () => {
    const history: RegisterHistory = new History();
    const id = history.invoke({ client: "a", key: "x", operation: read });
    history.unknown(id);
    expect(() => history.complete(id, { type: "read", value: 1 })).toThrow("is not open");
    expect(() => history.discard(id)).toThrow("is not open");
    expect(() => history.unknown(7)).toThrow("is not open");
  });
});

test("a violation report shows the longest linearization and the operations that cannot follow it", () => {
  const verdict = check(draw("[w1]      [c34+]", "[w2>  [r2]", "         [r1        ]"));
  expect(verdict).toEqual({
    ok: false,
    code: "NOT_LINEARIZABLE",
    key: "x",
    explanation: [
      'key "x": only 3 of 4 completed operations can be linearized.',
      'Longest linearization ("=" marks its final state, "?" the operations that cannot extend it):',
      "   client  operation             outcome  called  returned",
      '   c0      write "1"             written  0       2',
      '   c2      read                  "1"      4       8',
      '   c1      write "2"             unknown  1       never',
      '   c1      read                  "2"      3       5',
      '=  "2"',
      '?  c0      compare "3", set "4"  set      6       7',
    ].join("\n"),
  });
});

test("a long linearization is truncated in the report", () => {
  const client = "[w1] ".repeat(40);
  const verdict = check(draw(`${client}[r2]`));
  expect(verdict.ok ? "" : verdict.explanation).toContain(
    "Longest linearization, first 28 omitted (",
  );
});

test("reports UNDECIDED when the search reaches its limit", () => {
  const history = draw("[w1     ]", " [w2    ]", "  [w3   ]", "          [r9]");
  expect(check(history, 5)).toEqual({
    ok: false,
    code: "UNDECIDED",
    key: "x",
    explanation:
      'key "x": gave up after 5 configurations ' +
      "(MAX_CONFIGURATIONS); write unique values, or use fewer operations per key",
  });
  expect(check(history)).toMatchObject({ code: "NOT_LINEARIZABLE" });
});

/** One step of a client: it invokes an operation, the operation takes effect, or it completes. */
interface ClientStep {
  readonly client: number;
  readonly operation: RegisterOperation;
  /** Abandons the running operation instead, or lets an abandoned one take effect. */
  readonly abandons: boolean;
}

interface RunningCall {
  readonly id: number;
  readonly operation: RegisterOperation;
  outcome: RegisterOutcome | undefined;
}

const IMPOSSIBLE = 99;

/** Records the history of an atomic register. Read number `badRead` returns an unwritten value. */
function recordRegister(steps: readonly ClientStep[], badRead?: number) {
  const history: RegisterHistory = new History();
  const running = new Map<number, RunningCall>();
  const abandoned: RunningCall[] = [];
  let value: RegisterValue;
  let readCount = 0;

  const takeEffect = (call: RunningCall): void => {
    const { operation } = call;
    if (operation.type === "read") {
      call.outcome = { type: "read", value };
    } else if (operation.type === "write") {
      value = operation.value;
      call.outcome = WRITTEN;
    } else {
      const swapped = value === operation.expected;
      if (swapped) value = operation.value;
      call.outcome = { type: "compared", swapped };
    }
  };

  const finish = (id: number, outcome: RegisterOutcome): void => {
    const isBadRead = outcome.type === "read" && readCount++ === badRead;
    history.complete(id, isBadRead ? { type: "read", value: IMPOSSIBLE } : outcome);
  };

  for (const { client, operation, abandons } of steps) {
    const call = running.get(client);
    if (call === undefined) {
      const abandonedCall = abandons ? abandoned.shift() : undefined;
      if (abandonedCall !== undefined) takeEffect(abandonedCall);
      const id = history.invoke({ client: `c${client}`, key: "x", operation });
      running.set(client, { id, operation, outcome: undefined });
    } else if (abandons) {
      running.delete(client);
      history.unknown(call.id);
      if (call.outcome === undefined) abandoned.push(call);
    } else if (call.outcome === undefined) {
      takeEffect(call);
    } else {
      running.delete(client);
      finish(call.id, call.outcome);
    }
  }
  return { history, readCount };
}

const registerValue: fc.Arbitrary<RegisterValue> = fc.constantFrom(1, 2, undefined);
const registerOperation: fc.Arbitrary<RegisterOperation> = fc.oneof(
  fc.constant<RegisterOperation>({ type: "read" }),
  fc.record({ type: fc.constant("write" as const), value: registerValue }),
  fc.record({
    type: fc.constant("compareAndSet" as const),
    expected: registerValue,
    value: registerValue,
  }),
);
const registerSteps: fc.Arbitrary<ClientStep[]> = fc.array(
  fc.record({
    client: fc.nat(4),
    operation: registerOperation,
    abandons: fc.nat(7).map((draw) => draw === 0),
  }),
  { maxLength: 120 },
);

describe("random histories of an atomic register", () => {
  test("are linearizable", async () => {
    await fc.assert(
      fc.property(registerSteps, (steps) => {
        expect(check(recordRegister(steps).history)).toEqual({ ok: true });
      }),
      { numRuns: 300 },
    );
  });

  test("are rejected if any read returns an unwritten value", async () => {
    await fc.assert(
      fc.property(registerSteps, fc.nat(), (steps, draw) => {
        const { readCount } = recordRegister(steps);
        fc.pre(readCount > 0);
        const { history } = recordRegister(steps, draw % readCount);
        expect(check(history)).toMatchObject({ ok: false, code: "NOT_LINEARIZABLE" });
      }),
      { numRuns: 300 },
    );
  });
});

/** Yields every permutation of the calls, with any subset of the unknown calls omitted. */
function* orderings(rest: readonly RecordedCall[]): Generator<RecordedCall[]> {
  if (rest.every((call) => call.outcome === undefined)) yield [];
  for (const first of rest) {
    for (const others of orderings(rest.filter((call) => call !== first))) yield [first, ...others];
  }
}

type RecordedCall = ReturnType<RegisterHistory["calls"]>[number];

function respectsRealTime(ordering: readonly RecordedCall[]): boolean {
  return ordering.every((call, index) =>
    ordering.slice(index + 1).every((later) => later.returnedAt > call.calledAt),
  );
}

function isLegalSequence(ordering: readonly RecordedCall[]): boolean {
  let value: RegisterValue;
  return ordering.every(({ operation, outcome }) => {
    const old = value;
    if (operation.type === "read") return outcome?.type !== "read" || outcome.value === old;
    const writes = operation.type === "write" || operation.expected === old;
    if (writes) value = operation.value;
    return outcome?.type !== "compared" || outcome.swapped === writes;
  });
}

/**
 * A client's next invocation or completion. Outcomes are arbitrary, so the history may be invalid.
 */
interface ArbitraryStep {
  readonly client: number;
  readonly operation: RegisterOperation;
  readonly read: RegisterValue;
  readonly swapped: boolean;
  readonly isUnknown: boolean;
}

function recordArbitrarySteps(steps: readonly ArbitraryStep[]): RegisterHistory {
  const history: RegisterHistory = new History();
  const open = new Map<number, { id: number; type: RegisterOperation["type"] }>();
  for (const { client, operation, read, swapped, isUnknown } of steps) {
    const call = open.get(client);
    if (call === undefined) {
      const id = history.invoke({ client: `c${client}`, key: "x", operation });
      open.set(client, { id, type: operation.type });
      continue;
    }
    open.delete(client);
    if (isUnknown) history.unknown(call.id);
    else if (call.type === "write") history.complete(call.id, WRITTEN);
    else if (call.type === "read") history.complete(call.id, { type: "read", value: read });
    else history.complete(call.id, { type: "compared", swapped });
  }
  return history;
}

test("agrees with a brute-force search on small histories", async () => {
  const step = fc.record({
    client: fc.nat(2),
    operation: registerOperation,
    read: registerValue,
    swapped: fc.boolean(),
    isUnknown: fc.nat(4).map((draw) => draw === 0),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 10 }), (steps) => {
      const history = recordArbitrarySteps(steps);
      const calls = history.calls();
      fc.pre(calls.length <= 6);
      let expected = false;
      for (const ordering of orderings(calls))
        expected ||= respectsRealTime(ordering) && isLegalSequence(ordering);
      expect(check(history).ok).toBe(expected);
    }),
    { numRuns: 2000 },
  );
});

/** Generates steps for ten busy clients. An operation takes about three steps. */
function generateSteps({
  stepCount,
  valueCount,
}: {
  stepCount: number;
  valueCount: number;
}): ClientStep[] {
  const prng = createPrng(1);
  const anyValue = () => randomInt(prng, valueCount);
  const operation = (): RegisterOperation =>
    randomPick<RegisterOperation>(prng, [
      { type: "read" },
      { type: "write", value: anyValue() },
      { type: "compareAndSet", expected: anyValue(), value: anyValue() },
    ]);
  return Array.from({ length: stepCount }, () => ({
    client: randomInt(prng, 10),
    operation: operation(),
    abandons: randomChance(prng, 0.01),
  }));
}

describe("long histories of ten clients on one key", () => {
  test.each([2, 5, 1000])(
    "are accepted within the search limit with %d distinct values",
    (valueCount) => {
      const { history } = recordRegister(generateSteps({ stepCount: 9000, valueCount }));
      expect(check(history)).toEqual({ ok: true });
    },
  );

  test("are rejected within the search limit if only the last read is wrong", () => {
    const steps = generateSteps({ stepCount: 3000, valueCount: 1000 });
    const { readCount } = recordRegister(steps);
    const { history } = recordRegister(steps, readCount - 1);
    expect(check(history)).toMatchObject({ ok: false, code: "NOT_LINEARIZABLE" });
  });
});
