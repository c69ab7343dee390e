import { expect, onTestFinished, test, vi } from "vitest";
import { parseTime } from "../../../cli/args/parsers.ts";

test.each([
  ["now", "2026-03-10T12:00Z"],
  ["yesterday", "2026-03-09T12:00Z"],
  ["1.5h ago", "2026-03-10T10:30Z"],
  ["3 days ago", "2026-03-07T12:00Z"],
  ["2026-03-01", "2026-03-01T00:00Z"],
  ["2026-03-01 08:15:09", "2026-03-01T08:15:09Z"],
  ["2026-03-01T00:15:09.123+02:00", "2026-02-28T22:15:09.123Z"],
])("%s is %s", (text, expected) => {
  const now = vi.spyOn(Date, "now").mockReturnValue(Date.parse("2026-03-10T12:00Z"));
  onTestFinished(() => now.mockRestore());
  expect(parseTime(text)).toBe(Date.parse(expected));
});

test.each([
  "",
  "2h",
  "1",
  "2 months ago",
  "5ms ago",
  "2026-02-30",
  "2026-13-01",
  "2026-03-01T25:00",
])("rejects %j", (text) =>
  expect(() => parseTime(text)).toThrow(
    expect.objectContaining({ code: "commander.invalidArgument" }),
  ),
);
