import { expect, test } from "vitest";
import { peerName } from "../../../cluster/base/ids.ts";
import { OSD_COUNT_MAX, osdIdOfPeer } from "../../../cluster/map/osd-info.ts";

test.each([
  ["osd.12", 12],
  ["mon.12", undefined],
  [`osd.${OSD_COUNT_MAX}`, undefined],
])("the OSD id of %s is %s", (name, id) => {
  expect(osdIdOfPeer(peerName(name))).toBe(id);
});
