import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import {
  ConfigReader,
  centralEntries,
  closestName,
  type Entry,
  editDistance,
  environmentEntries,
  flagEntries,
  keyToName,
  nameToVariable,
  type Source,
  topLayer,
  variableToName,
} from "../../../cluster/config/config-reader.ts";
import { duration, integer } from "../../../cluster/config/config-value.ts";

const about = "for this test";
const table = {
  size: integer({ about, default: 3, min: 1, max: 9 }),
  downOutInterval: duration({ about, default: "10m" }),
};

function entry(source: Source, name: string, text: string, location = "here"): Entry {
  return { source, name, text, location };
}

function read(entries: readonly Entry[]) {
  const reader = new ConfigReader(table);
  const layers = reader.defaults();
  const problems: string[] = [];
  reader.read(entries, layers, problems);
  return { layers, problems };
}

describe("error messages", () => {
  test.each<[Entry, RegExp]>([
    [entry("flag", "size", "10", "--size"), /^--size: size is "10", expected an integer/],
    [entry("flag", "size", "ten"), /^here: size is "ten", expected .* at least 1, at most 9$/],
    [entry("flag", "siz", "3"), /^here: unknown setting "siz", did you mean --size\?$/],
    [entry("environment", "sizes", "3"), /did you mean KELP_SIZE\?$/],
    [entry("central", "down-out-intervall", "3s"), /did you mean down-out-interval\?$/],
    [entry("central", "banana", "3"), /^here: unknown setting "banana"$/],
  ])("%j", (invalid, problem) => {
    const { layers, problems } = read([invalid]);
    expect(problems).toEqual([expect.stringMatching(problem)]);
    expect([...layers.values()].map((keyLayers) => topLayer(keyLayers).source)).not.toContain(
      invalid.source,
    );
  });

  test("truncate long values", () => {
    const { problems } = read([entry("central", "size", "9".repeat(10_000))]);
    expect(problems[0]?.length).toBeLessThan(250);
  });

  test("cover every invalid entry, while valid ones are applied", () => {
    const { layers, problems } = read([
      entry("central", "size", "0"),
      entry("central", "banana", "1"),
      entry("central", "down-out-interval", "1s"),
    ]);
    expect(problems).toHaveLength(2);
    expect(layers.get("downOutInterval")?.get("central")?.value).toBe(1_000);
  });

  test("report a setting given twice by one source", () => {
    const twice = [entry("central", "size", "4", "f:1"), entry("central", "size", "5", "f:2")];
    const { layers, problems } = read(twice);
    expect(problems).toEqual(["f:2: already set by f:1"]);
    expect(layers.get("size")?.get("central")?.value).toBe(4);
  });
});

test("a table with a name that is not camelCase fails an assertion", () => {
  expect(() => new ConfigReader({ "down-out": integer({ about }) })).toThrow(AssertionError);
});

test("hasSimilar matches misspellings, whereas has matches only exact names", () => {
  const reader = new ConfigReader(table);
  const names = ["size", "siza", "home", "x"];
  expect(names.filter((name) => reader.hasSimilar(name))).toEqual(["size", "siza"]);
  expect(names.filter((name) => reader.has(name))).toEqual(["size"]);
});

test.each([
  ["listen", "listen", "KELP_LISTEN"],
  ["downOutInterval", "down-out-interval", "KELP_DOWN_OUT_INTERVAL"],
  ["s3Port", "s3-port", "KELP_S3_PORT"],
])("%s is written %s and %s", (key, name, variable) => {
  expect(keyToName(key)).toBe(name);
  expect(nameToVariable(name)).toBe(variable);
  expect(variableToName(variable)).toBe(name);
});

describe("suggestions", () => {
  const known = ["listen", "log-level", "down-out-interval", "size"];
  test.each([
    ["lisen", "listen"],
    ["lsiten", "listen"],
    ["loglevel", "log-level"],
    ["down-out-intervall", "down-out-interval"],
    ["sise", "size"],
    ["si", undefined],
    ["level", undefined],
    ["something-else", undefined],
  ])("for %s: %s", (name, suggestion) => {
    expect(closestName(name, known)).toBe(suggestion);
  });

  test("are skipped for very long names", () => {
    const name = "x".repeat(100_000);
    expect(closestName(name, [name])).toBeUndefined();
  });
});

test("editDistance matches the recursive definition", async () => {
  const naive = (left: string, right: string): number => {
    if (left === "" || right === "") return left.length + right.length;
    const replaced = naive(left.slice(1), right.slice(1)) + (left[0] === right[0] ? 0 : 1);
    return Math.min(replaced, naive(left.slice(1), right) + 1, naive(left, right.slice(1)) + 1);
  };
  const word = fc.string({ unit: fc.constantFrom("a", "b", "c"), maxLength: 5 });
  await fc.assert(
    fc.property(word, word, (left, right) => {
      expect(editDistance(left, right)).toBe(naive(left, right));
    }),
  );
});

test("every source records the location of its entries", () => {
  expect(flagEntries({ "log-level": "info" })).toEqual([
    { source: "flag", name: "log-level", text: "info", location: "--log-level" },
  ]);
  expect(environmentEntries({ KELP_LOG_LEVEL: "info" })).toEqual([
    { source: "environment", name: "log-level", text: "info", location: "KELP_LOG_LEVEL" },
  ]);
  expect(centralEntries({ "log-level": "info" })).toEqual([
    {
      source: "central",
      name: "log-level",
      text: "info",
      location: "central configuration, log-level",
    },
  ]);
});

test("unprefixed and empty environment variables are ignored", () => {
  const environment = { PATH: "/bin", KELP_SIZE: "", KELP_LISTEN: undefined, XKELP_SIZE: "1" };
  expect(environmentEntries(environment)).toEqual([]);
});
