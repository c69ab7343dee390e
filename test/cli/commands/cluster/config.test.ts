import { beforeEach, describe, expect, test } from "vitest";
import {
  CONFIG_TABLES,
  describeSettings,
  parseSettingName,
  resolveSettings,
} from "../../../../admin/view/settings.ts";
import {
  formatEffectiveSettings,
  formatEntries,
  formatSettingHelp,
  formatSettingList,
} from "../../../../cli/commands/cluster/config.ts";
import {
  daemonTypeOf,
  findOverrides,
  scopesFor,
} from "../../../../cluster/coordination/config-scopes.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeEach, { withController: false });

describe("kelp config", () => {
  test("sets, shows and removes a setting", async () => {
    expect(await cluster.out("config", "set", "controller", "downOutInterval", "5m")).toBe(
      "controller: set down-out-interval to 5m\n",
    );
    expect(await cluster.out("config", "get", "controller.a", "down-out-interval")).toBe("5m\n");
    expect(await cluster.json("config", "get", "global", "down-out-interval")).toEqual({
      who: "global",
      name: "down-out-interval",
      value: "10m",
      source: "default",
    });
    expect(await cluster.json("config", "get")).toEqual([
      { who: "controller", name: "down-out-interval", text: "5m" },
    ]);
    expect(await cluster.out("config", "get", "controller")).toMatch(
      /down-out-interval +5m +controller\n/,
    );
    expect(await cluster.out("config", "rm", "controller", "down-out-interval")).toBe(
      "controller: down-out-interval removed; effective value: 10m (default)\n",
    );
    expect(await cluster.json("config", "rm", "controller", "down-out-interval")).toMatchObject({
      isRemoved: false,
    });
  });

  test("notes more specific settings that override the new value", async () => {
    await cluster.out("config", "set", "controller.a", "balancer", "off");
    expect(await cluster.out("config", "set", "global", "balancer", "on")).toBe(
      "global: set balancer to on\nnote: controller.a overrides it with off\n",
    );
  });

  test("ls describes the settings", async () => {
    expect(await cluster.out("config", "ls")).toContain(
      "controller  balancer  (default on)\n    Whether ",
    );
    expect(await cluster.json("config", "ls", "balancer")).toMatchObject([
      { expects: "one of on, off" },
    ]);
    expect(await cluster.out("config", "ls", "balancer")).toContain("takes effect  immediately\n");
  });

  test.each([
    [["set", "controller", "balancr", "on"], 2, "did you mean balancer?"],
    [["set", "controller", "balancer", "maybe"], 2, "expected one of on, off"],
    [["set", "gateway", "storageClasses", "COLD=volumes"], 2, "kelp gateway class"],
    [["set", "osdd", "balancer", "on"], 2, "did you mean osd?"],
    [["get", "controller", "balancr"], 2, "did you mean balancer?"],
    [["get", "controler", "balancer"], 2, "did you mean controller?"],
    [["ls", "balancr"], 2, "did you mean balancer?"],
  ])("rejects %j with a hint", async (args, exitCode, message) => {
    const outcome = await cluster.run("config", ...args);
    expect(outcome).toMatchObject({ out: "", exitCode });
    expect(outcome.err).toContain(message);
    expect(await cluster.json("config", "get")).toEqual([]);
  });
});

const HELP = {
  kind: "controller",
  name: "balancer",
  default: "on",
  expects: "one of on, off",
  about: "Whether PGs are evened out.",
  isRuntime: true,
};

test("formats settings as a table with their source", () => {
  expect(formatEntries([{ who: "global", name: "balancer", text: "on" }])[1]).toBe(
    "global  balancer  on\n",
  );
  const settings = [
    { name: "balancer", value: "off", source: "controller" },
    { name: "other", value: "", source: "default" },
  ];
  expect(formatEffectiveSettings(settings)).toEqual([
    "NAME      VALUE  SOURCE\n",
    "balancer  off    controller\n",
    "other     -      default\n",
  ]);
});

test("describes one setting in full and a list in three lines each", () => {
  expect(
    formatSettingHelp({ ...HELP, default: "", isRuntime: false }).join(""),
  ).toMatchInlineSnapshot(`
    "name          balancer
    daemon        controller
    description   Whether PGs are evened out.
    expects       one of on, off
    default       -
    takes effect  after a restart
    "
  `);
  expect(formatSettingList([HELP])).toEqual([
    "controller  balancer  (default on)\n",
    "    Whether PGs are evened out.\n",
    "    expects one of on, off\n",
  ]);
});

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
