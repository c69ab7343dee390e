import { setImmediate as flushMicrotasks } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import {
  type Epoch,
  epoch,
  type OsdId,
  osdId,
  peerName,
  poolId,
} from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import type { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { MAX_CHECKED_PEERS, MAX_PGS_PER_REPORT } from "../../../cluster/message/osd-report.ts";
import { ControllerRequests } from "../../../osd/daemon/controller-requests.ts";
import { checkPeers, peersToCheck } from "../../../osd/daemon/membership.ts";
import { MapTracker, PeerClient } from "../../../osd/daemon/peer-client.ts";
import { Interval, IntervalEnded } from "../../../osd/pg/backend/interval.ts";
import { MAP, withOsdUp } from "../../client/fake-osds.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { osdIds } from "../../cluster/map/placement-fixture.ts";
import { ControllerFixture } from "../../controller/daemon/controller-fixture.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";
import { MAPPING } from "../pg/entries.ts";
import { PgCluster, type TwoOsds } from "../pg/pg-cluster.ts";

test("accepts messages only from the incarnation that the map shows up (C5, O5)", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [self, peer] = [...cluster.osds.keys()] as TwoOsds;
  const peers = cluster.osds.get(self)?.peers;
  const before = cluster.osds.get(peer)?.peers.sender;
  const identify = (sender = before, name = `osd.${peer}`): OsdId | undefined =>
    sender && peers?.identify(peerName(name), sender);
  expect(identify()).toBe(peer);
  expect(identify(before, `osd.${self}`)).toBeUndefined();
  expect(identify(before, "client.a")).toBeUndefined();
  expect(identify(before, "osd.77")).toBeUndefined();
  cluster.stop(peer);
  await cluster.advance(10);
  expect(identify()).toBeUndefined();
  await cluster.restart(peer);
  await cluster.advance(10);
  expect(identify()).toBeUndefined();
  expect(identify(cluster.osds.get(peer)?.peers.sender)).toBe(peer);
});

test("removes the route to an OSD that is down", () => {
  const routes: string[] = [];
  const transport = {
    self: peerName("osd.0"),
    route: (peer: string, address?: string) => void routes.push(`${peer} ${address ?? "-"}`),
    send: () => true,
    request: () => Promise.reject(new Error("unexpected request")),
    close: async () => {},
  };
  const clock = virtualClock(new Scheduler());
  const maps = new MapTracker(MAP, clock);
  const peers = new PeerClient({
    self: osdId(0),
    nonce: 1,
    clock,
    log: SILENT_LOG,
    transport,
    maps,
  });
  peers.send(osdId(1), { type: "done" });
  peers.updateRoutes(withOsdUp(MAP, 1, false));
  expect(routes.filter((route) => route.startsWith("osd.1"))).toEqual([
    "osd.1 127.0.0.1:6802",
    "osd.1 -",
  ]);
});

describe("a call is retried until", () => {
  async function startCall(dropsResponse: boolean) {
    const cluster = await PgCluster.start({ osds: 3 });
    const [self, peer] = [...cluster.osds.keys()] as TwoOsds;
    const { peers } = cluster.osd(self);
    const since = cluster.pgOn(self)?.local.sameIntervalSince as Epoch;
    const interval = new Interval(since, MAPPING, cluster.clock);
    cluster.shouldDrop = ({ type }) => dropsResponse && type === "info";
    // Each attempt must replace this outdated sender with the current one.
    const sender = { nonce: 0, epoch: epoch(0) };
    const request = { type: "queryInfo", sender, pg: cluster.pg, since } as const;
    const response = peers.call(interval, peer, request, "info");
    return { cluster, peer, interval, response };
  }

  test("a response arrives", async () => {
    const { cluster, response } = await startCall(false);
    expect((await cluster.waitFor(response))?.message.type).toBe("info");
  });

  test("the map shows the peer down", async () => {
    const { cluster, peer, response } = await startCall(true);
    await cluster.advance(100);
    cluster.stop(peer);
    expect(await cluster.waitFor(response)).toBeUndefined();
  });

  test("the interval ends", async () => {
    const { cluster, interval, response } = await startCall(true);
    await cluster.advance(100);
    interval.end();
    await expect(cluster.waitFor(response)).rejects.toBeInstanceOf(IntervalEnded);
  });
});

test("MapTracker wakes waiters after a map is applied, or on their timeout", async () => {
  const scheduler = new Scheduler();
  const maps = new MapTracker(EMPTY_MAP, virtualClock(scheduler));
  const events: string[] = [];
  const note = (what: string) => () => void events.push(what);
  expect(maps.waitForEpoch(epoch(0))).toBeUndefined();
  void maps.waitForEpoch(epoch(2))?.then(note("epoch 2"));
  void maps.waitForNextMap(1_000).then(note("soon"));
  await scheduler.run(() => false, 1_000);
  void maps.waitForNextMap(1_000).then(note("next"));
  for (const number of [1, 2]) {
    maps.advance({ ...EMPTY_MAP, epoch: epoch(number) }, note(`applied ${number}`));
    await scheduler.run(() => false, 1_000 + number);
  }
  expect(events).toEqual(["soon", "applied 1", "next", "applied 2", "epoch 2"]);
});

describe("ControllerRequests", () => {
  const pg = (seed: number) => ({ pool: poolId(1), seed });

  /** A fake controller that responds only when the test calls `respond`. */
  function createFixture() {
    const sent: ControllerMessage[] = [];
    const pending: ((error?: Error) => void)[] = [];
    const failures: unknown[] = [];
    const request = (message: ControllerMessage): Promise<void> => {
      sent.push(message);
      return new Promise((resolve, reject) =>
        pending.push((error) => (error ? reject(error) : resolve())),
      );
    };
    const controller: object = { request };
    const requests = new ControllerRequests({
      osd: osdId(3),
      nonce: 7,
      controller: controller as ControllerClient,
      fail: (error) => failures.push(error),
    });
    const respond = async (error?: Error): Promise<void> => {
      pending.shift()?.(error);
      await flushMicrotasks();
    };
    return { requests, sent, respond, failures };
  }

  test("batches concurrent requests and keeps the newest value of each", async () => {
    const { requests, sent, respond } = createFixture();
    requests.requestUpThru(epoch(5));
    requests.requestUpThru(epoch(9));
    requests.requestUpThru(epoch(7));
    requests.requestPgTemp(pg(1), osdIds([1, 2]));
    requests.requestPgTemp(pg(1), osdIds([2, 3]));
    requests.requestPgTemp(pg(2), []);
    await flushMicrotasks();
    expect(sent).toEqual([{ type: "upThru", osd: 3, nonce: 7, epoch: 9 }]);
    await respond();
    expect(sent[1]).toMatchObject({
      type: "pgTemp",
      entries: [
        { pg: pg(1), osds: [2, 3] },
        { pg: pg(2), osds: [] },
      ],
    });
    await respond();
    expect(sent).toHaveLength(2);
  });

  test("splits a batch that exceeds the request limit", async () => {
    const { requests, sent, respond } = createFixture();
    for (let seed = 0; seed <= MAX_PGS_PER_REPORT; seed++) requests.reportCreated(pg(seed));
    await flushMicrotasks();
    await respond();
    expect(sent.map((message) => (message.type === "pgsCreated" ? message.pgs.length : 0))).toEqual(
      [MAX_PGS_PER_REPORT, 1],
    );
  });

  test("tolerates a controller timeout but fails on other errors", async () => {
    const { requests, sent, respond, failures } = createFixture();
    requests.requestUpThru(epoch(5));
    await flushMicrotasks();
    await respond(new ClusterError("TIMEOUT", "request timed out"));
    requests.requestUpThru(epoch(5));
    await flushMicrotasks();
    expect([sent.length, failures]).toEqual([2, []]);
    await respond(new Error("a bug"));
    expect(failures).toHaveLength(1);
  });
});

describe("the boot check", () => {
  test.each([
    ["nothing", []],
    ["osd.0:1", [{ peer: 1, direction: "inbound", port: "data" }]],
    ["osd.0:2", [{ peer: 1, direction: "inbound", port: "heartbeat" }]],
    ["osd.1:1", [{ peer: 1, direction: "outbound", port: "data" }]],
    ["osd.1:2", [{ peer: 1, direction: "outbound", port: "heartbeat" }]],
  ])("names the direction and the port when %s is blocked", async (blocked, expected) => {
    const fixture = await ControllerFixture.open();
    const own = fixture.messenger(peerName("osd.0"));
    const { messenger: peer } = await fixture.osd(1);
    const listen = async (messenger: typeof own) => ({
      address: await fixture.until(messenger.listen(`${messenger.self}:1`)),
      heartbeatAddress: await fixture.until(messenger.listen(`${messenger.self}:2`)),
    });
    const options = { transport: own, connectivity: own, ...(await listen(own)) };
    const peers = new Map([[osdId(1), await listen(peer)]]);
    fixture.network.addRule({
      name: blocked,
      action: "drop",
      matches: ({ to, port }) => `${to}:${port}` === blocked,
    });
    expect(await fixture.until(checkPeers(options, peers))).toEqual(expected);
  });

  test("checks a bounded number of peers, the preferred ones first", () => {
    const map = buildOsdMap({ racks: 1, hosts: 10, osds: 10 });
    const peers = [...peersToCheck(map, osdId(0), [osdId(99)]).keys()];
    expect(peers).toHaveLength(MAX_CHECKED_PEERS);
    expect(peers.slice(0, 2)).toEqual([99, 1]);
  });

  test("spreads the checks of many booting OSDs evenly over a large cluster", () => {
    const map = buildOsdMap({ racks: 1, hosts: 65, osds: 10 }, { osd: (id) => ({ up: id >= 10 }) });
    const checked = Array.from({ length: 10 }, (_, id) => [
      ...peersToCheck(map, osdId(id), []).keys(),
    ]);
    expect(new Set(checked.flat()).size).toBe(10 * MAX_CHECKED_PEERS);
  });
});

test("tracks the last epoch that may have removed a blocklist entry (B2)", () => {
  const maps = new MapTracker(EMPTY_MAP, virtualClock(new Scheduler()));
  const advance = (number: number, ...names: string[]): Epoch => {
    const blocklist = new Map(names.map((name) => [name, 1]));
    maps.advance({ ...EMPTY_MAP, epoch: epoch(number), blocklist }, () => {});
    return maps.unblockedEpoch;
  };
  expect([advance(1, "a"), advance(2, "a", "b")]).toEqual([0, 0]);
  expect([advance(3, "b", "c"), advance(4, "b", "c")]).toEqual([3, 3]);
  expect(advance(7, "b", "c")).toBe(7);
});
