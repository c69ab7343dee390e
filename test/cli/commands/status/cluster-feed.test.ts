import { afterEach, beforeEach, expect, test } from "vitest";
import {
  followCluster,
  type WatchedCluster,
} from "../../../../cli/commands/status/cluster-feed.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

let kelp: KelpCluster;
beforeEach(async () => {
  kelp = await KelpCluster.start();
  await kelp.bootOsds(3);
});
afterEach(() => kelp.stop());

test("delivers snapshots until aborted", async () => {
  const ending = new AbortController();
  const texts = ({ events }: WatchedCluster): string[] => events.map(({ text }) => text);
  let seen: WatchedCluster | undefined;
  const following = followCluster({}, ending.signal, (cluster) => {
    seen = cluster;
  });
  await expect.poll(() => seen?.osds.map(({ host }) => host)).toEqual(["h0", "h1", "h2"]);
  await kelp.out("osd", "out", "1");
  await expect.poll(() => seen?.status.osds.in, { timeout: 5_000 }).toBe(2);
  await expect
    .poll(() => seen && texts(seen), { timeout: 5_000 })
    .toContainEqual(expect.stringMatching(/^osd\.1 marked out, by /));
  ending.abort();
  await following;
});

test("fails if no controller responds to the first request", async () => {
  const withoutController = await KelpCluster.start({ withController: false });
  try {
    const following = followCluster({ timeout: 300 }, new AbortController().signal, () => {});
    await expect(following).rejects.toMatchObject({ exitCode: 75 });
  } finally {
    await withoutController.stop();
  }
});
