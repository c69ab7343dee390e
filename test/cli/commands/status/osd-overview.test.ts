import { expect, test } from "vitest";
import { osdOverviewLines } from "../../../../cli/commands/status/osd-overview.ts";
import { osdDfRow } from "./osd-df-row.ts";

const MIB = 2 ** 20;

test("each OSD has a line with its state, fill and throughput", () => {
  const rates = { ...osdDfRow(0).rates, readBytes: MIB, writtenBytes: 2 * MIB };
  const recovering = { ...osdDfRow(3).rates, recoveredBytes: 512 * 1024 };
  const osds = [
    osdDfRow(0, { rates }),
    osdDfRow(1, { isUp: false, reweight: 0, pgCount: 0, rates }),
    osdDfRow(2, { isUp: false, isHeard: false }),
    osdDfRow(3, { reweight: 0, utilization: 1, rates: recovering }),
  ];
  expect(osdOverviewLines(osds, 10).join("")).toMatchInlineSnapshot(`
    "OSD  HOST  STATE      DISK                  DATA  PGS     CLIENT   RECOVERY
      0  h0    up         [###-------]  34%  1.2 GiB   48  3.0 MiB/s          -
      1  h1    down, out  [###-------]  34%        -    0          -          -
      2  h2    down       -                        -   48          -          -
      3  h3    up, out    [##########] 100%  1.2 GiB   48          -  512 KiB/s
    "
  `);
});

test("of more than fit, those in trouble are shown, and how the others are", () => {
  const osds = Array.from({ length: 100 }, (_, osd) => osdDfRow(osd, { isUp: osd !== 71 }));
  const lines = osdOverviewLines(osds, 5);
  expect(lines).toHaveLength(5);
  expect(lines.slice(1, 4).map((line) => line.slice(0, 3))).toEqual(["  0", "  1", " 71"]);
  expect(lines.at(-1)).toBe("     and 97 more OSDs, all up and in: kelp osd df\n");
  const down = osds.map((osd) => ({ ...osd, isUp: false }));
  expect(osdOverviewLines(down, 5).at(-1)).toMatch(/97 of them down or out/);
});
