import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { forecastMarkOuts } from "../../../controller/membership/membership.ts";
import { MembershipHarness } from "./membership-harness.ts";

const enterMaintenance = (cluster: MembershipHarness) =>
  cluster.publish({ ...cluster.map, maintenance: new Set([cluster.info(0).host]) });

test.each<[string, number[], number, ((cluster: MembershipHarness) => void)?]>([
  ["one failure", [0], 1],
  ["a mass failure", [0, 2, 4, 6, 8], 3],
  ["a failed rack", [0, 1, 2, 3], 0],
  ["noout", [0], 0, (cluster) => cluster.setFlags("noout")],
  ["maintenance", [0, 4], 1, enterMaintenance],
])(
  "the countdown predicts exactly the mark-outs under %s",
  (_, down, outCount, prepare = () => {}) => {
    const cluster = new MembershipHarness({
      mapOptions: { osd: (id) => ({ up: !down.includes(id) }) },
      options: { downOutInterval: 20_000 },
    });
    prepare(cluster);
    cluster.advanceClock(5_000);
    const forecast = forecastMarkOuts(cluster.state, cluster.map, cluster.nowMs);
    expect(forecast.map(({ osd }) => osd)).toEqual(down.map(osdId));
    cluster.advanceClock(14_999);
    expect(cluster.out).toEqual([]);
    cluster.advanceClock(1);
    expect(cluster.out).toHaveLength(outCount);
    expect(forecast.filter(({ obstacle }) => !obstacle)).toEqual(
      cluster.out.map((osd) => ({ osd, dueInMs: 15_000 })),
    );
  },
);
