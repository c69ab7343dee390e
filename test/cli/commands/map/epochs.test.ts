import { beforeAll, describe, expect, test } from "vitest";
import { toEpochJson } from "../../../../admin/view/epochs.ts";
import { formatEpochs } from "../../../../cli/commands/map/epochs.ts";
import { epoch } from "../../../../cluster/base/ids.ts";
import type { EpochRecord } from "../../../../cluster/map/epoch-record.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll);
/**
 * The epoch that set noout. It is not fixed, because a new cluster may publish other epochs first.
 */
let noout: number;
beforeAll(async () => {
  for (const flag of ["nodown", "noout", "noin", "noup"]) {
    const output = await cluster.out("cluster", "flag", "set", flag);
    if (flag === "noout") noout = Number(/^epoch (\d+): set noout\n$/.exec(output)?.[1]);
  }
}, 30_000);

describe("kelp map history", () => {
  test("lists the latest epochs, or starts at --from", async () => {
    const [, first, second] =
      /^EPOCH {2}TIME \(UTC\) +AUTHOR +CHANGE\n +(\d+) {2}\d{4}-.* set noin\n +(\d+) {2}.* set noup\n$/.exec(
        await cluster.out("map", "history", "-n", "2"),
      ) ?? [];
    expect([first, second]).toEqual([`${noout + 1}`, `${noout + 2}`]);
    const from = await cluster.json("map", "history", "--from", `${noout - 1}`, "-n", "2");
    expect(from.map(({ epoch }: { epoch: number }) => epoch)).toEqual([noout - 1, noout]);
    expect(from[1].causes[0].what).toBe("set noout");
    const [oldest] = await cluster.json("map", "history", "--from", "0", "-n", "1");
    expect(oldest.epoch).toBe(1);
  });

  test("show prints one epoch in full", async () => {
    const out = await cluster.out("map", "history", "show", `${noout}`);
    expect(out).toContain("change  set noout (");
    expect(out).toContain("undo    retained (1 entry)\n\n+ flag noout\n    set true\n");
    expect(await cluster.json("map", "history", "show", `${noout}`)).toMatchObject({
      epoch: noout,
      rows: [{ what: "flag noout", isIntent: true, before: null, after: { set: true } }],
    });
    const { err, exitCode } = await cluster.run("map", "history", "show", "99");
    expect(exitCode).toBe(3);
    expect(err).toContain(`cannot show epoch 99: the latest is ${noout + 2}`);
  });
});

const RECORD: EpochRecord = {
  epoch: epoch(9),
  wallMs: 1_795_621_749_000,
  controller: "controller.a",
  causes: [
    { author: "root@admin", what: "osd.3 marked out" },
    { author: "osd.4", what: "osd.4 booted on h1" },
  ],
  requests: [],
  entries: [],
  digest: 2n ** 60n,
};

test("lists one line per cause of an epoch", () => {
  const bare = { ...RECORD, epoch: epoch(10), causes: [] };
  expect(formatEpochs([RECORD, bare]).join("")).toBe(
    [
      "EPOCH  TIME (UTC)           AUTHOR        CHANGE",
      "    9  2026-11-25 15:49:09  root@admin    osd.3 marked out",
      "                            osd.4         osd.4 booted on h1",
      "   10  2026-11-25 15:49:09  controller.a  -",
      "",
    ].join("\n"),
  );
});

test("JSON output has the number of changed entries", () => {
  expect(toEpochJson(RECORD)).toMatchObject({ epoch: 9, rowCount: 0, causes: RECORD.causes });
});
