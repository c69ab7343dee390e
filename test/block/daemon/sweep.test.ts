import { expect, test, vi } from "vitest";
import {
  PendingWorkSweep,
  SWEEP_INTERVAL_MS,
  VOLUMES_PER_SWEEP,
} from "../../../block/daemon/sweep.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { until } from "../nbd/server-fixture.ts";
import { MemoryCluster } from "../volume/memory-cluster.ts";

const SIGNS_OF_LIFE = ["lockSequence", "collectFrom", "flattenFrom"] as const;

test.each(SIGNS_OF_LIFE)("finishes abandoned work, but not while %s advances", async (field) => {
  const volumes = new MemoryCluster().connect();
  const { catalog } = volumes;
  for (const name of ["abandoned", "active", "idle"]) await volumes.create(name, { size: 512 });
  await volumes.remove("abandoned");
  await volumes.remove("active");
  const clock = new FakeClock();
  const scheduled = vi.spyOn(clock, "after");
  const sweep = new PendingWorkSweep({ volumes, jobs: createJobRunner(clock), log: SILENT_LOG });
  const sweepOnce = async (): Promise<string[]> => {
    await catalog.update({ name: "active" }, (volume) => {
      return { ...volume, [field]: (volume[field] ?? 0) + 1 };
    });
    scheduled.mockClear();
    clock.advance(SWEEP_INTERVAL_MS);
    await until(() => expect(scheduled).toHaveBeenCalled());
    const names: string[] = [];
    for await (const { name } of catalog.list()) names.push(name);
    return names;
  };
  expect(await sweepOnce()).toEqual(["abandoned", "active", "idle"]);
  expect(await sweepOnce()).toEqual(["active", "idle"]);
  await sweep.stop();
});

test.each([1, 3])(
  "probes one of %i pages per sweep, and reaches the last volume",
  async (pages) => {
    const volumes = new MemoryCluster().connect();
    const { catalog } = volumes;
    await volumes.create("z", { size: 512 });
    const template = await catalog.require({ name: "z" });
    const attachments = [{ id: "a", label: "client", renewals: 0 }];
    for (let index = 1; index < pages * VOLUMES_PER_SWEEP; index++) {
      const name = `v${index}`;
      await catalog.transact(async ({ put }) => put({ ...template, name, id: name, attachments }));
    }
    await volumes.remove("z");
    const probes = vi.spyOn(volumes, "expireAttachments").mockResolvedValue();
    const clock = new FakeClock();
    const scheduled = vi.spyOn(clock, "after");
    const sweep = new PendingWorkSweep({ volumes, jobs: createJobRunner(clock), log: SILENT_LOG });
    for (let count = 1; count <= 2 * pages; count++) {
      clock.advance(SWEEP_INTERVAL_MS);
      await until(() => expect(scheduled).toHaveBeenCalledTimes(count + 1));
      expect(probes).toHaveBeenCalledTimes(count * VOLUMES_PER_SWEEP - Math.floor(count / pages));
    }
    expect(await catalog.read("z")).toBeUndefined();
    await sweep.stop();
  },
);

test("reports a failing volume, also in sweeps that skip it, until its work is done", async () => {
  const volumes = new MemoryCluster().connect();
  await volumes.create("a", { size: 512 });
  await volumes.remove("a");
  // Each attempt takes the lock, so the next sweep skips the volume.
  const fault = vi.spyOn(volumes, "finishPendingWork").mockImplementation(async (ref) => {
    await volumes.catalog.update(ref, (old) => ({ ...old, lockSequence: old.lockSequence + 1 }));
    throw new Error("corrupt page");
  });
  const clock = new FakeClock();
  const scheduled = vi.spyOn(clock, "after");
  const publish = vi.fn();
  new PendingWorkSweep({ volumes, jobs: createJobRunner(clock, { publish }), log: SILENT_LOG });
  const sweep = async (times: number) => {
    for (let count = 0; count < times; count++) {
      scheduled.mockClear();
      clock.advance(SWEEP_INTERVAL_MS);
      await until(() => expect(scheduled).toHaveBeenCalled());
    }
  };
  await sweep(9);
  const details = [expect.stringContaining("volume a: corrupt page")];
  expect(publish.mock.calls).toEqual([[[{ code: "JOB_FAILED", count: 1, details }]]]);
  fault.mockRestore();
  await sweep(2);
  expect(publish).toHaveBeenLastCalledWith([]);
});
