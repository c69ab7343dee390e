import { expect, test, vi } from "vitest";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { SurveyResponder, surveyReads } from "../../../gateway/jobs/read-survey.ts";
import { type LongReadStore, ReadTracker } from "../../../gateway/store/read-tracker.ts";
import { ADDRESSES, ClientFixture } from "../../cluster/zookeeper/client/client-fixture.ts";
import { striped } from "../../osd/class/bucket-index/index-fixture.ts";
import { FakeCluster, INDEX_POOL } from "../store/fake-cluster.ts";

const EXPIRED_MS = 10 * 60_000;

async function start() {
  const fixture = new ClientFixture(1, 4_096);
  await fixture.start(...ADDRESSES);
  const cluster = new FakeCluster(fixture.clock);
  const index: LongReadStore = {
    client: { operate: (at, steps) => cluster.operate(at, steps, EMPTY_BYTES) },
    clock: fixture.clock,
    pool: INDEX_POOL,
  };
  let count = 0;
  return {
    fixture,
    async gateway(name: string) {
      const zookeeper = fixture.client({ servers: ADDRESSES[0] });
      const readers = new ReadTracker({ ...index, name, log: SILENT_LOG });
      const responder = new SurveyResponder({ zookeeper, name, readers, fail: () => {} });
      await fixture.until(responder.enrolled());
      return { zookeeper, readers, responder };
    },
    /** The fake server's znodes have an mtime of 0, so `mtime` is the age of each roster entry. */
    survey(mtime = 0) {
      const zookeeper = fixture.client({ servers: ADDRESSES[1] });
      const create = zookeeper.create.bind(zookeeper);
      vi.spyOn(zookeeper, "create").mockImplementation(async (...args) => {
        const { path, stat } = await create(...args);
        return { path, stat: { ...stat, mtime } };
      });
      return fixture.until(surveyReads(zookeeper, index, `survey-${count++}`));
    },
  };
}

test("collects the current reads of every gateway, and ignores one that has stopped", async () => {
  const { fixture, gateway, survey } = await start();
  const [a, b] = [await gateway("a"), await gateway("b")];
  a.readers.pin(a.readers.begin(), striped("x", 1));
  expect(await survey()).toEqual({ pinned: new Set(["x"]), unresponsive: [] });
  const read = b.readers.begin();
  fixture.clock.after(2_000, () => b.readers.pin(read, striped("y", 1)));
  expect(await survey()).toEqual({ pinned: new Set(["x", "y"]), unresponsive: [] });
  await fixture.until(a.responder.stop());
  expect(await survey()).toEqual({ pinned: new Set(["y"]), unresponsive: [] });
});

test("a gateway that lost its session is unresponsive until its roster entry expires", async () => {
  const { fixture, gateway, survey } = await start();
  const { zookeeper } = await gateway("a");
  expect((await survey()).unresponsive).toEqual([]);
  await fixture.until(zookeeper.close());
  expect((await survey(EXPIRED_MS - 1)).unresponsive).toEqual(["a"]);
  expect((await survey(EXPIRED_MS)).unresponsive).toEqual([]);
});

test("a live gateway that cannot reach the monitors is never forgotten", async () => {
  const { fixture, gateway, survey } = await start();
  await gateway("a");
  await fixture.kill(ADDRESSES[0]);
  await fixture.advanceClock(EXPIRED_MS);
  expect((await survey(EXPIRED_MS)).unresponsive).toEqual(["a"]);
});
