import { describe, expect, test } from "vitest";
import { epoch, type OsdId, osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import {
  createHeartbeats,
  type HeartbeatEffect,
  type HeartbeatEvent,
  heartbeatPeers,
  idleUntilMs,
  MAX_PG_PEERS,
  PING_MS,
  PINGING_HOSTS,
  REPORT_REPEAT_MS,
  SAME_HOST_PEERS,
  stepHeartbeats,
  unreachableDurationMs,
} from "../../../osd/heartbeat/heartbeats.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";

const GRACE_MS = 5_000;
const TICK_MS = 50;
const MAP = buildOsdMap({ racks: 1, hosts: 3, osds: 1 });
/** The boot epoch of every OSD in MAP. */
const UP_FROM = epoch(1);

type PongOverrides = Partial<Omit<Extract<HeartbeatEvent, { type: "pong" }>, "type">>;

class Fixture {
  readonly state = createHeartbeats(osdId(0), GRACE_MS);
  nowMs = 0;

  constructor() {
    this.setMap(MAP);
  }

  step(event: HeartbeatEvent) {
    return stepHeartbeats(this.state, event, this.nowMs);
  }

  /** Delivers a peer's response to the ping that was sent at `sentAtMs`. */
  pong(peer: number, sentAtMs: number, overrides: PongOverrides = {}) {
    const defaults = { peer: osdId(peer), upFrom: UP_FROM, sentAtMs, lastDataReceivedAtMs: 0 };
    return this.step({ type: "pong", ...defaults, ...overrides });
  }

  setMap(map: OsdMap): void {
    this.step({ type: "mapChanged", map, pgPeers: new Set() });
  }

  /**
   * Advances time, with immediate responses from the `responding` peers. Returns all effects but
   * pings.
   */
  run(
    durationMs: number,
    responding: readonly number[],
    pong: PongOverrides = {},
  ): HeartbeatEffect[] {
    const others: HeartbeatEffect[] = [];
    for (const endMs = this.nowMs + durationMs; this.nowMs < endMs; this.nowMs += TICK_MS) {
      for (const effect of this.step({ type: "tick", lateMs: 0 })) {
        if (effect.type !== "ping") others.push(effect);
        else if (responding.includes(effect.peer)) {
          const overrides = { lastDataReceivedAtMs: this.nowMs, ...pong };
          others.push(...this.pong(effect.peer, effect.sentAtMs, overrides));
        }
      }
    }
    return others;
  }
}

const silent = (osd: number) => ({ type: "reportFailure", osd, upFrom: 1, kind: "silent" });

describe("idle periods", () => {
  test("last until the next ping while all peers respond", () => {
    const fixture = new Fixture();
    fixture.run(3 * PING_MS + TICK_MS, [1, 2]);
    expect(idleUntilMs(fixture.state)).toBe(4 * PING_MS);
  });

  test("end when a peer has been silent for half of the grace period", () => {
    const fixture = new Fixture();
    fixture.run(GRACE_MS / 2, [1]);
    expect(idleUntilMs(fixture.state)).toBe(GRACE_MS / 2);
  });

  test.each<[string, number[], PongOverrides]>([
    ["a silent peer", [1], {}],
    ["a silent data port", [1, 2], { lastDataReceivedAtMs: 0 }],
    ["a peer that cannot reach this OSD", [1, 2], { unreachableMs: GRACE_MS }],
  ])("delay no report of %s", (_, responding, pong) => {
    const fixture = new Fixture();
    let reportCount = 0;
    // A grace period that ends between two pings.
    fixture.step({ type: "graceChanged", graceMs: GRACE_MS + PING_MS / 2 });
    while (fixture.nowMs < 2 * GRACE_MS) {
      const isIdle = fixture.nowMs < idleUntilMs(fixture.state);
      const effects = fixture.run(TICK_MS, responding, pong);
      if (isIdle) expect(effects).toEqual([]);
      reportCount += effects.length;
    }
    expect(reportCount).toBeGreaterThan(0);
  });
});

describe("heartbeats", () => {
  test("are sent to every peer once a second", () => {
    const fixture = new Fixture();
    expect(fixture.step({ type: "tick", lateMs: 0 })).toEqual([
      { type: "ping", peer: 1, sentAtMs: 0 },
      { type: "ping", peer: 2, sentAtMs: 0 },
    ]);
    fixture.nowMs = PING_MS - 1;
    expect(fixture.step({ type: "tick", lateMs: 0 })).toEqual([]);
    fixture.nowMs = PING_MS;
    expect(fixture.step({ type: "tick", lateMs: 0 })).toHaveLength(2);
  });

  test("return to the beat after a late tick", () => {
    const fixture = new Fixture();
    fixture.nowMs = PING_MS + 300;
    fixture.step({ type: "tick", lateMs: 0 });
    fixture.nowMs = 2 * PING_MS;
    expect(fixture.step({ type: "tick", lateMs: 0 })).toHaveLength(2);
  });

  test("cause no report while peers respond", () => {
    expect(new Fixture().run(60_000, [1, 2])).toEqual([]);
  });

  test("report a peer that is silent for the grace period, and repeat the report", () => {
    const fixture = new Fixture();
    expect(fixture.run(GRACE_MS, [1])).toEqual([]);
    expect(fixture.run(TICK_MS, [1])).toMatchObject([{ ...silent(2), silentMs: GRACE_MS }]);
    const again = fixture.run(2 * REPORT_REPEAT_MS, [1]);
    expect(again).toMatchObject([silent(2), silent(2)]);
  });

  test("withdraw the report once when the peer responds again", () => {
    const fixture = new Fixture();
    fixture.run(GRACE_MS + PING_MS, [1]);
    expect(fixture.run(3 * PING_MS, [1, 2])).toEqual([{ type: "reportAlive", osd: 2, upFrom: 1 }]);
  });

  test("do not treat a late response to an old ping as recent liveness", () => {
    const fixture = new Fixture();
    fixture.run(GRACE_MS, [1]);
    fixture.pong(2, 0);
    expect(fixture.run(TICK_MS, [1])).toMatchObject([silent(2)]);
  });
});

describe("a refused connection", () => {
  test("is reported immediately, then at the normal report period", () => {
    const fixture = new Fixture();
    const report = { type: "reportFailure", osd: 1, kind: "refused", silentMs: 0 };
    expect(fixture.step({ type: "refused", peer: osdId(1), upFrom: UP_FROM })).toMatchObject([
      report,
    ]);
    expect(fixture.step({ type: "refused", peer: osdId(1), upFrom: UP_FROM })).toEqual([]);
    expect(fixture.run(REPORT_REPEAT_MS, [2])).toEqual([]);
    expect(fixture.run(TICK_MS, [2])).toMatchObject([{ type: "reportFailure", kind: "refused" }]);
  });

  test("is ignored if it comes from an earlier incarnation, as is a ping response", () => {
    const fixture = new Fixture();
    const upFrom = epoch(UP_FROM - 1);
    expect(fixture.step({ type: "refused", peer: osdId(1), upFrom })).toEqual([]);
    fixture.run(GRACE_MS, [1]);
    fixture.pong(2, fixture.nowMs, { upFrom });
    expect(fixture.run(TICK_MS, [1])).toMatchObject([silent(2)]);
  });

  test("is ignored if the OSD is not a peer, as is a ping response", () => {
    expect(new Fixture().step({ type: "refused", peer: osdId(7), upFrom: UP_FROM })).toEqual([]);
    expect(new Fixture().pong(7, 0)).toEqual([]);
  });
});

describe("the grace period", () => {
  test("restarts for a new incarnation of the peer", () => {
    const fixture = new Fixture();
    fixture.run(GRACE_MS - TICK_MS, [1]);
    const info = { ...MAP.osds.get(osdId(2)), upFrom: epoch(9) };
    fixture.setMap({ ...MAP, osds: new Map(MAP.osds).set(osdId(2), info as never) });
    expect(fixture.run(GRACE_MS, [1])).toEqual([]);
    expect(fixture.run(TICK_MS, [1])).toMatchObject([{ ...silent(2), upFrom: 9 }]);
  });

  test("excludes time for which this OSD was stalled", () => {
    const fixture = new Fixture();
    fixture.run(PING_MS, [1, 2]);
    fixture.nowMs += 60_000;
    const effects = fixture.step({ type: "tick", lateMs: 60_000 });
    expect(effects.filter(({ type }) => type === "reportFailure")).toEqual([]);
  });

  test("can be shortened at runtime", () => {
    const fixture = new Fixture();
    fixture.run(2_000, [1, 2]);
    fixture.run(2_000, [1]);
    fixture.step({ type: "graceChanged", graceMs: 2_000 });
    expect(fixture.run(TICK_MS, [1])).toMatchObject([silent(2)]);
  });
});

test("an OSD that is down in the map is no longer pinged", () => {
  const fixture = new Fixture();
  const info = { ...MAP.osds.get(osdId(2)), up: false };
  fixture.setMap({ ...MAP, osds: new Map(MAP.osds).set(osdId(2), info as never) });
  expect(fixture.step({ type: "tick", lateMs: 0 })).toEqual([
    { type: "ping", peer: 1, sentAtMs: 0 },
  ]);
});

describe("the data port", () => {
  const disconnected = { lastDataReceivedAtMs: undefined };

  test("is reported while it is silent although heartbeats are answered", () => {
    const fixture = new Fixture();
    expect(fixture.run(GRACE_MS, [1, 2], disconnected)).toEqual([]);
    const reports = fixture.run(3 * REPORT_REPEAT_MS, [1, 2], disconnected);
    expect(reports).toMatchObject([1, 2, 1, 2, 1, 2].map((osd) => ({ osd, kind: "data" })));
    expect(unreachableDurationMs(fixture.state, osdId(1), fixture.nowMs)).toBe(7_200);
    // The reports are repeated in the tick that sends the next ping.
    expect(fixture.run(PING_MS, [1, 2]).map(({ type }) => type)).toEqual([
      "reportFailure",
      "reportFailure",
      "reportAlive",
      "reportAlive",
    ]);
  });

  test("is not reported while it reconnects after the peer was stalled", () => {
    const fixture = new Fixture();
    fixture.run(20_000, []);
    const effects = fixture.run(2 * PING_MS, [1, 2], disconnected);
    expect(effects).not.toContainEqual(expect.objectContaining({ kind: "data" }));
  });
});

test("forwards a peer's report that it cannot reach this OSD to the controller, but not back to the peer", () => {
  const fixture = new Fixture();
  const effects = fixture.run(PING_MS, [1], { unreachableMs: 6_000 });
  expect(effects).toMatchObject([{ osd: 1, kind: "reverse", silentMs: 6_000 }]);
  expect(unreachableDurationMs(fixture.state, osdId(1), fixture.nowMs)).toBeUndefined();
});

const NO_PG_PEERS: ReadonlySet<OsdId> = new Set();
const pgPeers = (...ids: number[]): ReadonlySet<OsdId> => new Set(ids.map(osdId));

/** For each OSD, the hosts that ping it. */
function pingingHosts(map: OsdMap): Map<OsdId, string[]> {
  const hosts = new Map<OsdId, string[]>([...map.osds.keys()].map((id) => [id, []]));
  for (const [self, { host }] of map.osds) {
    for (const peer of heartbeatPeers(map, self, NO_PG_PEERS)) hosts.get(peer)?.push(host);
  }
  return hosts;
}

describe("an OSD pings", () => {
  test("all other OSDs that are up in a small cluster", () => {
    const map = buildOsdMap(
      { racks: 1, hosts: 4, osds: 1 },
      { osd: (id) => (id === 3 ? { up: false } : {}) },
    );
    expect(heartbeatPeers(map, osdId(1), NO_PG_PEERS)).toEqual([0, 2]);
  });

  test("its PG peers that are up", () => {
    const map = buildOsdMap(
      { racks: 1, hosts: 10, osds: 10 },
      { osd: (id) => (id === 99 ? { up: false } : {}) },
    );
    const peers = heartbeatPeers(map, osdId(50), pgPeers(7, 50, 98, 99));
    expect(peers).toEqual(expect.arrayContaining([7, 98]));
    expect(peers).not.toEqual(expect.arrayContaining([50]));
    expect(peers).not.toEqual(expect.arrayContaining([99]));
  });

  test("a bounded number of peers in a large cluster", () => {
    const map = buildOsdMap({ racks: 1, hosts: 100, osds: 10 });
    const all = new Set(map.osds.keys());
    const most = MAX_PG_PEERS + PINGING_HOSTS + SAME_HOST_PEERS;
    expect(heartbeatPeers(map, osdId(3), all).length).toBeLessThanOrEqual(most);
  });
});

describe("every OSD is pinged", () => {
  test.each([
    ["one OSD per host", { racks: 1, hosts: 12, osds: 1 }],
    ["many OSDs per host", { racks: 1, hosts: 20, osds: 5 }],
  ])("from several other hosts: %s", (_, tree) => {
    const map = buildOsdMap(tree);
    for (const [id, hosts] of pingingHosts(map)) {
      const own = map.osds.get(id)?.host;
      const others = new Set(hosts.filter((host) => host !== own));
      expect(others.size).toBe(PINGING_HOSTS);
    }
  });

  test("from several hosts when host sizes differ widely", () => {
    const map = buildOsdMap(
      { racks: 1, hosts: 1, osds: 40 },
      { osd: (id) => ({ host: id < 30 ? "large" : `small${id % 5}` }) },
    );
    for (const [id, hosts] of pingingHosts(map)) {
      const own = map.osds.get(id)?.host;
      expect(new Set(hosts.filter((host) => host !== own)).size).toBeGreaterThan(1);
    }
  });

  test("by its neighbours in a single-host cluster", () => {
    const map = buildOsdMap({ racks: 1, hosts: 1, osds: 8 });
    for (const hosts of pingingHosts(map).values()) expect(hosts).toHaveLength(SAME_HOST_PEERS);
  });

  test("in a cluster of two OSDs", () => {
    const map = buildOsdMap({ racks: 1, hosts: 2, osds: 1 });
    expect([...pingingHosts(map).values()]).toEqual([["host1"], ["host0"]]);
  });
});
