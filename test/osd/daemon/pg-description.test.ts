import { expect, test, vi } from "vitest";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { messageSize } from "../../../cluster/net/outgoing.ts";
import { describePg } from "../../../osd/daemon/pg-description.ts";
import { osdRegistry } from "../../../osd/message/peer-messages.ts";
import { PgWorld } from "../pg/pg-world.ts";

test("however long the names in it, a description fits into a message", async () => {
  const world = await PgWorld.start({ osds: 2, size: 2 });
  const pg = world.osds.get(world.acting[0] as OsdId)?.pgs.get(world.pg);
  const { leader } = pg ?? {};
  if (pg === undefined || leader === undefined) throw new Error("nobody leads the PG");
  // As JSON, each of these characters takes six bytes.
  const objects = Array.from({ length: 1_000 }, (_, index) => `${index}`.padEnd(2_000, "\u0001"));
  const inconsistent = objects.map((object) => ({ object, copies: new Map() }));
  const last = { objects: 0, repaired: 0, inconsistent, inconsistentCount: 1_000 };
  vi.spyOn(leader, "unfound", "get").mockReturnValue(objects);
  vi.spyOn(leader, "scrubbing", "get").mockReturnValue({ last } as never);
  const json = JSON.stringify(describePg({ copy: pg.copy, leader, isCreating: false }));
  const message = { type: "describedPg", json } as const;
  expect(messageSize(osdRegistry, { message })).toBeGreaterThan(2_000_000);
  const described = JSON.parse(json);
  expect(described.unfound).toEqual(objects.slice(0, described.unfound.length));
  expect(described.inconsistent[0].object).toBe(objects[0]);
});

test("a PG is described by what its primary knows, in plain data", async () => {
  const world = await PgWorld.start({ osds: 3 });
  await world.put("a", "one");
  const [primary, ...others] = world.acting as [OsdId, OsdId, OsdId];
  const pg = world.osds.get(primary)?.pgs.get(world.pg);
  if (pg?.leader === undefined) throw new Error("nobody leads the PG");
  const described = describePg({ copy: pg.copy, leader: pg.leader, isCreating: false });
  expect(JSON.parse(JSON.stringify(described))).toMatchObject({
    pg: "1.0",
    state: "active+clean",
    acting: [primary, ...others],
    objects: 1,
    log: { from: "0'0", to: expect.stringMatching(/^\d+'1$/) },
    waitsFor: [],
    missing: 0,
    members: others.map((osd) => ({ osd, isFilled: true, missing: 0 })),
    unfound: [],
    inconsistent: [],
  });
});
