import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { ObjectLocks } from "../../../../osd/pg/backend/object-locks.ts";

const ended = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe("an object", () => {
  test("is shared by readers and not with a writer", async () => {
    const locks = new ObjectLocks();
    expect(locks.acquire("o", false)).toBeUndefined();
    expect(locks.acquire("o", false)).toBeUndefined();
    expect(locks.acquire("other", true)).toBeUndefined();
    const entered: string[] = [];
    void locks.acquire("o", true)?.then(() => entered.push("writer"));
    // A reader that comes behind a writer does not overtake it.
    void locks.acquire("o", false)?.then(() => entered.push("reader"));
    locks.release("o");
    await ended();
    expect(entered).toEqual([]);
    locks.release("o");
    await ended();
    expect(entered).toEqual(["writer"]);
    locks.release("o");
    await ended();
    expect(entered).toEqual(["writer", "reader"]);
  });

  test("is not released by who does not hold it", () => {
    const locks = new ObjectLocks();
    expect(locks.acquire("o", true)).toBeUndefined();
    locks.release("o");
    expect(() => locks.release("o")).toThrow("held");
  });
});

test("whoever comes gets in, in order, and never a writer with another", async () => {
  await fc.assert(
    fc.asyncProperty(
      fc.array(fc.boolean(), { maxLength: 20 }),
      fc.infiniteStream(fc.nat(3)),
      async (kinds, pauses) => {
        const locks = new ObjectLocks();
        const order: number[] = [];
        const inside = { readers: 0, writers: 0 };
        const work = async (index: number, isExclusive: boolean): Promise<void> => {
          await locks.acquire("o", isExclusive);
          order.push(index);
          const kind = isExclusive ? "writers" : "readers";
          inside[kind] += 1;
          expect(inside.writers === 0 || (inside.writers === 1 && inside.readers === 0)).toBe(true);
          const { value: turns } = pauses.next();
          for (let turn = 0; turn < turns; turn++) await Promise.resolve();
          inside[kind] -= 1;
          locks.release("o");
        };
        await Promise.all(kinds.map((isExclusive, index) => work(index, isExclusive)));
        expect(order).toEqual(kinds.map((_, index) => index));
      },
    ),
  );
});
