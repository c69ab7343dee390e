import { describe, expect, test } from "vitest";
import type { Duplicate } from "../../../../osd/pg/state/duplicates.ts";
import {
  CLIENT_SILENCE_MS,
  DUPLICATES_MAX,
  Duplicates,
} from "../../../../osd/pg/state/duplicates.ts";
import type { RequestId } from "../../../../osd/pg/state/log-entry.ts";
import { entry, v } from "../entries.ts";

const request = (number: number, unanswered = 1, client = "client.a"): RequestId => ({
  client,
  number,
  unanswered,
});
const numbersOf = (answers: Iterable<Duplicate>): number[] =>
  Array.from(answers, (answer) => answer.request.number);

describe("an answer that the log forgets", () => {
  test("is kept until its client has it", () => {
    const duplicates = new Duplicates();
    duplicates.heard(request(3), 0);
    const [first, second] = [
      entry("1'1", { request: request(1) }),
      entry("1'2", { request: request(2) }),
    ];
    expect(numbersOf(duplicates.keep([first, second]))).toEqual([1, 2]);
    expect(duplicates.get(request(1))?.version).toEqual(v("1'1"));

    duplicates.heard(request(4, 2), 1);
    expect(numbersOf(duplicates.expire(1))).toEqual([1]);
    expect(duplicates.get(request(1))).toBeUndefined();
    expect(duplicates.get(request(2))?.version).toEqual(v("1'2"));
  });

  test("says that the object was gone then", () => {
    const duplicates = new Duplicates();
    duplicates.heard(request(3), 0);
    const removal = entry("1'2", { request: request(2), isRemoval: true });
    duplicates.keep([entry("1'1", { request: request(1) }), removal]);
    expect(duplicates.get(request(1))?.isRemoval).toBe(false);
    expect(duplicates.get(request(2))?.isRemoval).toBe(true);
  });

  test("is not kept if its client has it already", () => {
    const duplicates = new Duplicates();
    duplicates.heard(request(3, 2), 0);
    expect(numbersOf(duplicates.keep([entry("1'1", { request: request(1) })]))).toEqual([]);
  });

  test("is kept for no client that has been silent for long, and for others after a restart", () => {
    const before = new Duplicates();
    before.heard(request(1), 0);
    before.keep([entry("1'1", { request: request(1) })]);
    // The clock of the next process begins anew.
    const after = new Duplicates(before, 5);
    expect(numbersOf(after.expire(4 + CLIENT_SILENCE_MS))).toEqual([]);
    after.heard(request(7, 7, "client.b"), 4 + CLIENT_SILENCE_MS);
    expect(numbersOf(after.expire(5 + CLIENT_SILENCE_MS))).toEqual([1]);
    expect(after.size).toBe(0);
  });
});

test("of too many, the oldest go", () => {
  const duplicates = new Duplicates();
  duplicates.heard(request(0, 0), 0);
  const entries = Array.from({ length: DUPLICATES_MAX + 2 }, (_, index) =>
    entry(`1'${index + 1}`, { request: request(index, 0) }),
  );
  duplicates.keep(entries);
  expect(numbersOf(duplicates.expire(0))).toEqual([0, 1]);
});
