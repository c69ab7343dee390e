import { expect, test } from "vitest";
import { trimTrailing } from "../../../cluster/base/trim.ts";

test.each([
  ["", ""],
  ["/ /", ""],
  ["/a/b/ /", "/a/b"],
  ["a\u00a0", "a\u00a0"],
])("trims %j to %j", (text, trimmed) => {
  expect(trimTrailing(text, "/ ")).toBe(trimmed);
});
