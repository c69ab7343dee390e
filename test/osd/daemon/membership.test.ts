import { beforeEach, describe, expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { type Epoch, epoch, osdId, peerName } from "../../../cluster/base/ids.ts";
import type { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { epochRecord } from "../../../cluster/map/epoch-record.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import {
  addressOf,
  ControllerFixture,
  type RunningController,
  type RunningOsd,
} from "../../controller/daemon/controller-fixture.ts";
import { uuidOf } from "../../harness/uuid-of.ts";

let fixture: ControllerFixture;
let leader: RunningController;
let operator: ControllerClient;
beforeEach(async () => {
  fixture = await ControllerFixture.open();
  leader = await fixture.leader();
  operator = fixture.createClient();
  await fixture.createOsds(operator, 0, 1, 2);
});

function infoOf(id: number): OsdInfo | undefined {
  return leader.controller.state.leader?.pipeline.published.osds.get(osdId(id));
}

async function up(
  id: number,
  options: Parameters<ControllerFixture["osd"]>[1] = {},
): Promise<RunningOsd> {
  const running = await fixture.osd(id, options);
  await fixture.untilTrue(() => running.member.isUp && infoOf(id)?.up === true);
  return running;
}

/** Equivalent to kill -9. */
function kill({ messenger, client }: RunningOsd): Promise<void> {
  fixture.networkOf(client).close();
  fixture.server.expire(client.sessionId);
  return fixture.until(messenger.close(0));
}

describe("a booting OSD", () => {
  test("is up once the map shows it up with its own nonce", async () => {
    const maps: OsdMap[] = [];
    const running = await fixture.osd(0, { onMap: (map) => maps.push(map) });
    expect(running.member.isUp).toBe(false);
    await fixture.untilTrue(() => running.member.isUp);
    expect(infoOf(0)).toMatchObject({ up: true, nonce: 100, host: "host0", uuid: uuidOf(0) });
    expect(running.member.map).toBe(maps.at(-1));
    expect(fixture.server.nodes.has("/kelp/osd/0")).toBe(true);
  });

  test("selects its PG peers after processing the newest map", async () => {
    const events: string[] = [];
    const running = await fixture.osd(0, {
      onMap: ({ epoch: newest }) => events.push(`map ${newest}`),
      pgPeers: () => {
        events.push("peers selected");
        return new Set();
      },
    });
    await fixture.untilTrue(() => running.member.isUp);
    const { epoch: newest } = assertDefined(running.member.map, "a map");
    expect(events.slice(-2)).toEqual([`map ${newest}`, "peers selected"]);
  });

  test("is marked up only after its previous incarnation is marked down", async () => {
    const first = await up(0);
    const { upFrom = 0 } = infoOf(0) ?? {};
    await kill(first);
    const second = await fixture.osd(0, { nonce: 777 });
    const nonces: (number | undefined)[] = [];
    await fixture.untilTrue(() => {
      const info = second.member.map?.osds.get(osdId(0));
      if (info?.up && info.nonce === 100) expect(second.member.isUp).toBe(false);
      nonces.push(info?.nonce);
      return second.member.isUp;
    });
    expect(infoOf(0)).toMatchObject({ nonce: 777, upFrom: upFrom + 2, downAt: upFrom + 1 });
  });

  test("boots when its stored map is already the newest", async () => {
    const known = leader.controller.state.leader?.pipeline.published;
    expect((await up(0, { storedMap: known })).member.isUp).toBe(true);
  });

  test("keeps retrying until a controller is available", async () => {
    await fixture.until(leader.controller.close());
    const running = await fixture.osd(0);
    await fixture.advanceClock(45_000);
    expect([running.member.isUp, running.failures]).toEqual([false, []]);
    leader = await fixture.run(peerName("mon.2"));
    await fixture.untilTrue(() => running.member.isUp);
  });

  test("waits while noup is set", async () => {
    await fixture.sendCommand(operator, { type: "flagSet", flags: ["noup"] });
    const running = await fixture.osd(0);
    await fixture.advanceClock(45_000);
    expect([running.member.isUp, running.failures]).toEqual([false, []]);
    await fixture.sendCommand(operator, { type: "flagUnset", flags: ["noup"] });
    await fixture.untilTrue(() => running.member.isUp, 5_000);
  });

  test.each([
    ["a store UUID that differs from the map's", 0, { uuid: uuidOf(9) }, /osd\.0 belongs to store/],
    ["an unknown ID", 7, {}, /osd\.7 does not exist/],
  ])("with %s fails with an explanation", async (_, id, options, why) => {
    const running = await fixture.osd(id, options);
    await fixture.untilTrue(() => running.failures.length > 0);
    expect(running.failures).toMatchObject([
      { code: "CONFIG_INVALID", message: expect.stringMatching(why) },
    ]);
    expect(running.member.isUp).toBe(false);
  });
});

describe("an OSD that is up", () => {
  test("boots again with the same nonce after being wrongly marked down", async () => {
    const running = await up(0);
    await fixture.sendCommand(operator, { type: "osdDown", osds: [osdId(0)] });
    await fixture.untilTrue(() => !running.member.isUp);
    await fixture.untilTrue(() => running.member.isUp && infoOf(0)?.up === true);
    expect(infoOf(0)?.nonce).toBe(100);
    expect(running.failures).toEqual([]);
  });

  test("keeps one boot request in flight, however many epochs pass", async () => {
    const running = await up(0);
    await fixture.sendCommand(operator, { type: "flagSet", flags: ["noup"] });
    await fixture.sendCommand(operator, { type: "osdDown", osds: [osdId(0)] });
    for (let index = 0; index < 20; index++) {
      await fixture.sendCommand(operator, { type: "flagSet", flags: ["noout"] });
      await fixture.sendCommand(operator, { type: "flagUnset", flags: ["noout"] });
    }
    const boots = () => leader.controller.state.leader?.boots.size;
    await fixture.advanceClock(10_000);
    expect(boots()).toBe(1);
    await fixture.sendCommand(operator, { type: "flagUnset", flags: ["noup"] });
    await fixture.untilTrue(() => running.member.isUp);
    await fixture.advanceClock(2_000);
    expect(boots()).toBe(0);
  });

  test("responds to probes with its nonce and newer maps, and rejects other requests", async () => {
    const running = await up(0);
    const prober = fixture.messenger(peerName("osd.9"));
    const name = peerName("osd.0");
    prober.route(name, addressOf(name));
    const probe = async (at: Epoch): Promise<ControllerMessage> => {
      const request = { message: { type: "probe", epoch: at } } as const;
      return (await fixture.until(prober.request(name, request))).message;
    };
    const newest = assertDefined(running.member.map, "a map").epoch;
    expect(await probe(newest)).toEqual({
      type: "probed",
      nonce: 100,
      wallMs: expect.any(Number),
      records: [],
    });
    const behind = await probe(epoch(newest - 1));
    const [bytes] = behind.type === "probed" ? behind.records : [];
    expect(decode(epochRecord, assertDefined(bytes, "a record")).epoch).toBe(newest);
    const unexpected = prober.request(name, { message: { type: "queryStatus" } });
    await expect(fixture.until(unexpected)).rejects.toMatchObject({ code: "REMOTE_FAILED" });
  });

  test("stays up when its session expires", async () => {
    const running = await up(0);
    const { upFrom } = infoOf(0) ?? {};
    fixture.server.expire(running.client.sessionId);
    await fixture.advanceClock(10_000);
    expect(infoOf(0)).toMatchObject({ up: true, upFrom });
    expect(fixture.server.nodes.has("/kelp/osd/0")).toBe(true);
  });

  test("is marked down immediately on a clean shutdown", async () => {
    const running = await up(0);
    const fromMs = fixture.clock.nowMs();
    await fixture.until(running.member.close());
    expect(infoOf(0)?.up).toBe(false);
    expect(fixture.clock.nowMs() - fromMs).toBeLessThan(1_000);
    await fixture.advanceClock(10_000);
    expect([infoOf(0)?.up, running.failures]).toEqual([false, []]);
    await fixture.until(running.member.close());
  });

  test("does not boot again if the new map arrives before the response to its shutdown", async () => {
    const { member } = await up(0);
    await fixture.advanceClock(1_000);
    const request = member.controller.request.bind(member.controller);
    vi.spyOn(member.controller, "request").mockImplementationOnce((...args) =>
      request(...args).finally(() => sleep(fixture.clock, 1_000)),
    );
    await fixture.until(member.close());
    expect(infoOf(0)?.up).toBe(false);
  });

  test("can be closed while there is no controller", async () => {
    const running = await up(0);
    await fixture.until(leader.controller.close());
    await fixture.until(running.member.close());
    expect(running.failures).toEqual([]);
  });
});

describe("peers", () => {
  test("report a dead OSD, which is marked down before its session expires", async () => {
    const [dead] = [await up(0), await up(1), await up(2)];
    await fixture.until(dead.messenger.close(0));
    const fromMs = fixture.clock.nowMs();
    await fixture.untilTrue(() => infoOf(0)?.up === false);
    expect(fixture.clock.nowMs() - fromMs).toBeLessThan(6_000);
    expect([infoOf(1)?.up, infoOf(2)?.up]).toEqual([true, true]);
  });

  test("do not report a new incarnation for the failure of the old one", async () => {
    const first = await up(0);
    const peer = await up(1);
    await kill(first);
    // The peer learns of the restart only from the new incarnation's ping response.
    fixture.networkOf(peer.client).close();
    const second = await fixture.osd(0, { nonce: 777 });
    await fixture.untilTrue(() => second.member.isUp);
    const reported = () => leader.controller.state.leader?.membership.reports.has(osdId(0));
    const upFrom = infoOf(0)?.upFrom;
    const wasReported: (boolean | undefined)[] = [];
    await fixture.untilTrue(() => {
      wasReported.push(reported());
      return peer.member.map?.osds.get(osdId(0))?.upFrom === upFrom;
    });
    for (let index = 0; index < 20; index++) {
      await fixture.advanceClock(50);
      wasReported.push(reported());
    }
    expect(wasReported).not.toContain(true);
  });

  test("report a silent OSD after the grace period and withdraw the report when it responds", async () => {
    const silent = await up(0);
    await up(1, { graceMs: 3_000 });
    const { upFrom } = infoOf(0) ?? {};
    const reports = () =>
      leader.controller.state.leader?.membership.reports.get(osdId(0))?.size ?? 0;
    fixture.network.partition([[peerName("osd.0")], [peerName("osd.1")]], "symmetric");
    await fixture.advanceClock(2_500);
    expect(reports()).toBe(0);
    await fixture.untilTrue(() => reports() === 1, 5_000);
    fixture.network.heal();
    await fixture.untilTrue(() => reports() === 0, 10_000);
    expect(infoOf(0)).toMatchObject({ up: true, upFrom });
    expect(silent.failures).toEqual([]);
  });
});
