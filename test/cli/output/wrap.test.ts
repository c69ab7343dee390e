import { expect, test } from "vitest";
import { cut, cutPainted, hanging, wrapped } from "../../../cli/output/wrap.ts";

test.each([
  ["", 5, [""]],
  ["one two", 7, ["one two"]],
  ["one two", 6, ["one", "two"]],
  ["one two three", 7, ["one two", "three"]],
  ["abcdefgh ij", 4, ["abcd", "efgh", "ij"]],
  ["a  b", 2, ["a", "b"]],
])("%j in %d columns", (text, width, lines) => expect(wrapped(text, width)).toEqual(lines));

test.each([
  ["one two", 7, "one two"],
  ["one two three", 7, "one two\n  three"],
  ["  one two", 7, "  one\n    two"],
  ["no /a/path/of/some/length there", 10, "no\n  /a/path/of/some/length\n  there"],
])("%j in %d columns hangs as %j", (line, columns, lines) =>
  expect(hanging(line, columns)).toBe(lines),
);

test.each([
  ["abcdef", 6, "abcdef"],
  ["abcdefg", 6, "abc..."],
])("of %j in %d columns there is %j", (text, width, shown) => expect(cut(text, width)).toBe(shown));

test("a line with colours is cut where it is too wide to see, and keeps their ends", () => {
  const red = (text: string): string => `\x1b[31m${text}\x1b[0m`;
  expect(cutPainted(`ab${red("cd")}ef`, 3)).toBe(`ab${red("c")}`);
  expect(cutPainted(`ab${red("cd")}ef`, 6)).toBe(`ab${red("cd")}ef`);
});
