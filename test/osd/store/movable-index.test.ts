import { expect, test } from "vitest";
import type { MovableIndex } from "../../../osd/store/movable-index.ts";
import { NO_DISK_FAULTS } from "../../sim/engine/disk.ts";
import { listKeys, prepareMove, put, TwoDevices } from "./movable-index-cases.ts";

const KEYS = Array.from({ length: 1100 }, (_, at) => `${1000 + at}`);

function withIndex(body: (host: TwoDevices, index: MovableIndex) => Promise<void>) {
  const host = new TwoDevices(1);
  const run = async () => {
    const index = await host.start();
    await index.batch(KEYS.map(put));
    await body(host, index);
  };
  return host.waitFor(run());
}

/** Calls `action` once, as soon as the marker exists. */
function onMarker({ disk: { files } }: TwoDevices, action: () => void): void {
  files.observers.add(function observe() {
    if (files.find("/hdd/index-moved") && files.observers.delete(observe)) action();
  });
}

test.each(["/ssd", "/hdd"])(
  "a move to %s is durable, with the writes made meanwhile",
  async (target) => {
    for (let seed = 0; seed < 5; seed++) {
      const host = new TwoDevices(seed);
      const { work, check } = await host.waitFor(prepareMove(host, target));
      await host.waitFor(work());
      host.disk.files.losePower(0);
      await host.waitFor(check(true));
    }
  },
);

test("follows the free space of both devices, without flapping", () =>
  withIndex(async (host, index) => {
    for (const [ssd, hdd, device] of [
      [0.75, 0.9, "/hdd"],
      [0.65, 0.9, "/ssd"],
      [0.75, 0.9, "/ssd"],
      [0.82, 0.96, "/ssd"],
      [0.82, 0.9, "/hdd"],
    ] as const) {
      Object.assign(host.usedShares, { "/ssd": ssd, "/hdd": hdd });
      await index.relocate();
      expect([host.listCopies(), await listKeys(index)]).toEqual([[device], KEYS]);
    }
  }));

test("abandons a move if the device fills meanwhile", () =>
  withIndex(async (host, index) => {
    await index.relocate(async () => {
      host.usedShares["/ssd"] = 0.75;
    });
    expect([host.listCopies(), await listKeys(index)]).toEqual([["/hdd"], KEYS]);
  }));

test("a scan that began before a move finishes after it", () =>
  withIndex(async (_, index) => {
    const scan = index.iterate({});
    await scan.next();
    const move = index.relocate();
    while (!index.isMoved) await index.batch([put("new")]);
    let count = 1;
    for await (const _record of scan) count += 1;
    await move;
    expect(count).toBe(KEYS.length);
  }));

test("refuses writes after a commit whose outcome is unknown", () =>
  withIndex(async (host, index) => {
    onMarker(host, () => host.disk.setFaults({ ...NO_DISK_FAULTS, syncErrorChance: 1 }));
    await expect(index.relocate()).rejects.toMatchObject({ code: "EIO" });
    host.disk.setFaults(NO_DISK_FAULTS);
    await expect(index.batch([put("new")])).rejects.toMatchObject({ code: "EIO" });
    expect(await listKeys(await host.start())).toEqual(KEYS);
  }));

test("a start syncs the marker of a process that died", () =>
  withIndex(async (host, index) => {
    await new Promise<void>((resolve) => {
      onMarker(host, resolve);
      void index.relocate();
    });
    await (await host.start()).batch([put("new")]);
    host.disk.files.losePower(0);
    expect(await listKeys(await host.start())).toContain("new");
  }));
