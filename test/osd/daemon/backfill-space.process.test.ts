/** Backfill onto a small disk, with real OSDs and a real controller (invariant O16). */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { Reservations } from "../../../osd/daemon/reservations.ts";
import type { Primary } from "../../../osd/pg/primary.ts";
import { Backfill } from "../../../osd/pg/recovery/backfill.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { positionsOfPg } from "../../../osd/store/position.ts";
import { createMemoryObjectStore } from "../store/memory-object-store.ts";
import { OsdFixture } from "./osd-fixture.ts";

const POLL = { timeout: 30_000 };
const OBJECT_BYTES = 300_000;
const PG_OBJECTS = 60;
const TARGET = osdId(3);

/**
 * Fills a pool on three OSDs. The fourth has the capacity for 100 of its objects or fragments.
 * Each object ends with a hole of `holeBytes`.
 */
async function start({
  isErasure = false,
  holeBytes = 0,
  pgNum = 1,
  otherPercent = (_stored: number): number => 0,
}) {
  const fixture = await OsdFixture.start();
  onTestFinished(() => fixture.stop());
  const run = (line: string) => fixture.cluster.json(...line.split(" "));
  for (const id of [0, 1, 2]) await fixture.startOsd(osdId(id));
  await expect.poll(() => [...fixture.osds.values()].every(({ osd }) => osd.isUp), POLL).toBe(true);
  const { pool } = (
    await run(`pool create data ${pgNum} --yes ${isErasure ? "--erasure 2+1" : "--size 3"}`)
  ).found;
  await run("pool set data pg_autoscale_mode off");
  const untilClean = () => expect.poll(() => fixture.isClean(pool, pgNum), POLL).toBe(true);
  await untilClean();
  const client = await fixture.client();
  const write = async (object: string, length: number, size = length) => {
    const steps: ObjectStep[] = [{ type: "writeFull", length }];
    if (size > length) steps.push({ type: "truncate", size });
    const result = await client.operate({ pool, object }, steps, { data: Buffer.alloc(length) });
    expect(result.type).toBe("done");
  };
  const dataBytes = OBJECT_BYTES * (isErasure ? 2 : 1);
  for (let index = 0; index < PG_OBJECTS; index++)
    await write(`o${index}`, dataBytes, dataBytes + holeBytes);
  const store = await createMemoryObjectStore();
  const countStored = async (on: ObjectStore = store) => {
    const listed = await on.list({ pool, limit: 1_000, ...positionsOfPg({ seed: 0 }, 1) });
    return listed.filter(({ size }) => size >= OBJECT_BYTES).length;
  };
  const disk = { otherPercent };
  store.space = async () => {
    const stored = await countStored();
    return {
      totalBytes: 100 * OBJECT_BYTES,
      usedBytes: (stored + disk.otherPercent(stored)) * OBJECT_BYTES,
    };
  };
  fixture.stores.set(TARGET, store);
  await run("cluster flag set nobackfill");
  const addOsd = async (id: number) => {
    await fixture.startOsd(osdId(id));
    await expect.poll(() => fixture.osds.get(osdId(id))?.osd.isUp, POLL).toBe(true);
    await run(`osd set ${id} --weight 0.001`);
  };
  await addOsd(TARGET);
  await run("osd out 0 --force");
  const readCodes = async () =>
    (await run("health")).checks.map(({ code }: { code: string }) => code);
  const untilRefused = () => expect.poll(readCodes, POLL).toContain("PG_BACKFILL_FULL");
  const untilDone = async () => {
    await expect.poll(() => countStored(), POLL).toBe(PG_OBJECTS);
    await untilClean();
  };
  const untilQueried = async (count: number) => {
    const check = vi.spyOn(Backfill.prototype, "checkSpace");
    onTestFinished(() => check.mockRestore());
    await expect.poll(() => check.mock.calls.length, POLL).toBeGreaterThanOrEqual(count);
  };
  return { fixture, run, disk, write, addOsd, countStored, untilRefused, untilQueried, untilDone };
}

test.each([false, true])("a PG waits until it fits (erasure coding: %s)", async (isErasure) => {
  const cluster = await start({ isErasure, otherPercent: () => 37 });
  await cluster.run("cluster flag unset nobackfill");
  await cluster.untilRefused();
  expect(await cluster.countStored()).toBe(0);
  await cluster.write("new", 1);
  cluster.disk.otherPercent = () => 29;
  await cluster.untilDone();
});

test.each([false, true])(
  "backfill stops if another program takes the space, and resumes (erasure coding: %s)",
  async (isErasure) => {
    const cluster = await start({ isErasure, otherPercent: (stored) => (stored > 0 ? 45 : 0) });
    // Without the target's reports, the map cannot stop the backfill.
    const { controller } = assertDefined(cluster.fixture.osds.get(TARGET), "the target").osd
      .membership;
    const request = controller.request.bind(controller);
    vi.spyOn(controller, "request").mockImplementation(async (message, options) =>
      message.type === "stats" ? new Promise(() => {}) : request(message, options),
    );
    await cluster.run("cluster flag unset nobackfill");
    await cluster.untilRefused();
    expect(await cluster.countStored()).toBeLessThanOrEqual(46);
    await cluster.write("new", 1);
    // Only the rest of the PG fits.
    cluster.disk.otherPercent = () => 29;
    await cluster.untilDone();
    for (const { osd } of cluster.fixture.osds.values())
      for (const { local } of osd.pgs) expect(local.damage.faults).toBe(0);
  },
);

describe("a rebuild that cannot finish", () => {
  const OTHER_PERCENT = 37;

  async function startRebuild(failed: readonly number[]) {
    const cluster = await start({ pgNum: 32, otherPercent: () => OTHER_PERCENT });
    for (const id of failed) await cluster.fixture.stopOsd(osdId(id));
    const countDown = () =>
      failed.filter((id) => !cluster.fixture.osds.get(TARGET)?.osd.map.osds.get(osdId(id))?.up);
    await expect.poll(countDown, POLL).toEqual(failed);
    await cluster.run("cluster flag unset nobackfill");
    const isSettled = () => {
      const pgs = [...cluster.fixture.osds.values()].flatMap(({ osd }) => [...osd.pgs]);
      const primaries = pgs.flatMap(({ primary }) => primary ?? []);
      const isDone = ({ phase, peers }: Primary) =>
        phase === "active" && peers.every(({ isComplete }) => isComplete);
      return primaries.filter((each) => each.isBackfillTooFull || isDone(each)).length === 32;
    };
    await expect.poll(isSettled, POLL).toBe(true);
    return { ...cluster, usedPercent: OTHER_PERCENT + (await cluster.countStored()) };
  }

  test("stops at the nearfull ratio, and passes it once it can finish (O27)", async () => {
    const cluster = await startRebuild([0]);
    expect(cluster.usedPercent).toBeGreaterThan(78);
    expect(cluster.usedPercent).toBeLessThanOrEqual(85);
    cluster.disk.otherPercent = () => 28;
    await cluster.untilDone();
  });

  test("continues to the backfillfull ratio for PGs with no redundancy left (O27)", async () => {
    const { usedPercent } = await startRebuild([0, 1]);
    expect(usedPercent).toBeGreaterThan(85);
    expect(usedPercent).toBeLessThanOrEqual(90);
  });
});

describe("a PG whose holes exceed the disk", () => {
  const holeBytes = 9 * OBJECT_BYTES;

  test("waits only until its data fits", async () => {
    const cluster = await start({ holeBytes, otherPercent: () => 37 });
    await cluster.run("cluster flag unset nobackfill");
    await cluster.untilRefused();
    expect(await cluster.countStored()).toBe(0);
    cluster.disk.otherPercent = () => 29;
    await cluster.untilDone();
  });

  test("fits once clients have turned data into holes", async () => {
    const cluster = await start({ holeBytes, otherPercent: () => 37 });
    await cluster.run("cluster flag unset nobackfill");
    await cluster.untilRefused();
    for (let index = 0; index < PG_OBJECTS; index++)
      await cluster.write(`o${index}`, 1, OBJECT_BYTES + holeBytes);
    cluster.disk.otherPercent = (stored) => 37 - stored;
    await cluster.untilDone();
  });

  test("resumes only if the rest of its data fits", async () => {
    const cluster = await start({ holeBytes, otherPercent: (stored) => (stored > 0 ? 45 : 0) });
    await cluster.run("cluster flag unset nobackfill");
    await cluster.untilRefused();
    const stored = await cluster.countStored();
    cluster.disk.otherPercent = () => 32;
    await cluster.untilQueried(4);
    expect(await cluster.countStored()).toBe(stored);
    cluster.disk.otherPercent = () => 29;
    await cluster.untilDone();
  });

  test("is not reported as sparse before the feature is enabled", async () => {
    const cluster = await start({ holeBytes });
    for (const { osd } of cluster.fixture.osds.values())
      vi.spyOn(osd.map.features, "has").mockImplementation((name) => name !== "release-0-4");
    await cluster.run("cluster flag unset nobackfill");
    await cluster.untilRefused();
    expect(await cluster.countStored()).toBe(0);
  });
});

test("a full target does not hold up a new disk", async () => {
  const cluster = await start({ otherPercent: () => 37 });
  await cluster.addOsd(4);
  await cluster.run("osd out 1 --force");
  await cluster.run("cluster flag unset nobackfill");
  await expect
    .poll(() => cluster.countStored(cluster.fixture.stores.get(osdId(4))), POLL)
    .toBe(PG_OBJECTS);
  await cluster.untilRefused();
  expect(await cluster.countStored()).toBe(0);
});

test("an older primary, which never asks about space, gets no reservation", async () => {
  const cluster = await start({ otherPercent: () => 37 });
  const check = vi.spyOn(Backfill.prototype, "checkSpace").mockResolvedValue(true);
  onTestFinished(() => check.mockRestore());
  await cluster.run("cluster flag unset nobackfill");
  const hasTried = async () => check.mock.calls.length > 2 || (await cluster.countStored()) > 0;
  await expect.poll(hasTried, POLL).toBe(true);
  expect(await cluster.countStored()).toBe(0);
  cluster.disk.otherPercent = () => 0;
  await cluster.untilDone();
});

test("a reservation holds its bytes until it is released or its interval ends", async () => {
  const reservations = new Reservations(() => 9, realClock);
  const space = { bytes: 60, maxBytes: () => 100 };
  const ended = new Set<string>();
  const acquire = (pg: string) => reservations.acquire(pg, () => !ended.has(pg), 0, space);
  expect([await acquire("a"), await acquire("a"), await acquire("b")]).toEqual([true, true, false]);
  reservations.release("a");
  expect(await acquire("b")).toBe(true);
  ended.add("b");
  expect(await acquire("c")).toBe(true);
});
