import { expect, test } from "vitest";
import { KeyHistory, type KeyOperation, type KeyOutcome } from "./key-history.ts";

const READ: KeyOperation = { type: "read" };
const DONE: KeyOutcome = { type: "done" };
const NOTHING: KeyOutcome = { type: "nothing" };
const REFUSED: KeyOutcome = { type: "refused", outcome: "412 PreconditionFailed" };
const write = (name: string): KeyOperation => ({
  type: "write",
  write: name,
  condition: undefined,
});
const writeNew = (name: string): KeyOperation => ({
  type: "write",
  write: name,
  condition: { type: "absent", etag: "*" },
});
const found = (name: string, etag = `of ${name}`): KeyOutcome => ({
  type: "found",
  etag,
  write: name,
});

/** Concurrent operations with their outcomes. Undefined means that the outcome is unknown. */
type Group = readonly (readonly [KeyOperation, KeyOutcome | undefined])[];

function findViolation(groups: readonly Group[]): string | undefined {
  const violations: string[] = [];
  const history = new KeyHistory((reason) => violations.push(reason));
  for (const group of groups) {
    const calls = group.map(([operation], at) => history.invoke(`${at}`, "/bucket/key", operation));
    for (const [at, [operation, outcome]] of group.entries()) {
      if (operation.type === "write") history.recordEtag(operation.write, `of ${operation.write}`);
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
        [writeNew("b"), REFUSED],
      ],
      [[READ, found("a")]],
    ],
  ],
  ["an unknown write that took effect", [[[write("a"), undefined]], [[READ, found("a")]]]],
  ["an unknown write that did not take effect", [[[write("a"), undefined]], [[READ, NOTHING]]]],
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
  ["a create that fails although the key is absent", [[[writeNew("a"), REFUSED]]]],
  ["a lost acknowledged write", [[[write("a"), DONE]], [[READ, NOTHING]]]],
  ["a stale read", [[[write("a"), DONE]], [[write("b"), DONE]], [[READ, found("a")]]]],
  ["an object with the wrong ETag", [[[write("a"), DONE]], [[READ, found("a", "of b")]]]],
];

test.each(INVALID)("rejects %s", (_, groups) => {
  expect(findViolation(groups)).toBeDefined();
});
