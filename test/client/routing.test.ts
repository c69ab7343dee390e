import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { type ListCursor, type ListPageOptions, listPage } from "../../client/list-page.ts";
import { PgRequester } from "../../client/pg-requester.ts";
import { findPrimary, locate, OsdRoutes } from "../../client/routing.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { epoch, osdId, type PeerName, peerName, poolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import { pgMappingOf } from "../../cluster/map/pg-interval.ts";
import { pgTable } from "../../cluster/map/pg-table.ts";
import { hashRangeOf, reverseBits } from "../../cluster/map/pool.ts";
import type { ClientMessage } from "../../cluster/message/osd-op.ts";
import { published } from "../cluster/map/osd-map-fixture.ts";
import { virtualClock } from "../harness/virtual-clock.ts";
import { Scheduler } from "../sim/engine/scheduler.ts";
import { MAP, POOL, withFlags, withOsdUp } from "./fake-osds.ts";

test("keeps a route to each OSD in use for as long as it is up", () => {
  const routed: string[] = [];
  const route = (peer: string, address: string | undefined): void => {
    routed.push(`${peer} ${address ?? "-"}`);
  };
  const routes = new OsdRoutes({ route });
  routes.onMap(MAP);
  expect(routed).toEqual([]);
  expect(routes.resolvePeer(osdId(1))).toBe("osd.1");
  routes.resolvePeer(osdId(1));
  routes.onMap(withOsdUp(MAP, 1, false));
  routes.onMap(MAP);
  expect(routed).toEqual(["osd.1 127.0.0.1:6802", "osd.1 -"]);
  routes.resolvePeer(osdId(1));
  expect(routed.at(-1)).toBe("osd.1 127.0.0.1:6802");
});

test("an OSD with a new address does not count as disconnected until it is used", () => {
  const route = vi.fn();
  const routes = new OsdRoutes({ route });
  const osds = new Map([...MAP.osds].map(([osd, info]) => [osd, { ...info, address: "new:1" }]));
  routes.onMap(MAP);
  routes.resolvePeer(osdId(1));
  routes.onMap({ ...MAP, osds });
  expect(routes.listDisconnected()).toEqual([]);
  routes.resolvePeer(osdId(1));
  expect(routes.listDisconnected()).toEqual(["osd.1"]);
  expect(route).toHaveBeenLastCalledWith("osd.1", "new:1");
});

const PG = { pool: POOL, seed: 3 };
const primaryIn = (map: OsdMap): unknown => findPrimary(map, PG, pgMappingOf(map, PG));

test("findPrimary returns no OSD if I/O is paused or the primary is down", () => {
  expect(primaryIn(withFlags(MAP, "pause"))).toEqual({
    osd: undefined,
    reason: expect.stringContaining("pause"),
  });
  const down = withOsdUp(MAP, 1, false);
  const map = published(MAP, { ...down, primaryTemp: pgTable([[PG, osdId(1)]]) });
  expect(primaryIn(map)).toEqual({
    osd: undefined,
    reason: expect.stringMatching(/PG 1\.3 .*epoch 2\b/),
  });
});

test("locate returns an object's hash, PG, up set and acting set", () => {
  const pg = { pool: POOL, seed: 0 };
  const placement = placementOf(MAP);
  expect(locate(MAP, POOL, "photo.jpg")).toEqual({
    name: "photo.jpg",
    hash: 0x5e8d8df0,
    pg,
    up: placement.pgToUp(pg),
    acting: placement.pgToActing(pg),
  });
});

test("locate returns undefined for an unknown pool", () => {
  expect(locate(MAP, poolId(7), "photo.jpg")).toBeUndefined();
});

describe("PgRequester", () => {
  const LISTED: ClientMessage = { type: "objectList", objects: [], cursor: undefined };

  /** Sends a request to an OSD that gives these responses in turn, and repeats the last one. */
  function startRequest(...responses: (ClientMessage | ClusterError)[]) {
    const scheduler = new Scheduler();
    const request = vi.fn(async (from: PeerName) => {
      const response = (responses.length > 1 ? responses.shift() : responses[0]) ?? LISTED;
      if (response instanceof ClusterError) throw response;
      return { from, message: response, payload: new Uint8Array(0) };
    });
    const routes = new OsdRoutes({ route: () => {} });
    routes.onMap(MAP);
    const clock = virtualClock(scheduler);
    const requester = new PgRequester({ transport: { request }, routes, clock, map: () => MAP });
    const pg = { pool: POOL, seed: 0 };
    const message = {
      type: "listObjects",
      pg,
      epoch: MAP.epoch,
      cursor: undefined,
      limit: 1,
    } as const;
    const outcome = requester
      .request(pg, () => message, 1_000)
      .then(
        ({ type }) => type,
        (error: Error) => error.message,
      );
    return { scheduler, requester, request, outcome };
  }

  /** Returns the outcome and the number of attempts. */
  async function runRequest(...responses: (ClientMessage | ClusterError)[]) {
    const { scheduler, request, outcome } = startRequest(...responses);
    await scheduler.run(() => false, 10_000);
    return [await outcome, request.mock.calls.length];
  }

  test("close fails pending requests immediately", async () => {
    const lost = new ClusterError("CONNECTION_LOST", "lost");
    const { scheduler, requester, outcome } = startRequest(lost);
    await scheduler.run(() => scheduler.nowMs >= 10, 10);
    requester.close(new ClusterError("INTERRUPTED", "closed"));
    expect(await outcome).toBe("closed");
    expect(scheduler.nowMs).toBeLessThan(100);
  });

  test("retries a request until the primary responds", async () => {
    const lost = new ClusterError("CONNECTION_LOST", "lost");
    const retarget: ClientMessage = { type: "retarget", epoch: epoch(1) };
    expect(await runRequest(lost, retarget, LISTED)).toEqual(["objectList", 3]);
  });

  test("gives up at the timeout or on a permanent error", async () => {
    const unreachable = new ClusterError("UNREACHABLE", `${peerName("osd.1")} is unreachable`);
    expect(await runRequest(unreachable)).toEqual([
      expect.stringMatching(/PG 1\.0 .*1000 ms: osd\.1 is unreachable$/),
      11,
    ]);
    expect(await runRequest(new ClusterError("REMOTE_FAILED", "no"))).toEqual(["no", 1]);
  });
});

describe("listPage", () => {
  /** Fakes a pool of objects that are named after their distinct bit-reversed hashes. */
  function fakePool(positions: readonly number[], pgNum: () => number, queried: number[] = []) {
    const sorted = positions.toSorted((left, right) => left - right);
    const listPg: ListPageOptions["listPg"] = async ({ seed }, { cursor, limit }) => {
      queried.push(seed);
      const { start, end } = hashRangeOf(seed, pgNum());
      const after = cursor === undefined ? -1 : Number(Buffer.from(cursor).toString());
      const rest = sorted.filter((each) => each >= start && each > after && each < end);
      const objects = rest.slice(0, limit).map((each) => ({ name: `${each}`, size: 1 }));
      return {
        objects,
        cursor: rest.length > limit ? Buffer.from(`${rest[limit - 1]}`) : undefined,
      };
    };
    return { pool: POOL, pgNum, listPg };
  }

  test("the pages list each object once, even if PGs split at any time", async () => {
    const anyPositions = fc.uniqueArray(fc.integer().map((each) => reverseBits(each)));
    const anyGrowth = fc.array(fc.constantFrom(0, 0, 0, 1, 2, 7), { size: "medium" });
    const anyLimit = fc.integer({ min: 1, max: 5 });
    await fc.assert(
      fc.property(anyPositions, anyGrowth, anyLimit, async (positions, growth, limit) => {
        let [pgNum, calls] = [1, 0];
        const pool = fakePool(positions, () => (pgNum += growth[calls++] ?? 0));
        const listed: number[] = [];
        let cursor: ListCursor | undefined;
        do {
          const page = await listPage({ ...pool, cursor, limit });
          expect(page.objects.length).toBeLessThanOrEqual(limit);
          // Only the last page may be empty.
          if (page.cursor !== undefined) expect(page.objects.length).toBeGreaterThan(0);
          listed.push(...page.objects.map(({ name }) => Number(name)));
          ({ cursor } = page);
        } while (cursor !== undefined);
        expect(listed).toEqual(positions.toSorted((left, right) => left - right));
      }),
    );
  });

  test("queries sparse PGs concurrently, but only one PG if it fills the page", async () => {
    const queried: number[] = [];
    const full = Array.from({ length: 50 }, (_, index) => index);
    const { cursor } = await listPage({ ...fakePool(full, () => 4, queried), limit: 50 });
    expect(queried).toEqual([0]);
    expect(cursor).toEqual({ start: 2 ** 30, pgCursor: undefined });
    await listPage(fakePool([], () => 6, queried));
    expect(queried.slice(1)).toEqual([0, 4, 2, 1, 5, 3]);
  });
});
