import { expect, test } from "vitest";
import { buildLocationReport, formatLocation } from "../../../../cli/commands/object/object.ts";
import { locate } from "../../../../client/routing.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { osdId, poolId } from "../../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { pgTable } from "../../../../cluster/map/pg-table.ts";
import { withOsdUp } from "../../../client/fake-osds.ts";
import { buildOsdMap, published } from "../../../cluster/map/osd-map-fixture.ts";

const POOL = poolId(1);
const MAP = buildOsdMap({ racks: 1, hosts: 5, osds: 1 }, { pools: [{ pgNum: 32, name: "rbd" }] });

function explain(map: OsdMap): string {
  const report = buildLocationReport(
    map,
    assertDefined(locate(map, POOL, "photo.jpg"), "a known pool"),
  );
  return formatLocation(report, 32, { maxWidth: 80 }).join("");
}

test("explains the mapping of an object in a healthy cluster", () => {
  expect(explain(MAP)).toMatchInlineSnapshot(`
    "1.  The name "photo.jpg" hashes to 0x5e8d8df0.
    2.  Pool rbd has 32 PGs (placement groups); the hash's low bits select 1.10.
    3.  CRUSH rule "replicated" maps that PG to osd.4, osd.0 and osd.1.
    4.  Clients send reads and writes to the primary, osd.4.

    OSD    ROLE     HOST   ADDRESS
    osd.4  primary  host4  127.0.0.1:6808
    osd.0  replica  host0  127.0.0.1:6800
    osd.1  replica  host1  127.0.0.1:6802
    "
  `);
});

test("adds a step for each stage that changes the mapping", () => {
  const { pg } = assertDefined(locate(MAP, POOL, "photo.jpg"), "a known pool");
  const moved = {
    ...withOsdUp(MAP, 1, false),
    pgUpmapItems: pgTable([[pg, [{ from: osdId(0), to: osdId(3) }]]]),
    pgTemp: pgTable([[pg, [osdId(2), osdId(3)]]]),
  };
  expect(explain(published(MAP, moved))).toMatchInlineSnapshot(`
    "1.  The name "photo.jpg" hashes to 0x5e8d8df0.
    2.  Pool rbd has 32 PGs (placement groups); the hash's low bits select 1.10.
    3.  CRUSH rule "replicated" maps that PG to osd.4, osd.0 and osd.1.
    4.  After upmaps: osd.4, osd.3 and osd.1 (pg_upmap_items osd.0 -> osd.3).
    5.  The up set, primary first: osd.4 and osd.3 (osd.1 is down).
    6.  The acting set during backfill: osd.2 and osd.3 (pg_temp [2,3]).
    7.  Clients send reads and writes to the primary, osd.2.

    OSD    ROLE     HOST   ADDRESS
    osd.2  primary  host2  127.0.0.1:6804
    osd.3  replica  host3  127.0.0.1:6806
    "
  `);
});

test("reports a PG without a primary", () => {
  let map = MAP;
  for (let osd = 0; osd < 5; osd++) map = withOsdUp(map, osd, false);
  expect(explain(published(MAP, map))).toContain(
    "The PG has no primary in epoch 2: reads and writes block.",
  );
});
