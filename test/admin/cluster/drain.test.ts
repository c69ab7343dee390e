import { beforeEach, expect, test, vi } from "vitest";
import { startDrain, waitUntilDrained } from "../../../admin/cluster/drain.ts";
import { OperationContext } from "../../../admin/core/context.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 4 });
beforeEach(async () => {
  await kelp.out("pool", "create", "images", "8");
  await kelp.reportStats();
});

const drainOf = (osd: number) => ({ subject: `osd.${osd}`, osds: [osdId(osd)] });
const countOut = () => [...kelp.map.reweights.values()].filter(({ weight }) => weight === 0).length;

test.each([
  ["checks them", true, "osdDrain"],
  ["is from before release-0-4", false, "osdOut"],
])("only one of two simultaneous drains starts if the controller %s", (_, hasFeature, type) =>
  withContext({}, async (context) => {
    const readMap = context.map.bind(context);
    vi.spyOn(context, "map").mockImplementation(async () => {
      const map = await readMap();
      const features = [...map.features].filter((each) => hasFeature || each !== "release-0-4");
      return { ...map, features: new Set(features) };
    });
    const execute = vi.spyOn(context, "execute");
    const drain = (osd: number) => startDrain(context, drainOf(osd));
    const [first] = await Promise.allSettled([drain(2), drain(3)]);
    await expect(drain(first.status === "rejected" ? 2 : 3)).rejects.toThrow('"images"');
    expect(countOut()).toBe(1);
    expect(new Set(execute.mock.calls.map(([command]) => command.type))).toEqual(new Set([type]));
  }),
);

test("a drain that makes no progress names the obstacle", async () => {
  await kelp.out("cluster", "flag", "set", "nobackfill");
  await withContext({}, async ({ session, caller, clock }) => {
    const stop = new AbortController();
    const progress = {
      printLine: (text: string) => stop.abort(new Error(text)),
      showFraction() {},
    };
    const fastClock = { ...clock, nowMs: () => 20 * clock.nowMs() };
    const context = new OperationContext(session, { ...caller, progress, signal: stop.signal });
    await startDrain(context, drainOf(3));
    Object.defineProperty(context, "clock", { value: fastClock });
    await expect(waitUntilDrained(context, [osdId(3)], "")).rejects.toThrow("nobackfill");
  });
});
