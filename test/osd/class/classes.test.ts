import { beforeEach, describe, expect, test } from "vitest";
import { call, declareClass } from "../../../client/class/class-method.ts";
import { lockClass, MAX_LOCK_HOLDERS } from "../../../client/class/lock.ts";
import { decode, encode, record, u32 } from "../../../cluster/wire/codec.ts";
import { implement, type MethodContext } from "../../../osd/class/object-class.ts";
import { ClassFixture } from "./class-fixture.ts";

describe("the lock class", () => {
  const EXCLUSIVE = {
    name: "l",
    cookie: "",
    kind: "exclusive",
    tag: "",
    durationMs: undefined,
    renewal: "forbidden",
  } as const;
  const SHARED = { ...EXCLUSIVE, kind: "shared" } as const;
  const [a, b, c] = ["client.a", "client.b", "client.c"];

  let fixture: ClassFixture;
  beforeEach(() => {
    fixture = new ClassFixture();
  });

  const holders = async (name = "l") => {
    const info = await fixture.call(lockClass.info, { name });
    return typeof info === "string" ? info : info.lock?.holders.map(({ owner }) => owner);
  };

  test.each([
    ["exclusive and exclusive", EXCLUSIVE, EXCLUSIVE, "BUSY"],
    ["exclusive and shared", EXCLUSIVE, SHARED, "BUSY"],
    ["shared and exclusive", SHARED, EXCLUSIVE, "BUSY"],
    ["shared and shared", SHARED, SHARED, {}],
    ["shared with different tags", SHARED, { ...SHARED, tag: "other" }, "BUSY"],
    ["different lock names", EXCLUSIVE, { ...EXCLUSIVE, name: "m" }, {}],
  ])("compatibility of two lock requests: %s", async (_, first, second, expected) => {
    expect(await fixture.call(lockClass.lock, first, a)).toEqual({});
    expect(await fixture.call(lockClass.lock, second, b)).toEqual(expected);
  });

  test("a lock expires after its duration", async () => {
    await fixture.call(lockClass.lock, { ...EXCLUSIVE, durationMs: 100 }, a);
    fixture.wallMs += 99;
    expect(await fixture.call(lockClass.lock, EXCLUSIVE, b)).toBe("BUSY");
    fixture.wallMs += 1;
    expect(await holders()).toBeUndefined();
    expect(await fixture.call(lockClass.assertHeld, EXCLUSIVE, a)).toBe("NOT_HELD");
    expect(await fixture.call(lockClass.unlock, EXCLUSIVE, a)).toBe("NOT_HELD");
    expect(await fixture.call(lockClass.lock, EXCLUSIVE, b)).toEqual({});
    expect(await holders()).toEqual([b]);
  });

  test("a holder can renew a lock only by requesting renewal", async () => {
    const timed = { ...EXCLUSIVE, durationMs: 100 } as const;
    expect(await fixture.call(lockClass.lock, { ...timed, renewal: "required" }, a)).toBe(
      "NOT_HELD",
    );
    expect(await fixture.call(lockClass.lock, { ...timed, renewal: "allowed" }, a)).toEqual({});
    fixture.wallMs += 60;
    expect(await fixture.call(lockClass.lock, timed, a)).toBe("HELD");
    expect(await fixture.call(lockClass.lock, { ...timed, renewal: "required" }, a)).toEqual({});
    fixture.wallMs += 60;
    expect(await holders()).toEqual([a]);
    expect(await fixture.call(lockClass.lock, { ...timed, cookie: "2" }, a)).toBe("BUSY");
  });

  test("unlock and break remove one holder, and the last one removes the xattr", async () => {
    for (const client of [a, b, c]) await fixture.call(lockClass.lock, SHARED, client);
    expect(await holders()).toEqual([a, b, c]);
    expect(await fixture.call(lockClass.unlock, SHARED, b)).toEqual({});
    expect(await fixture.call(lockClass.unlock, SHARED, b)).toBe("NOT_HELD");
    expect(await fixture.call(lockClass.break, { ...SHARED, owner: "client.a" }, b)).toEqual({});
    expect(await holders()).toEqual([c]);
    await fixture.call(lockClass.unlock, SHARED, c);
    expect(fixture.object?.attributes.size).toBe(0);
  });

  test("assertHeld fences a write after the lock is lost", async () => {
    const write = [call(lockClass.assertHeld, EXCLUSIVE), { type: "truncate", size: 5 }] as const;
    await fixture.call(lockClass.lock, EXCLUSIVE, a);
    expect(await fixture.operate(write, a)).toHaveLength(2);
    await fixture.call(lockClass.break, { ...EXCLUSIVE, owner: "client.a" }, b);
    expect(await fixture.operate(write, a)).toMatchObject({
      code: "CLASS_REFUSED",
      step: 0,
      detail: expect.stringMatching(/^NOT_HELD: lock "l": /),
    });
  });

  test("a shared lock has a maximum number of holders", async () => {
    const cookie = "é".repeat(62);
    for (let number = 0; number < MAX_LOCK_HOLDERS; number++) {
      const output = await fixture.call(lockClass.lock, {
        ...SHARED,
        cookie: `${cookie}${number}`,
      });
      expect(output).toEqual({});
    }
    expect(await fixture.call(lockClass.lock, SHARED)).toBe("FULL");
  });
});

const number = record({ number: u32 });
const fakeClass = declareClass("fake", {
  double: { isMutation: false, input: number, output: number },
  halve: { isMutation: true, input: number, output: number },
});
const methods = implement(fakeClass, {
  double: (_, input) => ({ number: input.number * 2 }),
  halve: async (_, input) => ({ number: input.number / 2 }),
});
const context = {} as MethodContext;

test("implement registers methods by class and name with their declared flags", () => {
  const registered = [...methods].flatMap(([className, byName]) =>
    Array.from(byName, ([name, { isMutation }]) => [`${className}.${name}`, isMutation]),
  );
  expect(registered).toEqual([
    ["fake.double", false],
    ["fake.halve", true],
  ]);
});

test("a synchronous method returns its output without a promise", async () => {
  const input = encode(number, { number: 8 });
  const doubled = methods.get("fake")?.get("double")?.run(context, input) as Uint8Array;
  expect(decode(number, doubled)).toEqual({ number: 16 });
  const halved = (await methods.get("fake")?.get("halve")?.run(context, input)) as Uint8Array;
  expect(decode(number, halved)).toEqual({ number: 4 });
});
