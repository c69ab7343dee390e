import { expect, test } from "vitest";
import { whyNotClean } from "../../../cli/testing/clean.ts";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import type { Pgs } from "../../../osd/daemon/pgs.ts";
import { osdMap, withOsd } from "../../monitor/controller/stats/stats-fixture.ts";

/** Three OSDs, and three PGs. */
const MAP = osdMap({ tree: { racks: 1, hosts: 3, osds: 1 }, pools: { 1: { pgNum: 3 } } });
const ONE_DOWN = withOsd(MAP, 2, { up: false });

/** An OSD that leads so many PGs, of which some are clean. */
function osd({ map = MAP, isUp = true, clean = 1, unclean = 0 } = {}) {
  const leaders = [
    ...Array(clean).fill({ isClean: true }),
    ...Array(unclean).fill({ isClean: false }),
  ];
  const pgs = [{ leader: undefined }, ...leaders.map((leader) => ({ leader }))];
  return { map, isUp, pgs: pgs as unknown as Pgs };
}

test.each([
  ["all PGs are clean", [osd(), osd(), osd()], [], undefined],
  [
    "one has moved away from its leader",
    [osd(), osd({ clean: 0 }), osd()],
    [],
    "1 of 3 PGs are not clean",
  ],
  ["one is being recovered", [osd(), osd({ clean: 0, unclean: 1 }), osd()], [], "1 of 3 PGs"],
  [
    "one OSD has an older map",
    [osd(), osd({ map: { ...MAP, epoch: epoch(9) } }), osd()],
    [],
    "newest map",
  ],
  ["one OSD is not up yet", [osd(), osd({ isUp: false }), osd()], [], "newest map"],
  ["nobody has noticed that one is gone", [osd(), osd({ clean: 2 })], [osdId(2)], "osd.2 is gone"],
  [
    "others have all that it had",
    [osd({ map: ONE_DOWN }), osd({ map: ONE_DOWN, clean: 2 })],
    [osdId(2)],
    undefined,
  ],
  ["they have not", [osd({ map: ONE_DOWN }), osd({ map: ONE_DOWN })], [osdId(2)], "killed: 2"],
  ["all are gone", [], [osdId(0)], "no OSD is running"],
])("%s", (_, running, killed, why) => {
  const said = whyNotClean({ running, killed });
  if (why === undefined) expect(said).toBeUndefined();
  else expect(said).toContain(why);
});
