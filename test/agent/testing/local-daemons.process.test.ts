/** Failure cases of the in-process cluster. Normal use is covered by index.process.test.ts. */
import { expect, test } from "vitest";
import { LocalDaemons, whyNotClean } from "../../../agent/testing/local-daemons.ts";
import { createMemoryStorage } from "../../../agent/testing/storage.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import type { OsdDisk } from "../../../osd/daemon/osd-disk.ts";
import type { PgRegistry } from "../../../osd/daemon/pg-registry.ts";
import { osdMap, withOsd } from "../../controller/stats/stats-fixture.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";

const REGION = "us-east-1";

async function daemonsOn(diskOf: (disk: OsdDisk) => OsdDisk): Promise<LocalDaemons> {
  const storage = await createMemoryStorage({ osds: 1 });
  return new LocalDaemons({ ...storage, diskOf: (osd) => diskOf(storage.diskOf(osd)) });
}

test("start rejects if an OSD cannot open its disk", async () => {
  const open = () => Promise.reject(new Error("no disk"));
  const daemons = await daemonsOn((disk) => ({ ...disk, open }));
  await expect(daemons.start(REGION)).rejects.toThrow("no disk");
  await daemons.stop();
});

test("start and stop reject if a monitor fails while it waits for a quorum", async () => {
  const storage = await createMemoryStorage({ osds: 1, monitors: 3 });
  const { config, starter } = assertDefined(storage.monitors[0], "a monitor");
  const failure = new Error("it broke");
  let isClosed = false;
  const failing: typeof starter = async (context) => {
    const started = await starter(context);
    const close = () => {
      isClosed = true;
    };
    context.shutdown.register({ name: "files", phase: "close stores", close });
    context.fail(failure);
    return started;
  };
  const daemons = new LocalDaemons({ ...storage, monitors: [{ config, starter: failing }] });
  await expect(daemons.start(REGION)).rejects.toBe(failure);
  await expect(daemons.stop()).rejects.toBe(failure);
  expect(isClosed).toBe(true);
});

test("a fatal OSD error is reported by waitForClean and stop", async () => {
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
  await expect.poll(state).toBe("it broke");
  await expect(daemons.stop()).rejects.toThrow("it broke");
});

test("waitForClean times out with the reason", async () => {
  const daemons = new LocalDaemons(await createMemoryStorage({ osds: 2 }));
  await daemons.start(REGION);
  await daemons.killOsd(1);
  await expect(daemons.waitForClean(100)).rejects.toThrow("not clean after 100 ms: ");
  await daemons.stop();
});

test("pending and new calls reject after stop", async () => {
  const daemons = new LocalDaemons(await createMemoryStorage({ osds: 1 }));
  await daemons.start(REGION);
  await daemons.killOsd(0);
  const waiting = expect(daemons.waitForClean(30_000)).rejects.toThrow(/has stopped/);
  await daemons.stop();
  await waiting;
  await expect(daemons.startOsd(0)).rejects.toThrow(/has stopped/);
});

test("startOsd rejects if the OSD is killed during startup", async () => {
  const daemons = new LocalDaemons(await createMemoryStorage({ osds: 1 }));
  await daemons.start(REGION);
  await daemons.killOsd(0);
  const starting = expectRejection(daemons.startOsd(0), "INTERRUPTED", "osd.0");
  await daemons.killOsd(0);
  await starting;
  await daemons.startOsd(0);
  await daemons.stop();
});

/** Three OSDs, and three PGs. */
const MAP = osdMap({ tree: { racks: 1, hosts: 3, osds: 1 }, pools: { 1: { pgNum: 3 } } });
const ONE_DOWN = withOsd(MAP, 2, { up: false });

/** Builds an OSD that is primary for the given numbers of clean and unclean PGs. */
function osd({ map = MAP, isUp = true, clean = 1, unclean = 0 } = {}) {
  const primaries = [
    ...Array(clean).fill({ isClean: true }),
    ...Array(unclean).fill({ isClean: false }),
  ];
  const pgs = [{ primary: undefined }, ...primaries.map((primary) => ({ primary }))];
  return { map, isUp, pgs: pgs as unknown as PgRegistry };
}

test.each([
  ["all PGs are clean", [osd(), osd(), osd()], [], undefined],
  ["one PG has no primary", [osd(), osd({ clean: 0 }), osd()], [], "1 of 3 PGs are not clean"],
  ["one PG is recovering", [osd(), osd({ clean: 0, unclean: 1 }), osd()], [], "1 of 3 PGs"],
  [
    "one OSD has an older map",
    [osd(), osd({ map: { ...MAP, epoch: epoch(9) } }), osd()],
    [],
    "latest map",
  ],
  ["one OSD is not up yet", [osd(), osd({ isUp: false }), osd()], [], "latest map"],
  [
    "a killed OSD is not marked down yet",
    [osd(), osd({ clean: 2 })],
    [osdId(2)],
    "osd.2 is not marked down yet",
  ],
  [
    "a killed OSD's PGs have recovered",
    [osd({ map: ONE_DOWN }), osd({ map: ONE_DOWN, clean: 2 })],
    [osdId(2)],
    undefined,
  ],
  [
    "a killed OSD's PGs have not recovered",
    [osd({ map: ONE_DOWN }), osd({ map: ONE_DOWN })],
    [osdId(2)],
    "killed: 2",
  ],
  ["all OSDs are killed", [], [osdId(0)], "no OSD is running"],
])("%s", (_, running, killed, why) => {
  const reason = whyNotClean({ running, killed });
  if (why === undefined) expect(reason).toBeUndefined();
  else expect(reason).toContain(why);
});
