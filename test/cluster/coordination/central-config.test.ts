import { beforeEach, describe, expect, test } from "vitest";
import { peerName } from "../../../cluster/base/ids.ts";
import { defineConfig } from "../../../cluster/config/config.ts";
import { duration, integer } from "../../../cluster/config/config-value.ts";
import {
  type CentralEntry,
  checkEntry,
  levelsOf,
  listCentralConfig,
  removeCentral,
  setCentralConfig,
} from "../../../cluster/coordination/central-config.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { ACL, MapFixture } from "./map-fixture.ts";

const TABLES = {
  osd: defineConfig({
    grace: duration({ about: "a", default: "5s", min: "1s", runtime: true }),
    maxBackfills: integer({ about: "a", default: 1, runtime: true }),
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
const listed = async (): Promise<string[]> => {
  const entries = await fixture.until(listCentralConfig(client));
  return entries.map(({ who, name, text }) => `${who} ${name} ${text}`);
};

test("a daemon's levels are global, its type and its name", () => {
  expect(levelsOf(peerName("osd.3"))).toEqual(["global", "osd", "osd.3"]);
});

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
    expect(await listed()).toEqual([]);
    await set("osd grace 7s");
    await set("osd.3 grace 8s");
    await set("osd grace 9s");
    await set("global streams 3");
    expect(await listed()).toEqual(["global streams 3", "osd grace 9s", "osd.3 grace 8s"]);
    expect(fixture.server.nodes.get("/kelp/config/osd.3/grace")?.acl).toEqual(ACL);
    expect(await fixture.until(removeCentral(client, entry("osd grace")))).toBe(true);
    expect(await fixture.until(removeCentral(client, entry("osd grace")))).toBe(false);
    expect(await fixture.until(removeCentral(client, { who: "a/b", name: "c" }))).toBe(false);
    expect(await listed()).toEqual(["global streams 3", "osd.3 grace 8s"]);
  });

  test.each(["losesRequest", "losesReply"] as const)(
    "is set despite the fault %s",
    async (loses) => {
      const left = new Map([
        ["create2", 2],
        ["setData", 1],
      ]);
      fixture.server[loses] = ({ op }) => {
        const count = left.get(op) ?? 0;
        left.set(op, count - 1);
        return count > 0;
      };
      await set("osd grace 7s");
      await set("osd grace 8s");
      expect(await listed()).toEqual(["osd grace 8s"]);
    },
  );
});
