import { beforeEach, describe, expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { ControllerHarness, commandDone, OPERATOR } from "./controller-harness.ts";

const QUERY_PGS = {
  type: "queryPgs",
  filter: { pool: undefined, osd: undefined, states: 0, unknown: false, stuck: undefined },
  after: undefined,
  limit: 100,
} as const;

let harness: ControllerHarness;

beforeEach(() => {
  harness = new ControllerHarness();
});

function responseOf(message: ControllerMessage): ControllerMessage | undefined {
  return harness.responseTo(harness.send(OPERATOR, message));
}

describe("a command", () => {
  test("is attributed to its author, or else to the connection's peer", () => {
    harness.sendCommand({ type: "flagSet", flags: ["noout"] });
    const command = { type: "flagSet", flags: ["noscrub"] } as const;
    harness.send("client.7", { type: "command", requestId: "x", author: "", command });
    harness.endBatch();
    const [{ record } = {}] = harness.effectsOf("publish");
    expect(record?.causes.map(({ author }) => author)).toEqual(["ops", "client.7"]);
  });

  test("returns its result as JSON", () => {
    const callId = harness.sendCommand({ type: "osdNew", uuid: "u", osd: undefined });
    harness.publishAll();
    const response = harness.responseTo(callId);
    expect(response).toMatchObject(commandDone(2));
    expect(JSON.parse((response?.type === "commandDone" && response.json) || "")).toEqual({
      osd: 12,
    });
  });

  test("uses the PG reports", () => {
    const command = { type: "osdOkToStop", osds: [osdId(3)] } as const;
    expect(harness.execute(command)).toMatchObject({ type: "rejected", code: "UNSAFE" });
    harness.reportAllStats();
    expect(harness.execute(command)).toMatchObject(commandDone(1));
  });

  test("ignores reports from before the last remapping", () => {
    const command = { type: "osdSafeToDestroy", osds: [osdId(3)] } as const;
    harness.reportAllStats();
    harness.sendCommand({ type: "osdOut", osds: [osdId(3)] });
    harness.publishAll();
    expect(harness.execute(command)).toMatchObject({ type: "rejected", code: "UNSAFE" });
    harness.reportAllStats();
    expect(harness.execute(command)).toMatchObject({ type: "commandDone" });
  });

  test("uses the current settings", () => {
    harness = new ControllerHarness({ settings: { poolDeleteAllowed: false } });
    const command = {
      type: "poolDelete",
      name: "pool1",
      nameAgain: "pool1",
      confirm: true,
    } as const;
    expect(harness.execute(command)).toMatchObject({ type: "rejected", code: "FORBIDDEN" });
    const settings = { ...harness.state.settings, poolDeleteAllowed: true };
    harness.step({ type: "settingsChanged", settings });
    harness.sendCommand(command);
    harness.publishAll();
    expect(harness.map.pools.has(poolId(1))).toBe(false);
  });
});

describe("a query", () => {
  const queries: readonly [ControllerMessage, ControllerMessage["type"]][] = [
    [{ type: "queryStatus" }, "status"],
    [{ type: "queryHealth" }, "health"],
    [QUERY_PGS, "pgs"],
    [{ type: "queryPgMap" }, "pgMap"],
    [{ type: "queryOsdDf" }, "osdDf"],
    [{ type: "queryPoolDf" }, "poolDf"],
    [{ type: "queryEpisode" }, "episode"],
    [{ type: "queryProgress" }, "progress"],
    [{ type: "queryQuorum" }, "quorum"],
  ];

  test.each(queries)(
    "gets an immediate response while an epoch is in flight: %o",
    (query, type) => {
      harness.sendCommand({ type: "flagSet", flags: ["noout"] });
      harness.endBatch();
      expect(responseOf(query)?.type).toBe(type);
    },
  );

  test("for pool usage includes the recommended pg_num", () => {
    const response = responseOf({ type: "queryPoolDf" });
    const [row] = response?.type === "poolDf" ? response.rows : [];
    expect(row?.advice).toEqual({ pgNum: 4, isFarOff: false });
  });

  test("reflects the published map, not the in-flight one", () => {
    harness.sendOsdDown(3);
    harness.endBatch();
    const upOf = () => {
      const response = responseOf({ type: "queryStatus" });
      return response?.type === "status" ? [response.status.epoch, response.status.osds.up] : [];
    };
    expect(upOf()).toEqual([1, 12]);
    harness.commit();
    expect(upOf()).toEqual([2, 11]);
  });

  test("for the quorum returns the last poll of this term", () => {
    const monitors = [{ name: "mon.1" }] as never;
    harness.step({ type: "monitorsPolled", monitors });
    expect(responseOf({ type: "queryQuorum" })).toEqual({ type: "quorum", monitors });
    harness.step({ type: "deposed" });
    harness.elect();
    expect(responseOf({ type: "queryQuorum" })).toEqual({ type: "quorum", monitors: [] });
  });
});

describe("the cluster log", () => {
  test("names the author of a command, without control characters", () => {
    const command = { type: "flagSet", flags: ["noout"] } as const;
    harness.send(OPERATOR, { type: "command", requestId: "x", author: "a\nb", command });
    harness.publishAll();
    expect(harness.events).toContain("set noout, by ab");
  });

  test("keeps the author of a command that is too long for one event", () => {
    const [name, parent] = ["x".repeat(255), "y".repeat(255)];
    harness.sendCommand({ type: "crushAddBucket", name: parent, bucketType: "rack" });
    const command = { type: "crushAddBucket", name, bucketType: "host", parent } as const;
    harness.send(OPERATOR, { type: "command", requestId: "x", author: "eve", command });
    harness.publishAll();
    expect(harness.events).toContainEqual(expect.stringMatching(/^added .{1,400}, by eve$/));
  });

  test("records an audit message with its author", () => {
    const response = responseOf({ type: "audit", author: "eve", text: "added\u001b[2J user\r\n" });
    expect([response?.type, harness.events.at(-1)]).toEqual(["ack", "added[2J user, by eve"]);
  });

  test("keeps the author of an audit message that is too long for one event", () => {
    responseOf({ type: "audit", author: "", text: "x".repeat(10_000) });
    expect(harness.events.at(-1)).toMatch(/^x{1,400}\.{3}, by client\.ops$/);
  });
});

test("health reflects a map change before the next periodic update", () => {
  harness.advance(50);
  harness.sendOsdDown(3);
  harness.publishAll();
  harness.advance(300);
  expect(harness.term.health.checks.map(({ code }) => code)).toContain("OSD_DOWN");
});

describe("a mute", () => {
  const mute = { type: "mute", code: "OSD_DOWN", durationMs: undefined, isSticky: false } as const;

  beforeEach(() => {
    harness.reportAllStats();
    harness.sendCommand({ type: "poolSet", name: "pool1", application: "s3", confirm: true });
    harness.sendOsdDown(3);
    harness.publishAll();
    harness.runFor(2_000);
  });

  test("takes effect immediately and is stored", () => {
    const codes = harness.term.health.checks.map(({ code }) => code);
    expect(codes).toContain("OSD_DOWN");
    for (const code of codes) responseOf({ ...mute, code });
    const response = responseOf(mute);
    expect(response).toMatchObject({ type: "health", health: { status: "HEALTH_OK" } });
    expect(
      response?.type === "health" && response.health.checks.every(({ isMuted }) => isMuted),
    ).toBe(true);
    const stored = harness.effectsOf("storeMutes").at(-1)?.mutes ?? [];
    expect(stored.map(({ code }) => code).sort()).toEqual(codes.sort());
  });

  test("survives a controller change and expires on time", () => {
    responseOf({ ...mute, durationMs: 60_000, isSticky: true });
    const mutes = harness.effectsOf("storeMutes").at(-1)?.mutes ?? [];
    const next = new ControllerHarness({ elected: { map: harness.map, mutes } });
    const isMuted = () =>
      next.term.health.checks.find(({ code }) => code === "OSD_DOWN")?.isMuted ?? false;
    next.runFor(2_000);
    expect(isMuted()).toBe(true);
    next.runFor(70_000);
    expect([isMuted(), next.effectsOf("storeMutes").at(-1)?.mutes]).toEqual([false, []]);
  });

  test("can be removed", () => {
    responseOf(mute);
    const response = responseOf({ type: "unmute", code: "OSD_DOWN" });
    expect(response).toMatchObject({ type: "health", health: { status: "HEALTH_WARN" } });
    expect(harness.effectsOf("storeMutes").at(-1)?.mutes).toEqual([]);
  });

  test.each(["OSD_DOWM", "toString", "", "x".repeat(100_000)])(
    "of an unknown check is rejected",
    (code) => {
      const response = responseOf({ ...mute, code });
      expect(response).toMatchObject({ type: "rejected", code: "NOT_FOUND" });
      expect(response?.type === "rejected" && response.message.length).toBeLessThan(200);
      expect(harness.effectsOf("storeMutes")).toEqual([]);
    },
  );
});
