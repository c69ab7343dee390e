import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { InvalidArgumentError } from "@commander-js/extra-typings";
import { beforeAll, describe, expect, test } from "vitest";
import { formatUnknownName, suggestNames } from "../../../admin/view/did-you-mean.ts";
import { buildMap } from "../../../bench/placement/topology.ts";
import { describeFailure } from "../../../cli/args/errors.ts";
import { readMapFile, toFileError } from "../../../cli/args/map-file.ts";
import {
  parseBoolean,
  parseCount,
  parseDuration,
  parseLogLevel,
  parseNumber,
  parseOsd,
  parseOsdList,
  parsePg,
  parsePositive,
  parseSize,
} from "../../../cli/args/parsers.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { encodeBinary } from "../../../crush/format/binary.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

describe("argument parsers", () => {
  test.each<[(text: string) => unknown, string, unknown]>([
    [parseOsd, "3", 3],
    [parseOsd, "osd.12", 12],
    [parsePg, "1.2f", { pool: 1, seed: 47 }],
    [parsePg, "1.2F", { pool: 1, seed: 47 }],
    [parseNumber, "0.5", 0.5],
    [parseNumber, "1e2", 100],
    [parseCount, "0", 0],
    [parsePositive, "7", 7],
    [parseSize, "10GiB", 10 * 2 ** 30],
    [parseSize, "4096", 4096],
    [parseBoolean, "yes", true],
    [parseBoolean, "OFF", false],
  ])("%o accepts %s", (parse, text, value) => expect(parse(text)).toEqual(value));

  test.each<[(text: string) => unknown, string]>([
    [parseOsd, "osd.x"],
    [parseOsd, "-1"],
    [parseOsd, "99999999999"],
    [parseOsd, "4294967295"],
    [parsePg, "1"],
    [parsePg, "1.-1"],
    [parseNumber, "-1"],
    [parseNumber, "NaN"],
    [parseNumber, "1e999"],
    [parseCount, "1.5"],
    [parseCount, "4294967296"],
    [parsePositive, "0"],
    [parseSize, "10XB"],
    [parseBoolean, "maybe"],
  ])("%o rejects %s", (parse, text) => expect(() => parse(text)).toThrow(InvalidArgumentError));

  test("accepts OSD IDs separated by spaces or commas, up to a limit", () => {
    expect(parseOsdList("osd.2,3", parseOsdList("1"))).toEqual([1, 2, 3]);
    const many = Array.from({ length: 1025 }, (_, id) => id).join(",");
    expect(() => parseOsdList(many)).toThrow(/1024/);
  });
});

function problemOf(parse: () => unknown): { text: string; exitCode: number } {
  try {
    parse();
  } catch (error) {
    return describeFailure(error);
  }
  throw new Error("expected the parser to throw");
}

describe("parseDuration", () => {
  test("converts to milliseconds", () => {
    expect([parseDuration("250ms"), parseDuration("4s"), parseDuration("10m")]).toEqual([
      250, 4_000, 600_000,
    ]);
  });

  test.each(["4", "", "-1s", "soon"])("rejects %j with a usage error", (text) => {
    const { text: problem, exitCode } = problemOf(() => parseDuration(text));
    expect(problem).toContain(`"${text}"`);
    expect(exitCode).toBe(2);
  });
});

describe("parseLogLevel", () => {
  test("accepts a level name", () => {
    expect(parseLogLevel("warn")).toBe("warn");
  });

  test("rejects an unknown level and lists the valid ones", () => {
    expect(problemOf(() => parseLogLevel("loud"))).toMatchObject({
      text: expect.stringMatching(/invalid log level "loud"; expected one of .*info/),
      exitCode: 2,
    });
  });
});

const MAP = buildOsdMap(
  { racks: 1, hosts: 2, osds: 1 },
  {
    pools: [
      { pgNum: 1, name: "images" },
      { pgNum: 1, name: "rbd" },
    ],
  },
);
const suggest = (command: Command): string | undefined => suggestNames(MAP, command);

describe("name suggestions", () => {
  test("come from the names that are valid for the field", () => {
    const confirm = true;
    expect(suggest({ type: "poolDelete", name: "imagse", nameAgain: "imagse", confirm })).toBe(
      "images",
    );
    expect(suggest({ type: "crushMove", item: "hostt1", parent: "rack0" })).toBe("host1");
    expect(suggest({ type: "poolRename", from: "rdb", to: "x" })).toBe("rbd");
    expect(suggest({ type: "crushTunables", profile: "jewl" })).toBe("jewel");
  });

  test("are omitted for existing names, new names and names with no close match", () => {
    expect(suggest({ type: "poolRename", from: "quite-another", to: "rbd1" })).toBeUndefined();
    expect(suggest({ type: "poolRename", from: "rbd", to: "imagse" })).toBeUndefined();
    expect(suggest({ type: "osdIn", osds: [] })).toBeUndefined();
  });

  test("formatUnknownName lists the existing names", () => {
    expect(formatUnknownName({ kind: "pool" }, "rbdd", ["rbd", "data"])).toBe(
      'no such pool "rbdd" (did you mean rbd?); pools: rbd, data',
    );
    expect(formatUnknownName({ kind: "pool" }, "x", [])).toBe(
      'no such pool "x"; there are no pools',
    );
    const many = Array.from({ length: 13 }, (_, at) => `p${at}`);
    expect(formatUnknownName({ kind: "pool" }, "zzzz", many)).toMatch(/, p9 and 3 more$/);
  });
});

describe("readMapFile", () => {
  const MAP = buildMap({ racks: 1, hosts: 2, osds: 2, weights: "equal", domain: "host", seed: 1 });

  const directory = useTemporaryDirectory(beforeAll);

  function fileWith(content: string | Uint8Array): string {
    const file = join(directory, "map");
    writeFileSync(file, content);
    return file;
  }

  test.each([
    ["text", printText(MAP)],
    ["binary", encodeBinary(MAP)],
  ])("reads a %s map", (_, content) => {
    expect(printText(readMapFile(fileWith(content)))).toBe(printText(MAP));
  });

  test.each([
    ["invalid text", "device zero", "line 1"],
    ["a truncated binary map", encodeBinary(MAP).subarray(0, 100), "at byte"],
  ])("reports the file and position for %s", (_, content, position) => {
    const file = fileWith(content);
    expect(() => readMapFile(file)).toThrow(OperationError);
    expect(() => readMapFile(file)).toThrow(`${file}: ${position}`);
  });

  test("reports a missing or unreadable file", () => {
    expect(() => readMapFile(join(directory, "none"))).toThrow(OperationError);
    expect(() => readMapFile(directory)).toThrow(`${directory}: EISDIR`);
  });

  test("does not disguise an internal error as a file error", () => {
    const bug = new TypeError("x is not a function");
    expect(toFileError("map", bug)).toBe(bug);
  });
});
