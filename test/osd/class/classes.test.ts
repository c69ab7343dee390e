import { expect, test } from "vitest";
import { declareClass } from "../../../client/class/class-method.ts";
import { decode, encode, record, u32 } from "../../../cluster/wire/codec.ts";
import { implement, type MethodContext } from "../../../osd/class/object-class.ts";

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
