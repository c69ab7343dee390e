/** osd.0 and osd.1 are on host0, osd.2 and osd.3 on host1, and so on. */
import { expect, test } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import { lengthenGrace } from "../../../../monitor/controller/membership/grace.ts";
import { DEFAULTS, MembershipRun } from "./membership-run.ts";

/** osd.0 has a grace period of 20 s. */
function withLongGrace(): MembershipRun {
  const run = new MembershipRun();
  for (const _ of [1, 2]) lengthenGrace(run.state.graces, osdId(0), DEFAULTS, run.nowMs);
  return run;
}

test.each([
  ["data", "data port unreachable from osd.2, osd.4"],
  ["silent", "heartbeat port unreachable from osd.2, osd.4"],
  ["reverse", "cannot reach osd.2, osd.4"],
] as const)("%s reports mark a running OSD down despite a lengthened grace", (kind, reason) => {
  const run = withLongGrace();
  expect(run.breakLinks(kind, [2, 0], [4, 0])).toEqual([`mark osd.0 down: ${reason}`]);
  expect(run.facts.unreachable).toEqual([{ osd: 0, reason }]);
});

test("an OSD that reports all its peers is marked down instead of them", () => {
  expect(new MembershipRun().breakLinks("data", [0, 2], [0, 4], [0, 6])).toEqual([
    "mark osd.0 down: cannot reach the data port of osd.2, osd.4, osd.6",
  ]);
});

test("only one side of a partition between OSDs is marked down", () => {
  const run = new MembershipRun();
  const links = [0, 2].flatMap((left) => [4, 6, 8].map((right) => [left, right] as const));
  run.breakLinks("silent", ...links, ...links.map(([left, right]) => [right, left] as const));
  expect(run.down).toEqual([0, 2]);
});

test("a report that is not repeated marks no OSD down", () => {
  const run = new MembershipRun();
  run.report(2, 0, { kind: "data", silentMs: 60_000 });
  expect(run.passRunning(20, () => {})).toEqual([]);
});

test("a stalled OSD keeps its lengthened grace and gets time to reconnect", () => {
  const run = withLongGrace();
  run.probe = () => "silent";
  const sinceMs = run.nowMs - 5_000;
  const reportBy = (reporters: number[]) => () => {
    for (const reporter of reporters) run.report(reporter, 0, { silentMs: run.nowMs - sinceMs });
  };
  run.passRunning(10, reportBy([2, 4]), [0]);
  run.alive(4, 0);
  run.passRunning(3, reportBy([2]));
  expect(run.down).toEqual([]);
});

test("nodown keeps an unreachable OSD up", () => {
  const run = new MembershipRun();
  run.setFlags("nodown");
  expect(run.breakLinks("data", [2, 0], [4, 0])).toEqual([]);
});

test.each([
  [0, 2],
  [2, 0],
])("with a gateway beside osd.%i, a broken link costs osd.%i", (near, far) => {
  const run = new MembershipRun();
  run.state.gateways = [{ host: run.info(near).host, address: "0.0.0.0:80" }];
  run.breakLinks("silent", [0, 2], [2, 0]);
  expect(run.down).toEqual([far]);
});
