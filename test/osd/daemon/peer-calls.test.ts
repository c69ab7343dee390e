import { describe, expect, test } from "vitest";
import { type Epoch, epoch, type OsdId, osdId, peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { EMPTY_MAP } from "../../../cluster/map/osd-map-delta.ts";
import { Maps, PeerCalls } from "../../../osd/daemon/peer-calls.ts";
import { Interval, IntervalOver } from "../../../osd/pg/backend/interval.ts";
import { MAP } from "../../cluster/client/object-maps.ts";
import { restarted } from "../../cluster/client/toy-osds.ts";
import { Scheduler } from "../../sim/scheduler.ts";
import { virtualClock } from "../../support/virtual-clock.ts";
import { PgWorld } from "../pg/pg-world.ts";

const NOWHERE = { osds: [], primary: undefined };
const SITUATION = { up: NOWHERE, acting: NOWHERE, size: 3, minSize: 2, pgNum: 1, upFrom: [] };

test("an OSD listens only to the process that the map shows up (C5, O5)", async () => {
  const world = await PgWorld.start({ osds: 3 });
  const [self, peer] = [...world.osds.keys()] as [OsdId, OsdId];
  const peers = world.osds.get(self)?.peers;
  const before = world.osds.get(peer)?.peers.sender;
  const knows = (sender = before, name = `osd.${peer}`): OsdId | undefined =>
    sender && peers?.recognize(peerName(name), sender);
  expect(knows()).toBe(peer);
  expect(knows(before, `osd.${self}`)).toBeUndefined();
  expect(knows(before, "client.a")).toBeUndefined();
  expect(knows(before, "osd.77")).toBeUndefined();
  world.stop(peer);
  await world.pass(10);
  expect(knows()).toBeUndefined();
  await world.restart(peer);
  await world.pass(10);
  expect(knows()).toBeUndefined();
  expect(knows(world.osds.get(peer)?.peers.sender)).toBe(peer);
});

test("an OSD that is down is dialled no more", () => {
  const routes: string[] = [];
  const transport = {
    self: peerName("osd.0"),
    route: (peer: string, address?: string) => void routes.push(`${peer} ${address ?? "-"}`),
    send: () => true,
    request: () => Promise.reject(new Error("nobody asks")),
    close: async () => {},
  };
  const maps = new Maps(MAP, virtualClock(new Scheduler()));
  const place = { self: osdId(0), nonce: 1, clock: virtualClock(new Scheduler()), log: SILENT_LOG };
  const peers = new PeerCalls({ ...place, transport, maps });
  peers.send(osdId(1), { type: "done" });
  peers.follow(restarted(MAP, 1, false));
  expect(routes.filter((route) => route.startsWith("osd.1"))).toEqual([
    "osd.1 127.0.0.1:6802",
    "osd.1 -",
  ]);
});

describe("a question is asked until", () => {
  async function asking(lost: boolean) {
    const world = await PgWorld.start({ osds: 3 });
    const [self, peer] = [...world.osds.keys()] as [OsdId, OsdId];
    const peers = world.osds.get(self)?.peers;
    const since = world.osds.get(self)?.pgs.get(world.pg)?.copy.since as Epoch;
    const interval = new Interval(since, SITUATION, world.clock);
    world.loses = ({ type }) => lost && type === "info";
    const question = {
      type: "askInfo",
      sender: { nonce: 0, epoch: epoch(0) },
      pg: world.pg,
      since,
    } as const;
    const answer =
      peers?.ask(interval, peer, question, "info") ?? Promise.reject(new Error("it does not run"));
    return { world, peer, interval, answer };
  }

  test("there is an answer", async () => {
    const { world, answer } = await asking(false);
    expect((await world.result(answer))?.message.type).toBe("info");
  });

  test("the map says that the peer is gone", async () => {
    const { world, peer, answer } = await asking(true);
    await world.pass(100);
    world.stop(peer);
    expect(await world.result(answer)).toBeUndefined();
  });

  test("the interval is over", async () => {
    const { world, interval, answer } = await asking(true);
    await world.pass(100);
    interval.end();
    await expect(world.result(answer)).rejects.toBeInstanceOf(IntervalOver);
  });
});

test("who waits for a map hears of it after those that follow it, or after a while of nothing", async () => {
  const scheduler = new Scheduler();
  const maps = new Maps(EMPTY_MAP, virtualClock(scheduler));
  const events: string[] = [];
  const note = (what: string) => () => void events.push(what);
  expect(maps.until(epoch(0))).toBeUndefined();
  void maps.until(epoch(2))?.then(note("epoch 2"));
  void maps.nextWithin(1_000).then(note("soon"));
  await scheduler.run(() => false, 1_000);
  void maps.nextWithin(1_000).then(note("next"));
  for (const number of [1, 2]) {
    maps.advance({ ...EMPTY_MAP, epoch: epoch(number) }, note(`followed ${number}`));
    await scheduler.run(() => false, 1_000 + number);
  }
  expect(events).toEqual(["soon", "followed 1", "next", "followed 2", "epoch 2"]);
});
