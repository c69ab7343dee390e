import { expect, test } from "vitest";
import { WriteGate } from "../../../../osd/pg/backend/write-gate.ts";
import { positionOf } from "../../../../osd/store/position.ts";

const ended = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
/** By the reversed bits of their hashes they come in this order. */
const [first, second, last] = [0, 2, 1].map((hash) => ({ object: "o", hash })) as [
  Named,
  Named,
  Named,
];
interface Named {
  readonly object: string;
  readonly hash: number;
}
const at = ({ object, hash }: Named): Uint8Array => positionOf({ hash, name: object });

test("writes to a stretch wait while it is compared, which begins when all before are on every disk", async () => {
  const events: string[] = [];
  let commit = (): void => {};
  const committed = new Promise<void>((resolve) => {
    commit = resolve;
  });
  const gate = new WriteGate({ untilAllCommitted: () => committed });
  let finish = (): void => {};
  const compared = gate.closed({ from: at(second), until: at(last) }, () => {
    events.push("compares");
    return new Promise<void>((resolve) => {
      finish = resolve;
    });
  });
  expect([first, second, last].map((object) => gate.blocks(object) !== undefined)).toEqual([
    false,
    true,
    false,
  ]);
  void gate.blocks(second)?.then(() => events.push("writes"));
  await ended();
  expect(events).toEqual([]);
  commit();
  await ended();
  expect(events).toEqual(["compares"]);
  finish();
  await compared;
  await ended();
  expect(events).toEqual(["compares", "writes"]);
  expect(gate.blocks(second)).toBeUndefined();
});

test("one stretch at a time, and one that fails opens again", async () => {
  const gate = new WriteGate({ untilAllCommitted: () => Promise.resolve() });
  const events: string[] = [];
  const closing = (name: string, outcome: () => Promise<void>): Promise<void> =>
    gate.closed({ from: at(first), until: undefined }, async () => {
      events.push(`${name} begins`);
      await outcome();
      events.push(`${name} ends`);
    });
  const failure = (): Promise<void> => Promise.reject(new Error("the member is gone"));
  const all = await Promise.allSettled([
    closing("a", ended),
    closing("b", failure),
    closing("c", ended),
  ]);
  expect(all.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled"]);
  expect(events).toEqual(["a begins", "a ends", "b begins", "c begins", "c ends"]);
  expect(gate.blocks(first)).toBeUndefined();
});
