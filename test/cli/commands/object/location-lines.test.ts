import { expect, test } from "vitest";
import { locationLines, locationReport } from "../../../../cli/commands/object/location-lines.ts";
import { present } from "../../../../cluster/base/assert.ts";
import { osdId, poolId } from "../../../../cluster/base/ids.ts";
import { locate } from "../../../../cluster/client/locate.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { pgTable } from "../../../../cluster/map/pg-table.ts";
import { restarted } from "../../../cluster/client/toy-osds.ts";
import { osdMapWorld, published } from "../../../cluster/map/osd-map-world.ts";

const POOL = poolId(1);
const MAP = osdMapWorld({ racks: 1, hosts: 5, osds: 1 }, { pools: [{ pgNum: 32, name: "rbd" }] });

function explained(map: OsdMap): string {
  const report = locationReport(map, present(locate(map, POOL, "photo.jpg"), "a known pool"));
  return locationLines(report, 32, { widthMax: 80 }).join("");
}

test("an object of a healthy cluster takes few steps", () => {
  expect(explained(MAP)).toMatchInlineSnapshot(`
    "1.  The name "photo.jpg" has the hash 0x5e8d8df0.
    2.  Pool rbd has 32 PGs (placement groups); the end of the hash chooses 1.10.
    3.  CRUSH, by its rule replicated, gives that PG to osd.4, osd.0 and osd.1.
    4.  Clients read from osd.4 and write to it; it keeps the others alike.

    OSD    ROLE     HOST   ADDRESS
    osd.4  primary  host4  127.0.0.1:6808
    osd.0  replica  host0  127.0.0.1:6800
    osd.1  replica  host1  127.0.0.1:6802
    "
  `);
});

test("whatever moves a PG is a step of its own", () => {
  const { pg } = present(locate(MAP, POOL, "photo.jpg"), "a known pool");
  const moved = {
    ...restarted(MAP, 1, false),
    pgUpmapItems: pgTable([[pg, [{ from: osdId(0), to: osdId(3) }]]]),
    pgTemp: pgTable([[pg, [osdId(2), osdId(3)]]]),
  };
  expect(explained(published(MAP, moved))).toMatchInlineSnapshot(`
    "1.  The name "photo.jpg" has the hash 0x5e8d8df0.
    2.  Pool rbd has 32 PGs (placement groups); the end of the hash chooses 1.10.
    3.  CRUSH, by its rule replicated, gives that PG to osd.4, osd.0 and osd.1.
    4.  Upmaps move it: osd.4, osd.3 and osd.1 (pg_upmap_items osd.0 -> osd.3).
    5.  Of these are up, the first as leader: osd.4 and osd.3 (osd.1 is down).
    6.  Until those have its data, others serve it: osd.2 and osd.3 (pg_temp [2,3]).
    7.  Clients read from osd.2 and write to it; it keeps the others alike.

    OSD    ROLE     HOST   ADDRESS
    osd.2  primary  host2  127.0.0.1:6804
    osd.3  replica  host3  127.0.0.1:6806
    "
  `);
});

test("an object that nobody serves has no OSDs", () => {
  let map = MAP;
  for (let osd = 0; osd < 5; osd++) map = restarted(map, osd, false);
  expect(explained(published(MAP, map))).toContain(
    "Nobody serves it in epoch 2: reads and writes wait.",
  );
});
