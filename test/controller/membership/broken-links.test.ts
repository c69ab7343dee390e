/** osd.0 and osd.1 are on host0, osd.2 and osd.3 on host1, and so on. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { type CoverOptions, coverLinks } from "../../../controller/membership/broken-links.ts";
import { lengthenGrace } from "../../../controller/membership/grace.ts";
import { DEFAULTS, MembershipHarness } from "./membership-harness.ts";

/** osd.0 has a grace period of 20 s. */
function withLongGrace(): MembershipHarness {
  const harness = new MembershipHarness();
  for (const _ of [1, 2]) lengthenGrace(harness.state.graces, osdId(0), DEFAULTS, harness.nowMs);
  return harness;
}

test.each([
  ["data", "data port unreachable from osd.2, osd.4"],
  ["silent", "heartbeat port unreachable from osd.2, osd.4"],
  ["reverse", "cannot reach osd.2, osd.4"],
] as const)("%s reports mark a running OSD down despite a lengthened grace", (kind, reason) => {
  const harness = withLongGrace();
  expect(harness.breakLinks(kind, [2, 0], [4, 0])).toEqual([`osd.0 marked down: ${reason}`]);
  expect(harness.health.unreachable).toEqual([{ osd: 0, reason }]);
});

test("an OSD that reports all its peers is marked down instead of them", () => {
  expect(new MembershipHarness().breakLinks("data", [0, 2], [0, 4], [0, 6])).toEqual([
    "osd.0 marked down: cannot reach the data port of osd.2, osd.4, osd.6",
  ]);
});

test("only one side of a partition between OSDs is marked down", () => {
  const harness = new MembershipHarness();
  const links = [0, 2].flatMap((left) => [4, 6, 8].map((right) => [left, right] as const));
  harness.breakLinks("silent", ...links, ...links.map(([left, right]) => [right, left] as const));
  expect(harness.down).toEqual([0, 2]);
});

test("a report that is not repeated marks no OSD down", () => {
  const harness = new MembershipHarness();
  harness.report(2, 0, { kind: "data", silentMs: 60_000 });
  expect(harness.advanceWithStats(20, () => {})).toEqual([]);
});

test("a stalled OSD keeps its lengthened grace and gets time to reconnect", () => {
  const harness = withLongGrace();
  harness.probe = () => "timeout";
  const sinceMs = harness.nowMs - 5_000;
  const reportBy = (reporters: number[]) => () => {
    for (const reporter of reporters)
      harness.report(reporter, 0, { silentMs: harness.nowMs - sinceMs });
  };
  harness.advanceWithStats(10, reportBy([2, 4]), [0]);
  harness.alive(4, 0);
  harness.advanceWithStats(3, reportBy([2]));
  expect(harness.down).toEqual([]);
});

test("nodown keeps an unreachable OSD up", () => {
  const harness = new MembershipHarness();
  harness.setFlags("nodown");
  expect(harness.breakLinks("data", [2, 0], [4, 0])).toEqual([]);
});

test.each([
  [0, 2],
  [2, 0],
])(
  "with a gateway on the host of osd.%i, a broken link marks osd.%i down",
  (gatewayOsd, otherOsd) => {
    const harness = new MembershipHarness();
    harness.state.servers = [{ host: harness.info(gatewayOsd).host, address: "0.0.0.0:80" }];
    harness.breakLinks("silent", [0, 2], [2, 0]);
    expect(harness.down).toEqual([otherOsd]);
  },
);

/** Links are written `from>to`. The tens digit of an OSD is its host. */
function cover(text: string, options: Partial<CoverOptions> = {}): number[] {
  const links = [...text.matchAll(/(\d+)>(\d+)/g)].map(([, from, to]) => ({
    from: osdId(Number(from)),
    to: osdId(Number(to)),
  }));
  return coverLinks(links, {
    hostOf: (osd) => `h${Math.floor(osd / 10)}`,
    affectedHosts: new Set(),
    isResponsive: () => true,
    isOnServerHost: () => false,
    ...options,
  }).sort((left, right) => left - right);
}

test.each([
  ["the unreachable end of a single link", "10>20", [20]],
  ["an OSD that all peers report", "20>10 30>10 11>10", [10]],
  ["an OSD that reports all peers", "10>20 10>30 10>11", [10]],
  ["the smaller of two hosts", "10>20 10>21 20>10 21>10", [10]],
  ["one host rather than fewer OSDs on two", "10>20 10>21 11>22 12>22", [20, 21, 22]],
  ["two broken OSDs", "10>30 10>40 10>50 20>30 20>40 20>50", [10, 20]],
])("chooses %s", (_, links, expected) => {
  expect(cover(links)).toEqual(expected);
});

test("prefers to mark down an OSD that sends no statistics, or one on an already affected host", () => {
  expect(cover("10>20", { isResponsive: (osd) => osd !== 10 })).toEqual([10]);
  expect(cover("10>20 10>21", { isResponsive: (osd) => osd === 10 })).toEqual([20, 21]);
  expect(cover("10>20", { affectedHosts: new Set(["h1"]) })).toEqual([10]);
});

test("covers every link", async () => {
  const link = fc.uniqueArray(fc.nat(35), { minLength: 2, maxLength: 2 });
  await fc.assert(
    fc.property(fc.array(link), (links) => {
      const chosen = cover(links.map((ends) => ends.join(">")).join(" "));
      return links.every((ends) => ends.some((osd) => chosen.includes(osd)));
    }),
  );
});
