import { describe, expect, test } from "vitest";
import { DraftContext } from "../../../osd/op/method-context.ts";
import { ObjectDraft } from "../../../osd/op/object-draft.ts";
import { CLIENT, EMPTY_OBJECT, openToy, type ToyObject, toyStore, VERSION } from "./fake-object.ts";

const [key, value] = [Buffer.from("k"), Buffer.from("v")];
const OBJECT: ToyObject = {
  data: value,
  attributes: new Map([["a", value]]),
  rows: new Map([[key.toString("hex"), value]]),
};

function contextOf(object: ToyObject | undefined, isMutation = true): DraftContext {
  const draft = new ObjectDraft(openToy(object), toyStore(object ?? EMPTY_OBJECT));
  return new DraftContext(draft, { client: CLIENT, wallMs: 5.5, isMutation });
}

test("a method sees its object, who asks, and when", async () => {
  const context = contextOf(OBJECT, false);
  const { exists, size, version, client, wallMs, attributes } = context;
  expect({ exists, size, version, client, wallMs }).toEqual({
    exists: true,
    size: 1,
    version: VERSION,
    client: CLIENT,
    wallMs: 5,
  });
  expect(attributes.get("a")).toEqual(value);
  expect(await context.getRows([value, key])).toEqual([undefined, value]);
  const range = await context.getRange({ from: key, limit: 1 });
  expect(range).toEqual({ rows: [{ key, value }], isComplete: true });
});

test("a method sees what it did", async () => {
  const context = contextOf(OBJECT);
  context.setAttribute("a", undefined);
  context.setAttribute("b", value);
  context.setRow(value, key);
  context.removeRange({ from: key, until: value });
  expect([...context.attributes.keys()]).toEqual(["b"]);
  expect(await context.getRows([value, key])).toEqual([key, undefined]);
  context.remove();
  expect(context.exists).toBe(false);
  expect(await context.getRows([value])).toEqual([undefined]);
});

describe("of an object that is not there", () => {
  test.each<[string, (context: DraftContext) => void]>([
    ["create", (context) => context.create()],
    ["setAttribute", (context) => context.setAttribute("a", value)],
    ["setRow", (context) => context.setRow(key, value)],
  ])("%s makes one", (_, change) => {
    const context = contextOf(undefined);
    change(context);
    expect(context.exists).toBe(true);
  });

  test("there is nothing to remove", () => {
    const context = contextOf(undefined);
    context.setAttribute("a", undefined);
    context.setRow(key, undefined);
    context.removeRange({ from: key });
    context.remove();
    expect(context.exists).toBe(false);
  });
});

test("a method that was declared to read changes nothing", () => {
  const context = contextOf(OBJECT, false);
  const message = "declared as a mutation";
  expect(() => context.create()).toThrow(message);
  expect(() => context.remove()).toThrow(message);
  expect(() => context.setAttribute("a", undefined)).toThrow(message);
  expect(() => context.setRow(key, value)).toThrow(message);
  expect(() => context.removeRange({ from: key })).toThrow(message);
});

test("a refusal ends the method", () => {
  expect(() => contextOf(OBJECT).refuse("FULL", "no more")).toThrow(
    expect.objectContaining({ code: "CLASS_REFUSED", message: "FULL: no more" }),
  );
});
