import { expect, test } from "vitest";
import { emptiestHost } from "../../../cluster/map/osd-hosts.ts";
import { withDown, withOut } from "../../controller/stats/stats-fixture.ts";
import { buildOsdMap } from "./osd-map-fixture.ts";

const MAP = buildOsdMap({ racks: 1, hosts: 3, osds: 1 });
const OSDS = [...MAP.osds].map(([id, { host }]) => ({ id, host }));

test("a new OSD goes to the host whose OSD is down, out or just stopped", () => {
  expect(emptiestHost(OSDS, MAP)).toBe("host0");
  expect(emptiestHost(OSDS, withDown(MAP, 1))).toBe("host1");
  expect(emptiestHost(OSDS, withOut(MAP, 2))).toBe("host2");
  const stopped = OSDS.map((osd) => ({ ...osd, isStopped: osd.id === 1 }));
  expect(emptiestHost(stopped, MAP)).toBe("host1");
});

test("a replacement counts before it has booted", () => {
  expect(emptiestHost([...OSDS, { id: 3, host: "host1" }], withDown(MAP, 1, 2))).toBe("host2");
});
