import { expect, test } from "vitest";
import { requireConfirmation } from "../../../cli/args/subcommand.ts";

test("an answer at the prompt does not cover a detail that has changed since", () => {
  const flags = { yes: true, confirmed: "this moves 5 GiB; 2 fragments per host" } as const;
  const confirm = (detail: string) => () => requireConfirmation(flags, "this moves 6 GiB", detail);
  expect(confirm("2 fragments per host")).not.toThrow();
  expect(confirm("3 fragments per host")).toThrow(expect.objectContaining({ code: "UNCONFIRMED" }));
  requireConfirmation({ yes: true }, "this moves 6 GiB", "3 fragments per host");
});
