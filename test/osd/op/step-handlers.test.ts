import { expect, test } from "vitest";
import type { ObjectDraft } from "../../../osd/op/object-draft.ts";
import { handle, handles, type StepHandlers } from "../../../osd/op/step-handlers.ts";

const HANDLERS: StepHandlers<"truncate" | "append", string, [by: string]> = {
  truncate: (_, { size }, by) => `${by} truncates to ${size}`,
  append: (_, { length }, by) => `${by} appends ${length}`,
};

test("a step goes to the handler of its type", () => {
  const draft = {} as ObjectDraft;
  expect(handle(HANDLERS, draft, { type: "truncate", size: 3 }, "a")).toBe("a truncates to 3");
  expect(handle(HANDLERS, draft, { type: "append", length: 4 }, "b")).toBe("b appends 4");
});

test("a table handles only the types that it has", () => {
  expect(handles(HANDLERS, { type: "append", length: 4 })).toBe(true);
  expect(handles(HANDLERS, { type: "remove" })).toBe(false);
});
