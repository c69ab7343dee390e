import { describe, expect, test } from "vitest";
import {
  CONFIG_TABLES,
  daemonTypeOf,
  describeSettings,
  findOverrides,
  parseSettingName,
  resolveSettings,
  scopesFor,
} from "../../../../cli/commands/cluster/settings.ts";

const TABLE = CONFIG_TABLES.controller;
const entry = (who: string, name: string, text: string) => ({ who, name, text });

test.each([
  ["global", ["global"]],
  ["controller", ["global", "controller"]],
  ["controller.a", ["global", "controller", "controller.a"]],
])("the scopes of %s are %j", (who, levels) => expect(scopesFor(who)).toEqual(levels));

test("normalizes setting names", () => {
  for (const text of ["down-out-interval", "downOutInterval", "down_out_interval"]) {
    expect(parseSettingName(text)).toBe("down-out-interval");
  }
  expect(daemonTypeOf("osd.3")).toBe("osd");
});

describe("effective settings", () => {
  const entries = [
    entry("controller.a", "balancer", "off"),
    entry("controller", "balancer", "on"),
    entry("global", "epochs-kept", "7"),
  ];
  const effective = (who: string, name: string): unknown =>
    resolveSettings(TABLE, entries, who).find((one) => one.name === name);

  test("the most specific scope wins, then the default", () => {
    expect(effective("controller.a", "balancer")).toMatchObject({
      value: "off",
      source: "controller.a",
    });
    expect(effective("controller.b", "balancer")).toMatchObject({
      value: "on",
      source: "controller",
    });
    expect(effective("controller.b", "epochs-kept")).toMatchObject({
      value: "7",
      source: "global",
    });
    expect(effective("controller", "min-in-ratio")).toMatchObject({
      value: "0.75",
      source: "default",
    });
    expect(resolveSettings(TABLE, [], "controller")).toHaveLength(Object.keys(TABLE).length);
  });

  test("finds the entries that override a scope", () => {
    expect(findOverrides(entries, { who: "global", name: "balancer" })).toEqual(
      entries.slice(0, 2),
    );
    expect(findOverrides(entries, { who: "controller.a", name: "balancer" })).toEqual([]);
    expect(findOverrides(entries, { who: "controller.b", name: "balancer" })).toEqual([]);
  });
});

test("describes every setting", () => {
  const helps = describeSettings(CONFIG_TABLES);
  const names = Object.values(CONFIG_TABLES).flatMap((table) => Object.keys(table));
  expect(helps).toHaveLength(names.length);
  expect(helps.find(({ name }) => name === "down-out-interval")).toMatchObject({
    kind: "controller",
    default: "10m",
    isRuntime: true,
    expects: expect.stringContaining("a duration"),
  });
});
