import { expect, test } from "vitest";
import { KeyHistory, type KeyOperation, type KeyOutcome } from "./key-history.ts";

const READ: KeyOperation = { type: "read" };
const DONE: KeyOutcome = { type: "done" };
const NOT_FOUND: KeyOutcome = { type: "notFound" };
const CONDITION_FAILED: KeyOutcome = { type: "conditionFailed", outcome: "412 PreconditionFailed" };
const write = (name: string): KeyOperation => ({
  type: "write",
  writeId: name,
  condition: undefined,
});
const writeNew = (name: string): KeyOperation => ({
  type: "write",
  writeId: name,
  condition: { type: "absent", etag: "*" },
});
const found = (name: string, etag = `of ${name}`): KeyOutcome => ({
  type: "found",
  etag,
  writeId: name,
});

/** Concurrent operations with their outcomes. Undefined means that the outcome is unknown. */
type Group = readonly (readonly [KeyOperation, KeyOutcome | undefined])[];

function findViolation(groups: readonly Group[]): string | undefined {
  const violations: string[] = [];
  const history = new KeyHistory((reason) => violations.push(reason));
  for (const group of groups) {
    const calls = group.map(([operation], at) => history.invoke(`${at}`, "/bucket/key", operation));
    for (const [at, [operation, outcome]] of group.entries()) {
      if (operation.type === "write")
        history.recordEtag(operation.writeId, `of ${operation.writeId}`);
      if (outcome === undefined) history.unknown(calls[at] as number);
      else history.complete(calls[at] as number, outcome);
    }
  }
  return violations[0] ?? history.findViolation();
}

const VALID: readonly (readonly [string, readonly Group[]])[] = [
  [
    "two concurrent creates with one winner",
    [
      [
        [writeNew("a"), DONE],
        [writeNew("b"), CONDITION_FAILED],
      ],
      [[READ, found("a")]],
    ],
  ],
  ["an unknown write that took effect", [[[write("a"), undefined]], [[READ, found("a")]]]],
  ["an unknown write that did not take effect", [[[write("a"), undefined]], [[READ, NOT_FOUND]]]],
];

test.each(VALID)("accepts %s", (_, groups) => {
  expect(findViolation(groups)).toBeUndefined();
});

const INVALID: readonly (readonly [string, readonly Group[]])[] = [
  [
    "two concurrent creates that both succeed",
    [
      [
        [writeNew("a"), DONE],
        [writeNew("b"), DONE],
      ],
    ],
  ],
  ["a create that fails although the key is absent", [[[writeNew("a"), CONDITION_FAILED]]]],
  ["a lost acknowledged write", [[[write("a"), DONE]], [[READ, NOT_FOUND]]]],
  ["a stale read", [[[write("a"), DONE]], [[write("b"), DONE]], [[READ, found("a")]]]],
  ["an object with the wrong ETag", [[[write("a"), DONE]], [[READ, found("a", "of b")]]]],
];

test.each(INVALID)("rejects %s", (_, groups) => {
  expect(findViolation(groups)).toBeDefined();
});
