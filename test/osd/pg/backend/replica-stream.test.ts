import fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  type Acknowledgement,
  MemberStream,
  type ReplicatedWrite,
} from "../../../../osd/pg/backend/replica-stream.ts";
import { entry } from "../entries.ts";

const MIB = 1 << 20;

function write(number: number, size = 0): ReplicatedWrite {
  return {
    entry: entry(`1'${number}`),
    change: undefined,
    payload: new Uint8Array(size),
    trimTo: 0,
  };
}

function at(number: number, isBehind = false, logged = number): Acknowledgement {
  return { number, logged, isBehind };
}

describe("writes to a member", () => {
  test("leave at once, and wait when too much is without an answer", () => {
    const sent: number[] = [];
    const stream = new MemberStream(0, ({ entry: { version } }) => sent.push(version.number) > 0);
    for (const number of [1, 2, 3]) stream.push(write(number, 10 * MIB), 0);
    expect(sent).toEqual([1]);
    stream.acked(at(1), 5);
    expect(sent).toEqual([1, 2]);
    stream.acked(at(3), 6);
    expect(stream.ackedNumber).toBe(3);
  });

  test("go on while what it has of them waits for an object", () => {
    const sent: number[] = [];
    const stream = new MemberStream(0, ({ entry: { version } }) => sent.push(version.number) > 0);
    for (const number of [1, 2, 3]) stream.push(write(number, 10 * MIB), 0);
    stream.acked(at(0, false, 1), 5);
    stream.acked(at(0, false, 2), 6);
    expect([sent, stream.ackedNumber]).toEqual([[1, 2, 3], 0]);
  });

  test("are sent again from where the member is when it is behind, or silent for long", () => {
    const sent: number[] = [];
    const stream = new MemberStream(0, ({ entry: { version } }) => sent.push(version.number) > 0);
    for (const number of [1, 2, 3]) stream.push(write(number), 0);
    stream.acked(at(1, true), 10);
    expect(sent.splice(0)).toEqual([1, 2, 3, 2, 3]);
    stream.tick(1_000);
    expect(sent).toEqual([]);
    stream.tick(1_010);
    expect(sent).toEqual([2, 3]);
  });

  test("wait while there is no way, and leave with the next tick", () => {
    const sent: number[] = [];
    let isOpen = false;
    const stream = new MemberStream(
      0,
      ({ entry: { version } }) => isOpen && sent.push(version.number) > 0,
    );
    stream.push(write(1), 0);
    isOpen = true;
    stream.tick(100);
    expect(sent).toEqual([1]);
  });
});

type Event = "push" | "arrive" | "swap" | "lose" | "repeat" | "answer" | "loseAnswer";
const event = fc.constantFrom<Event>(
  "push",
  "push",
  "arrive",
  "arrive",
  "swap",
  "lose",
  "repeat",
  "answer",
  "loseAnswer",
);

test("a member gets all writes in order, whatever is lost, repeated or overtaken on the way", () => {
  fc.assert(
    fc.property(fc.array(event, { maxLength: 80 }), (events) => {
      const way: number[] = [];
      const answers: { readonly number: number; readonly isBehind: boolean }[] = [];
      const stream = new MemberStream(0, ({ entry: { version } }) => way.push(version.number) > 0);
      let [pushed, has, nowMs] = [0, 0, 0];
      /** As a follower takes them: only the next one, and it says where it is. */
      const arrive = (): void => {
        const number = way.shift();
        if (number === undefined) return;
        const isBehind = number > has + 1;
        if (number === has + 1) has += 1;
        answers.push({ number: has, isBehind });
      };
      const answer = (): void => {
        const next = answers.shift();
        if (next !== undefined) stream.acked(at(next.number, next.isBehind), nowMs);
        expect(stream.ackedNumber).toBeLessThanOrEqual(has);
      };
      const act: Record<Event, () => void> = {
        push: () => stream.push(write(++pushed), nowMs),
        arrive,
        swap: () => way.push(...way.splice(0, 1)),
        lose: () => way.shift(),
        repeat: () => way.push(...way.slice(0, 1)),
        answer,
        loseAnswer: () => answers.shift(),
      };
      for (const each of events) {
        nowMs += 10;
        act[each]();
        stream.tick(nowMs);
      }
      // Then the way is good again.
      for (let round = 0; round < 3 && stream.ackedNumber < pushed; round++) {
        nowMs += 1_000;
        stream.tick(nowMs);
        while (way.length > 0) arrive();
        while (answers.length > 0) answer();
      }
      expect([has, stream.ackedNumber]).toEqual([pushed, pushed]);
    }),
    { numRuns: 500 },
  );
});
