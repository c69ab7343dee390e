/** What does not go well; all else is in index.test.ts. */
import { expect, test } from "vitest";
import { LocalDaemons } from "../../../cli/testing/local-daemons.ts";
import { memoryPlace } from "../../../cli/testing/place.ts";
import type { OsdDisk } from "../../../osd/daemon/osd-disk.ts";

const REGION = "us-east-1";

async function daemonsOn(diskOf: (disk: OsdDisk) => OsdDisk): Promise<LocalDaemons> {
  const place = await memoryPlace({ osds: 1 });
  return new LocalDaemons({ ...place, diskOf: (osd) => diskOf(place.diskOf(osd)) });
}

test("what keeps an OSD from starting keeps the cluster from it", async () => {
  const open = () => Promise.reject(new Error("no disk"));
  const daemons = await daemonsOn((disk) => ({ ...disk, open }));
  await expect(daemons.start(REGION)).rejects.toThrow("no disk");
  await daemons.stop();
});

test("an OSD that cannot go on is ended, and whoever uses the cluster hears why", async () => {
  let isBroken = false;
  const daemons = await daemonsOn((disk) => ({
    ...disk,
    async open(identity) {
      const store = await disk.open(identity);
      const space = store.space.bind(store);
      store.space = () => (isBroken ? Promise.reject(new Error("it broke")) : space());
      return store;
    },
  }));
  await daemons.start(REGION);
  isBroken = true;
  const state = () => daemons.waitForClean(0).catch(({ message }: Error) => message);
  await expect.poll(state, { timeout: 10_000 }).toBe("it broke");
  await expect(daemons.stop()).rejects.toThrow("it broke");
});

test("who waits for PGs that cannot become clean hears what they lack", async () => {
  const daemons = new LocalDaemons(await memoryPlace({ osds: 2 }));
  await daemons.start(REGION);
  await daemons.killOsd(1);
  await expect(daemons.waitForClean(100)).rejects.toThrow("not clean after 100 ms: ");
  await daemons.stop();
});

test("what is asked of a cluster that has stopped is refused, instead of waiting for it", async () => {
  const daemons = new LocalDaemons(await memoryPlace({ osds: 1 }));
  await daemons.start(REGION);
  await daemons.killOsd(0);
  const waiting = expect(daemons.waitForClean(30_000)).rejects.toThrow(/has stopped/);
  await daemons.stop();
  await waiting;
  await expect(daemons.startOsd(0)).rejects.toThrow(/has stopped/);
});

test("who starts an OSD that is killed meanwhile hears so", async () => {
  const daemons = new LocalDaemons(await memoryPlace({ osds: 1 }));
  await daemons.start(REGION);
  await daemons.killOsd(0);
  const starting = expect(daemons.startOsd(0)).rejects.toThrow("osd.0 was killed while it started");
  await daemons.killOsd(0);
  await starting;
  await daemons.startOsd(0);
  await daemons.stop();
});
