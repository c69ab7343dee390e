import { expect, onTestFinished, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { OsdFixture } from "./osd-fixture.ts";

test("a change of a PG's state is reported without waiting for the periodic report", async () => {
  const fixture = await OsdFixture.start();
  onTestFinished(() => fixture.stop());
  const kelp = fixture.cluster;
  // Timers fire as usual, but the OSD's clock never reaches the time of its second periodic report.
  const clock = { ...realClock, nowMs: () => realClock.nowMs() / 1_000 };
  await fixture.startOsd(osdId(0), { clock });
  const patience = { timeout: 20_000 };
  await expect
    .poll(async () => (await kelp.json("df", "--osds")).rows[0].isHeard, patience)
    .toBe(true);
  await kelp.out("pool", "create", "data", "4", "--size", "1", "--yes");
  await expect
    .poll(async () => (await kelp.json("status")).pgStates, patience)
    .toEqual([{ state: pgState("active", "clean"), count: 4 }]);
});
