import { expect, test, vi } from "vitest";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { SurveyResponder, surveyReads } from "../../../gateway/jobs/read-survey.ts";
import { Readers, type ReadersPlace } from "../../../gateway/store/readers.ts";
import { ADDRESSES, ClientWorld } from "../../cluster/zookeeper/client/client-fixture.ts";
import { striped } from "../../osd/class/bucket-index/index-world.ts";
import { INDEX_POOL, ToyCluster } from "../store/toy-cluster.ts";

const EXPIRED_MS = 10 * 60_000;

async function start() {
  const world = new ClientWorld(1, 4_096);
  await world.start(...ADDRESSES);
  const cluster = new ToyCluster(world.clock);
  const index: ReadersPlace = {
    client: { operate: (at, steps) => cluster.operate(at, steps, EMPTY_BYTES) },
    clock: world.clock,
    pool: INDEX_POOL,
  };
  let count = 0;
  return {
    world,
    async gateway(name: string) {
      const tree = world.client({ servers: ADDRESSES[0] });
      const readers = new Readers({ ...index, name, log: SILENT_LOG });
      const responder = new SurveyResponder({ tree, name, readers, fail: () => {} });
      await world.until(responder.enrolled());
      return { tree, readers, responder };
    },
    /** The toy server dates every node 0, so `mtime` is the age of all roster entries. */
    survey(mtime = 0) {
      const tree = world.client({ servers: ADDRESSES[1] });
      const create = tree.create.bind(tree);
      vi.spyOn(tree, "create").mockImplementation(async (...args) => {
        const { path, stat } = await create(...args);
        return { path, stat: { ...stat, mtime } };
      });
      return world.until(surveyReads(tree, index, `survey-${count++}`));
    },
  };
}

test("collects the current reads of every gateway, and ignores one that has stopped", async () => {
  const { world, gateway, survey } = await start();
  const [a, b] = [await gateway("a"), await gateway("b")];
  a.readers.pin(a.readers.begin(), striped("x", 1));
  expect(await survey()).toEqual({ pinned: new Set(["x"]), silent: [] });
  const read = b.readers.begin();
  world.clock.after(2_000, () => b.readers.pin(read, striped("y", 1)));
  expect(await survey()).toEqual({ pinned: new Set(["x", "y"]), silent: [] });
  await world.until(a.responder.stop());
  expect(await survey()).toEqual({ pinned: new Set(["y"]), silent: [] });
});

test("a gateway that lost its session is silent until its roster entry expires", async () => {
  const { world, gateway, survey } = await start();
  const { tree } = await gateway("a");
  expect((await survey()).silent).toEqual([]);
  await world.until(tree.close());
  expect((await survey(EXPIRED_MS - 1)).silent).toEqual(["a"]);
  expect((await survey(EXPIRED_MS)).silent).toEqual([]);
});

test("a live gateway that cannot reach the monitors is never forgotten", async () => {
  const { world, gateway, survey } = await start();
  await gateway("a");
  await world.kill(ADDRESSES[0]);
  await world.pass(EXPIRED_MS);
  expect((await survey(EXPIRED_MS)).silent).toEqual(["a"]);
});
