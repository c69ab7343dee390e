import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { type Config, defineConfig, loadConfig } from "../../../cluster/config/config.ts";
import { duration, integer } from "../../../cluster/config/config-value.ts";
import {
  CentralConfigWatch,
  checkEntry,
  LevelMerger,
  listCentralConfig,
  removeCentral,
  setCentralConfig,
} from "../../../cluster/coordination/central-config.ts";
import type { CentralEntry } from "../../../cluster/coordination/config-scopes.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { ACL, MapFixture } from "./map-fixture.ts";

const TABLES = {
  osd: defineConfig({
    grace: duration({ about: "a", default: "5s", min: "1s", runtime: true }),
    maxBackfills: integer({ about: "a", default: 1, runtime: true }),
    cacheSize: integer({ about: "a", default: 1 }),
  }),
  gateway: defineConfig({
    grace: duration({ about: "a", default: "5s", max: "1m", runtime: true }),
    streams: integer({ about: "a", default: 1 }),
  }),
};

let fixture: MapFixture;
let client: ZooKeeperClient;
beforeEach(async () => {
  fixture = await MapFixture.start();
  client = fixture.connect();
});

const entry = (line: string): CentralEntry => {
  const [who = "", name = "", text = ""] = line.split(" ");
  return { who, name, text };
};
const set = (line: string): Promise<void> =>
  fixture.until(setCentralConfig(client, TABLES, entry(line)));
const listEntries = async (): Promise<string[]> => {
  const entries = await fixture.until(listCentralConfig(client));
  return entries.map(({ who, name, text }) => `${who} ${name} ${text}`);
};

describe("an entry", () => {
  test.each([
    "global grace 30s",
    "osd grace 2s",
    "osd.3 max-backfills 4",
    "gateway.a streams 4",
    "global streams 4",
    "global max-backfills 4",
  ])("%s is valid", (line) => {
    checkEntry(TABLES, entry(line));
  });

  test.each([
    ["osd grace 10", /grace is "10", expected a duration/],
    ["osd.3 grace 0s", /at least 1s/],
    ["gateway grace 2m", /at most 1m/],
    // A global entry must satisfy the bounds of every daemon type.
    ["global grace 2m", /at most 1m/],
    ["global grace 1ms", /at least 1s/],
    ["gateway max-backfills 4", /unknown setting "max-backfills"/],
    ["global max-backfils 4", /did you mean max-backfills\?/],
    ["mds grace 5s", /invalid target "mds"; use global, osd, gateway or/],
    ["mds.0 grace 5s", /invalid target/],
    ["osd. grace 5s", /invalid target/],
    ["../osd grace 5s", /invalid target/],
    ["osd toString 5s", /unknown setting "toString"/],
    ["constructor grace 5s", /invalid target/],
  ])("%s is rejected", (line, message) => {
    expect(() => checkEntry(TABLES, entry(line))).toThrow(message);
  });

  test("that is rejected is not written", async () => {
    const { zxid } = fixture.server;
    await expect(set("osd grace 10")).rejects.toMatchObject({ code: "CONFIG_INVALID" });
    expect(fixture.server.zxid).toBe(zxid);
  });
});

describe("the central configuration", () => {
  test("sets, overwrites, lists and removes entries", async () => {
    expect(await listEntries()).toEqual([]);
    await set("osd grace 7s");
    await set("osd.3 grace 8s");
    await set("osd grace 9s");
    await set("global streams 3");
    expect(await listEntries()).toEqual(["global streams 3", "osd grace 9s", "osd.3 grace 8s"]);
    expect(fixture.server.nodes.get("/kelp/config/osd.3/grace")?.acl).toEqual(ACL);
    expect(await fixture.until(removeCentral(client, entry("osd grace")))).toBe(true);
    expect(await fixture.until(removeCentral(client, entry("osd grace")))).toBe(false);
    expect(await fixture.until(removeCentral(client, { who: "a/b", name: "c" }))).toBe(false);
    expect(await listEntries()).toEqual(["global streams 3", "osd.3 grace 8s"]);
  });

  test.each(["losesRequest", "losesReply"] as const)(
    "is set despite lost connections (%s)",
    async (fault) => {
      const remainingLosses = new Map([
        ["create2", 2],
        ["setData", 1],
      ]);
      fixture.server[fault] = ({ op }) => {
        const count = remainingLosses.get(op) ?? 0;
        remainingLosses.set(op, count - 1);
        return count > 0;
      };
      await set("osd grace 7s");
      await set("osd grace 8s");
      expect(await listEntries()).toEqual(["osd grace 8s"]);
    },
  );
});

describe("CentralConfigWatch", () => {
  let config: Config<typeof TABLES.osd>;
  let updates: string[];
  let watch: CentralConfigWatch<typeof TABLES.osd>;
  beforeEach(async () => {
    config = loadConfig(TABLES.osd, {});
    updates = [];
    const info = (message: string): number => fixture.logLines.push(`info: ${message}`);
    watch = new CentralConfigWatch({
      client: fixture.connect(),
      daemon: peerName("osd.3"),
      table: TABLES.osd,
      config,
      log: { ...fixture.log, info },
      onUpdate: ({ changes }) =>
        updates.push(changes.map(({ name, to }) => `${name}=${to}`).join(" ")),
      onFailure: (error) => updates.push(String(error)),
    });
    await fixture.untilTrue(() => updates.length > 0);
  });

  const writeUnvalidated = (who: string, name: string, text: string): void => {
    if (!fixture.server.nodes.has(`/kelp/config/${who}`))
      fixture.server.change(`/kelp/config/${who}`, utf8(""));
    fixture.server.change(`/kelp/config/${who}/${name}`, utf8(text));
  };

  test("applies changes at run time, with the most specific level winning", async () => {
    await set("global grace 6s");
    await fixture.untilTrue(() => config.values.grace === 6_000);
    await set("osd.3 grace 8s");
    await fixture.untilTrue(() => config.values.grace === 8_000);
    await set("osd grace 7s");
    await set("osd.4 grace 9s");
    await fixture.advanceClock(500);
    expect(config.values.grace).toBe(8_000);
    fixture.server.change("/kelp/config/osd.3/grace", undefined);
    await fixture.untilTrue(() => config.values.grace === 7_000);
    fixture.server.change("/kelp/config/osd/grace", undefined);
    fixture.server.change("/kelp/config/global/grace", undefined);
    await fixture.untilTrue(() => config.values.grace === 5_000);
  });

  test("logs an invalid value and keeps the previous one", async () => {
    writeUnvalidated("osd", "grace", "6s");
    await fixture.untilTrue(() => config.values.grace === 6_000);
    fixture.logLines.length = 0;
    writeUnvalidated("osd", "grace", "fast");
    writeUnvalidated("osd", "max-backfills", "3");
    await fixture.untilTrue(() => config.values.maxBackfills === 3);
    expect(config.values.grace).toBe(6_000);
    expect(fixture.logLines).toContainEqual(
      expect.stringMatching(/^warn: .*\bosd\b.*grace.*"fast"/),
    );
    expect(fixture.logLines).toContain("info: max-backfills = 3 (was 1)");
  });

  test("logs each invalid entry only once", async () => {
    writeUnvalidated("osd", "grace", "fast");
    await fixture.untilTrue(() => fixture.logLines.length > 0);
    writeUnvalidated("osd", "max-backfills", "3");
    await fixture.untilTrue(() => config.values.maxBackfills === 3);
    expect(fixture.logLines.filter((line) => line.startsWith("warn"))).toHaveLength(1);
  });

  test("ignores settings of other daemon types", async () => {
    await set("global streams 4");
    await set("osd max-backfills 2");
    await fixture.untilTrue(() => config.values.maxBackfills === 2);
    expect(fixture.logLines.filter((line) => line.startsWith("warn"))).toEqual([]);
  });

  test("ignores a stored setting that no longer exists, which can still be removed", async () => {
    const stored = entry("osd recovery-bandwidth-min 16MiB");
    writeUnvalidated(stored.who, stored.name, stored.text);
    await set("osd max-backfills 2");
    await fixture.untilTrue(() => config.values.maxBackfills === 2);
    expect(fixture.logLines.filter((line) => line.startsWith("warn"))).toEqual([]);
    expect(await fixture.until(removeCentral(client, stored))).toBe(true);
  });

  test("logs changes that need a restart", async () => {
    await set("osd cache-size 9");
    await fixture.untilTrue(() => updates.includes("cache-size=9"));
    expect(config.values.cacheSize).toBe(1);
    expect(fixture.logLines).toContainEqual(
      expect.stringMatching(/^info: cache-size = 9 .*restart/),
    );
  });

  test("continues in a renewed session, until stopped", async () => {
    await fixture.until(client.connected());
    for (const id of fixture.server.sessionIds)
      if (id !== client.sessionId) fixture.server.expire(id);
    await set("osd grace 6s");
    await fixture.untilTrue(() => config.values.grace === 6_000);
    await fixture.until(watch.stop());
    await set("osd grace 7s");
    await fixture.advanceClock(1000);
    expect(config.values.grace).toBe(6_000);
  });
});

test("LevelMerger matches a reference model", async () => {
  const texts = fc.dictionary(fc.constantFrom("a", "b", "c"), fc.constantFrom("1", "2", "bad"));
  const anyUpdates = fc.array(fc.tuple(fc.nat({ max: 2 }), texts), { maxLength: 12 });
  await fc.assert(
    fc.property(anyUpdates, (all) => {
      const merger = new LevelMerger(3, (_, text) => (text === "bad" ? "no" : undefined));
      const model: Record<string, string>[] = [{}, {}, {}];
      for (const [level, entries] of all) {
        const problems = merger.update(level, new Map(Object.entries(entries)));
        expect(problems).toHaveLength(
          Object.values(entries).filter((text) => text === "bad").length,
        );
        const before = model[level] ?? {};
        const accepted: Record<string, string> = {};
        for (const [name, text] of Object.entries(entries)) {
          if (text !== "bad") accepted[name] = text;
          else if (before[name] !== undefined) accepted[name] = before[name];
        }
        model[level] = accepted;
        expect(merger.merged).toEqual({ ...model[0], ...model[1], ...model[2] });
      }
    }),
  );
});
