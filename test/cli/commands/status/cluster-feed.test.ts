import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { readActivity } from "../../../../admin/cluster/activity.ts";
import { runDemoAction } from "../../../../admin/cluster/demo.ts";
import { DEMO_ACTIONS } from "../../../../admin/view/recovery.ts";
import {
  followCluster,
  readClusterState,
  type WatchedCluster,
} from "../../../../cli/commands/status/cluster-feed.ts";
import { perform, withContext } from "../../../../cli/connect/controller.ts";
import {
  readRegistrations,
  registerDaemon,
} from "../../../../cluster/coordination/registration.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 3 });

test("delivers snapshots until aborted", async () => {
  const abort = new AbortController();
  const texts = ({ events }: WatchedCluster): string[] => events.map(({ text }) => text);
  let snapshot: WatchedCluster | undefined;
  const following = followCluster({}, abort.signal, (cluster) => {
    snapshot = cluster;
  });
  await expect.poll(() => snapshot?.osds.map(({ host }) => host)).toEqual(["h0", "h1", "h2"]);
  await kelp.out("osd", "out", "1");
  await expect.poll(() => snapshot?.status.osds.in, { timeout: 5_000 }).toBe(2);
  await expect
    .poll(() => snapshot && texts(snapshot), { timeout: 5_000 })
    .toContainEqual(expect.stringMatching(/^osd\.1 marked out, by /));
  abort.abort();
  await following;
});

test("fails if no controller responds to the first request", async () => {
  const withoutController = await KelpCluster.start({ withController: false });
  onTestFinished(() => withoutController.stop());
  const following = followCluster({ timeout: 300 }, new AbortController().signal, () => {});
  await expect(following).rejects.toMatchObject({ code: "TIMEOUT" });
});

test("offers and accepts no demo action on joined hosts", () =>
  withContext({}, async (context) => {
    const { client, fail: onFailure } = context.session;
    const daemon = { address: "127.0.0.1:1", nonce: 1, host: "h0", version: "", uuid: "h0" };
    const registration = registerDaemon({ client, kind: "agent", name: "h0", daemon, onFailure });
    await expect
      .poll(async () => (await readRegistrations(client, "agent")).size, { timeout: 5_000 })
      .toBe(1);
    expect((await readActivity(context)).isLocal).toBe(false);
    for (const action of DEMO_ACTIONS)
      await expect(perform({}, runDemoAction, { action, osd: 0 })).rejects.toMatchObject({
        code: "REJECTED",
      });
    await registration.stop();
  }));

test("a single report asks for the recovery episode only once an OSD is down", () =>
  withContext({}, async (context) => {
    const request = vi.spyOn(context, "request");
    const listQueries = () => request.mock.calls.map(([{ type }]) => type);
    await readClusterState(context);
    expect(listQueries()).not.toContain("queryEpisode");
    await kelp.out("osd", "down", "1");
    await readClusterState(context);
    expect(listQueries()).toContain("queryEpisode");
  }));
