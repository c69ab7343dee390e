import fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { type Config, defineConfig, loadConfig } from "../../../cluster/config/config.ts";
import { duration, integer } from "../../../cluster/config/config-value.ts";
import {
  CentralConfigWatch,
  LevelMerger,
  setCentralConfig,
} from "../../../cluster/coordination/central-config.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { MapFixture } from "./map-fixture.ts";

const TABLE = defineConfig({
  grace: duration({ about: "a", default: "5s", min: "1s", runtime: true }),
  maxBackfills: integer({ about: "a", default: 1, runtime: true }),
  cacheSize: integer({ about: "a", default: 1 }),
});
const OTHERS = defineConfig({ streams: integer({ about: "a", default: 1 }) });

let fixture: MapFixture;
let client: ZooKeeperClient;
let config: Config<typeof TABLE>;
let updates: string[];
let watch: CentralConfigWatch<typeof TABLE>;
beforeEach(async () => {
  fixture = await MapFixture.start();
  client = fixture.connect();
  config = loadConfig(TABLE, {});
  updates = [];
  const info = (message: string): number => fixture.logged.push(`info: ${message}`);
  watch = new CentralConfigWatch({
    client: fixture.connect(),
    daemon: peerName("osd.3"),
    table: TABLE,
    config,
    log: { ...fixture.log, info },
    onUpdate: ({ changes }) =>
      updates.push(changes.map(({ name, to }) => `${name}=${to}`).join(" ")),
    onFailure: (error) => updates.push(String(error)),
  });
  await fixture.untilTrue(() => updates.length > 0);
});

const set = (who: string, name: string, text: string): Promise<void> =>
  fixture.until(setCentralConfig(client, { osd: TABLE, gateway: OTHERS }, { who, name, text }));
const write = (who: string, name: string, text: string): void => {
  if (!fixture.server.nodes.has(`/kelp/config/${who}`))
    fixture.server.change(`/kelp/config/${who}`, utf8(""));
  fixture.server.change(`/kelp/config/${who}/${name}`, utf8(text));
};

describe("CentralConfigWatch", () => {
  test("applies changes at run time, with the most specific level winning", async () => {
    await set("global", "grace", "6s");
    await fixture.untilTrue(() => config.values.grace === 6_000);
    await set("osd.3", "grace", "8s");
    await fixture.untilTrue(() => config.values.grace === 8_000);
    await set("osd", "grace", "7s");
    await set("osd.4", "grace", "9s");
    await fixture.advanceClock(500);
    expect(config.values.grace).toBe(8_000);
    fixture.server.change("/kelp/config/osd.3/grace", undefined);
    await fixture.untilTrue(() => config.values.grace === 7_000);
    fixture.server.change("/kelp/config/osd/grace", undefined);
    fixture.server.change("/kelp/config/global/grace", undefined);
    await fixture.untilTrue(() => config.values.grace === 5_000);
  });

  test("logs an invalid value and keeps the previous one", async () => {
    write("osd", "grace", "6s");
    await fixture.untilTrue(() => config.values.grace === 6_000);
    fixture.logged.length = 0;
    write("osd", "grace", "fast");
    write("osd", "max-backfills", "3");
    await fixture.untilTrue(() => config.values.maxBackfills === 3);
    expect(config.values.grace).toBe(6_000);
    expect(fixture.logged).toContain(
      'warn: ignored in the central configuration of osd: central configuration, grace: grace is "fast", ' +
        'expected a duration such as "250ms" or "10m", at least 1s',
    );
    expect(fixture.logged).toContain("info: max-backfills = 3 (was 1)");
  });

  test("logs each invalid entry only once", async () => {
    write("osd", "grace", "fast");
    await fixture.untilTrue(() => fixture.logged.length > 0);
    write("osd", "max-backfills", "3");
    await fixture.untilTrue(() => config.values.maxBackfills === 3);
    expect(fixture.logged.filter((line) => line.startsWith("warn"))).toHaveLength(1);
  });

  test("ignores settings of other daemon types", async () => {
    await set("global", "streams", "4");
    await set("osd", "max-backfills", "2");
    await fixture.untilTrue(() => config.values.maxBackfills === 2);
    expect(fixture.logged.filter((line) => line.startsWith("warn"))).toEqual([]);
  });

  test("logs changes that need a restart", async () => {
    await set("osd", "cache-size", "9");
    await fixture.untilTrue(() => updates.includes("cache-size=9"));
    expect(config.values.cacheSize).toBe(1);
    expect(fixture.logged).toContain("info: cache-size = 9 (was 1) takes effect after a restart");
  });

  test("continues in a renewed session, until stopped", async () => {
    await fixture.until(client.connected());
    for (const id of fixture.server.sessionIds)
      if (id !== client.sessionId) fixture.server.expire(id);
    await set("osd", "grace", "6s");
    await fixture.untilTrue(() => config.values.grace === 6_000);
    await fixture.until(watch.stop());
    await set("osd", "grace", "7s");
    await fixture.advanceClock(1000);
    expect(config.values.grace).toBe(6_000);
  });
});

test("LevelMerger matches a reference model", () => {
  const texts = fc.dictionary(fc.constantFrom("a", "b", "c"), fc.constantFrom("1", "2", "bad"));
  const updatesOf = fc.array(fc.tuple(fc.nat({ max: 2 }), texts), { maxLength: 12 });
  fc.assert(
    fc.property(updatesOf, (all) => {
      const merge = new LevelMerger(3, (_, text) => (text === "bad" ? "no" : undefined));
      const model: Record<string, string>[] = [{}, {}, {}];
      for (const [level, wanted] of all) {
        const problems = merge.update(level, new Map(Object.entries(wanted)));
        expect(problems).toHaveLength(
          Object.values(wanted).filter((text) => text === "bad").length,
        );
        const before = model[level] ?? {};
        const now: Record<string, string> = {};
        for (const [name, text] of Object.entries(wanted)) {
          if (text !== "bad") now[name] = text;
          else if (before[name] !== undefined) now[name] = before[name];
        }
        model[level] = now;
        expect(merge.merged).toEqual({ ...model[0], ...model[1], ...model[2] });
      }
    }),
  );
});
