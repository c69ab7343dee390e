import { describe, expect, test } from "vitest";
import { formatBytesForTerminal, printableText } from "../../../cli/output/printable.ts";
import { Progress, type ProgressOutput } from "../../../cli/output/progress.ts";
import { formatFields, formatTable } from "../../../cli/output/table.ts";
import {
  type Paint,
  paintFor,
  truncateStyled,
  wrapHanging,
  wrapText,
} from "../../../cli/output/text.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  formatQuantity,
  formatTime,
  sanitize,
  truncate,
} from "../../../cluster/base/format.ts";

describe("formatting", () => {
  test.each([
    [0, "0 B"],
    [512, "512 B"],
    [1023.6, "1.0 KiB"],
    [1024, "1.0 KiB"],
    [1536, "1.5 KiB"],
    [10 * 1024, "10 KiB"],
    [1023.9 * 1024, "1.0 MiB"],
    [5 * 2 ** 40, "5.0 TiB"],
    [2 ** 60 * 5000, "5000 EiB"],
  ])("%d bytes are %s", (bytes, text) => expect(formatBytes(bytes)).toBe(text));

  test.each([
    [0, "0"],
    [2.25, "2.3"],
    [12.7, "13"],
    [999, "999"],
    [1000, "1,000"],
    [1_234_567, "1,234,567"],
    [2 ** 60, "1,152,921,504,606,846,976"],
  ])("the count %d is %s", (count, text) => expect(formatCount(count)).toBe(text));

  test.each([
    [0, "0.0%"],
    [0.0001, "<0.1%"],
    [0.123, "12.3%"],
    [0.9996, "100%"],
    [1, "100%"],
    [1.5, "150%"],
  ])("the ratio %d is %s", (share, text) => expect(formatPercent(share)).toBe(text));

  test.each([
    [5, "5ms"],
    [999.9, "1000ms"],
    [45_900, "45s"],
    [125_000, "2m 5s"],
    [120_000, "2m"],
    [3_600_000 * 3 + 60_000 * 20, "3h 20m"],
    [86_400_000 * 12 + 3_600_000 * 4, "12d 4h"],
  ])("%d ms are %s", (durationMs, text) => expect(formatDuration(durationMs)).toBe(text));

  test("times are in UTC", () => {
    expect(formatTime(1_795_621_749_123)).toBe("2026-11-25 15:49:09");
    expect(formatTime(2 ** 60)).toBe("?");
  });

  test("uses the singular only for 1", () => {
    expect(formatQuantity(1, "OSD")).toBe("1 OSD");
    expect(formatQuantity(0, "copy", "copies")).toBe("0 copies");
  });
});

const COLUMNS = [{ title: "ID", align: "right" as const }, { title: "NAME" }, { title: "STATUS" }];
const tagStyles: Paint = (style, text) => `<${style}:${text}>`;

describe("formatTable", () => {
  test("sizes columns to their widest cell and omits trailing spaces", () => {
    const rows = [["1", "a", "up"], ["100", "a long name", ""], ["7"]];
    expect(formatTable(COLUMNS, rows)).toEqual([
      " ID  NAME         STATUS\n",
      "  1  a            up\n",
      "100  a long name\n",
      "  7\n",
    ]);
  });

  test("ignores styles when measuring cells", () => {
    const columns = [{ title: "A" }, { title: "B", align: "right" as const }, { title: "C" }];
    const rows = [
      [{ text: "x", style: "bad" as const }, { text: "1", style: "good" as const }, "end"],
      ["longer", "22", { text: "y", style: "faint" as const }],
    ];
    expect(formatTable(columns, rows, { paint: tagStyles })).toEqual([
      "A        B  C\n",
      "<bad:x     >  <good: 1>  end\n",
      "longer  22  <faint:y>\n",
    ]);
  });

  test("wraps the last cell only if a maximum width is given", () => {
    const rows = [
      ["1", "name", "a status that goes on and on"],
      ["2", "name", "averylongwordwithoutanyspace"],
    ];
    expect(formatTable(COLUMNS, rows, { maxWidth: 30 })).toEqual([
      "ID  NAME  STATUS\n",
      " 1  name  a status that goes\n",
      "          on and on\n",
      " 2  name  averylongwordwithout\n",
      "          anyspace\n",
    ]);
    expect(formatTable(COLUMNS, rows)[1]).toBe(" 1  name  a status that goes on and on\n");
    const narrow = formatTable(COLUMNS, rows, { maxWidth: 3 });
    expect(narrow[1]).toBe(" 1  name  a status that\n");
  });

  test("keeps columns aligned across separately formatted parts", () => {
    const columns = [{ title: "PG", minWidth: 4 }, { title: "STATE" }];
    expect(formatTable(columns, [["1.0", "a"]])).toEqual(["PG    STATE\n", "1.0   a\n"]);
    expect(formatTable(columns, [["1.1", "b"]], { omitHeader: true })).toEqual(["1.1   b\n"]);
  });

  test("handles 100,000 rows", () => {
    const rows = Array.from({ length: 100_000 }, (_, at) => [String(at), "x", "up"]);
    expect(formatTable(COLUMNS, rows)).toHaveLength(100_001);
  });

  test("replaces control characters", () => {
    expect(formatTable([{ title: "N" }], [["a\x1b[2Jb\n"]])[1]).toBe("a?[2Jb?\n");
    expect(sanitize("ä\u009b")).toBe("ä?");
  });
});

test("formatFields aligns names and values", () => {
  const fields = [
    ["a", "1"],
    ["longer", { text: "2", style: "good" as const }],
    ["none", ""],
  ] as const;
  expect(formatFields(fields, { paint: tagStyles })).toEqual([
    "a       1\n",
    "longer  <good:2>\n",
    "none\n",
  ]);
});

test.each([
  ["a terminal", { isTTY: true }, {}, "\x1b[31mx\x1b[39m"],
  ["a pipe", {}, {}, "x"],
  ["a terminal with NO_COLOR", { isTTY: true }, { NO_COLOR: "1" }, "x"],
  ["a terminal with an empty NO_COLOR", { isTTY: true }, { NO_COLOR: "" }, "\x1b[31mx\x1b[39m"],
  ["a dumb terminal", { isTTY: true }, { TERM: "dumb" }, "x"],
])("color on %s", (_, screen, env, shown) => {
  expect(paintFor(screen, env)("bad", "x")).toBe(shown);
});

test.each([
  ["", 5, [""]],
  ["one two", 7, ["one two"]],
  ["one two", 6, ["one", "two"]],
  ["one two three", 7, ["one two", "three"]],
  ["abcdefgh ij", 4, ["abcd", "efgh", "ij"]],
  ["a  b", 2, ["a", "b"]],
])("wraps %j at %d columns", (text, width, lines) => expect(wrapText(text, width)).toEqual(lines));

test.each([
  ["one two", 7, "one two"],
  ["one two three", 7, "one two\n  three"],
  ["  one two", 7, "  one\n    two"],
  ["no /a/path/of/some/length there", 10, "no\n  /a/path/of/some/length\n  there"],
])("wraps %j at %d columns with a hanging indent as %j", (line, columns, lines) =>
  expect(wrapHanging(line, columns)).toBe(lines),
);

test.each([
  ["abcdef", 6, "abcdef"],
  ["abcdefg", 6, "abc..."],
])("truncates %j at %d columns to %j", (text, width, shown) =>
  expect(truncate(text, width)).toBe(shown),
);

test("truncates colored text by visible width and keeps the reset codes", () => {
  const red = (text: string): string => `\x1b[31m${text}\x1b[0m`;
  expect(truncateStyled(`ab${red("cd")}ef`, 3)).toBe(`ab${red("c")}`);
  expect(truncateStyled(`ab${red("cd")}ef`, 6)).toBe(`ab${red("cd")}ef`);
});

test.each([
  ["", ""],
  ["text", "text\n"],
  ["two\nlines\n", "two\nlines\n"],
  ["tab\t é 漢 🦀", "tab\t é 漢 🦀\n"],
])("prints %j as text", (text, shown) => {
  expect(formatBytesForTerminal(utf8(text))).toBe(shown);
  expect(printableText(utf8(text))).toBe(text);
});

test.each(["\u001b[2J", "a\r", "\u0000", "\u009b1m"])("treats %j as unprintable", (text) => {
  expect(printableText(utf8(text))).toBeUndefined();
});

test("prints other bytes as a hex dump", () => {
  const bytes = Uint8Array.from([
    0, 1, 0xff, 0x41, 0x7f, 0x20, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 0x42,
  ]);
  expect(formatBytesForTerminal(bytes)).toBe(
    "00000000  00 01 ff 41 7f 20 06 07  08 09 0a 0b 0c 0d 0e 0f  |...A. ..........|\n" +
      "00000010  42                                                |B|\n",
  );
});

describe("Progress", () => {
  function recorder(terminal: Partial<ProgressOutput> = {}) {
    const screen = {
      ...terminal,
      text: "",
      write: (text: string): string => (screen.text += text),
    };
    return screen;
  }

  describe("on a terminal", () => {
    test("redraws one line", () => {
      const screen = recorder({ isTTY: true, columns: 80 });
      const progress = new Progress("bench", screen);
      progress.show({ done: 0, total: 4, label: "first" });
      progress.show({ done: 3, total: 4, label: "last" });
      expect(screen.text).toBe(
        "\r\x1b[2Kbench [------------------------]   0 %  first" +
          "\r\x1b[2Kbench [##################------]  75 %  last",
      );
    });

    test.each([20, 40, 80])("stays below %d columns", (columns) => {
      const screen = recorder({ isTTY: true, columns });
      new Progress("bench", screen).show({ done: 1, total: 1, label: "x".repeat(200) });
      expect(screen.text.slice("\r\x1b[2K".length).length).toBe(columns - 1);
    });
  });

  describe("on a pipe", () => {
    test("prints one line for every 10%", () => {
      const screen = recorder();
      const progress = new Progress("bench", screen);
      for (let done = 0; done < 1000; done++)
        progress.show({ done, total: 1000, label: `${done}` });
      progress.clear();
      const lines = screen.text.trimEnd().split("\n");
      expect(lines).toHaveLength(10);
      expect(lines.slice(0, 2)).toEqual(["bench   0 %  0", "bench  10 %  100"]);
    });

    test("shows 100% if the total is zero", () => {
      const screen = recorder();
      new Progress("bench", screen).show({ done: 0, total: 0, label: "nothing" });
      expect(screen.text).toBe("bench 100 %  nothing\n");
    });
  });
});
