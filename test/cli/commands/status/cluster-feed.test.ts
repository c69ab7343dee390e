import { beforeEach, expect, onTestFinished, test } from "vitest";
import {
  followCluster,
  type WatchedCluster,
} from "../../../../cli/commands/status/cluster-feed.ts";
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
