import { readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test, vi } from "vitest";
import { createMemoryDisk } from "../../../agent/testing/storage.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { directoryDisk } from "../../../osd/daemon/directory-disk.ts";
import { DiskWatchdog, HANG_TIMEOUT_MS } from "../../../osd/daemon/disk-watchdog.ts";
import { SpaceReclaimer } from "../../../osd/daemon/space-reclaimer.ts";
import type { ObjectStore, ReclaimOptions } from "../../../osd/store/object-store.ts";
import { objectStoreSuite } from "../../harness/conformance/object-store-suite.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

describe("DiskWatchdog", () => {
  const TICK_MS = 100;

  class Fixture {
    readonly failures: unknown[] = [];
    readonly probes: (() => void)[] = [];
    readonly watchdog = new DiskWatchdog(
      { commit: () => new Promise((resolve) => this.probes.push(resolve)) },
      (error) => this.failures.push(error),
    );

    /** `writtenEveryMs` is the interval at which the disk completes writes other than the probe. */
    async advance(durationMs: number, writtenEveryMs = Number.POSITIVE_INFINITY): Promise<void> {
      for (let passedMs = 0; passedMs < durationMs; passedMs += TICK_MS) {
        this.watchdog.tick(TICK_MS, Math.floor(passedMs / writtenEveryMs));
      }
      await Promise.resolve();
    }
  }

  test("keeps probing a slow disk without failing", async () => {
    const fixture = new Fixture();
    for (let round = 1; round < 5; round++) {
      await fixture.advance(HANG_TIMEOUT_MS);
      expect(fixture.probes).toHaveLength(round);
      fixture.probes.at(-1)?.();
      await Promise.resolve();
    }
    expect(fixture.failures).toEqual([]);
  });

  test("tolerates a stuck probe for as long as other writes complete", async () => {
    const fixture = new Fixture();
    await fixture.advance(HANG_TIMEOUT_MS / 2);
    expect(fixture.probes).toHaveLength(1);
    await fixture.advance(5 * HANG_TIMEOUT_MS, HANG_TIMEOUT_MS / 4);
    expect(fixture.failures).toEqual([]);
    await fixture.advance(2 * HANG_TIMEOUT_MS);
    expect(fixture.failures[0]).toMatchObject({ code: "STORE_FAILED" });
  });

  test("fails the OSD if the disk hangs", async () => {
    const fixture = new Fixture();
    await fixture.advance(2 * HANG_TIMEOUT_MS);
    expect(fixture.failures[0]).toMatchObject({ code: "STORE_FAILED" });
  });
});

describe("SpaceReclaimer", () => {
  /** Creates a reclaimer whose compaction rounds never finish. */
  function start(isAdmitting = true) {
    const sweep = vi.fn(async () => {});
    const rounds: ReclaimOptions[] = [];
    const events: string[] = [];
    const reclaimer = new SpaceReclaimer({
      store: { reclaim: (options) => new Promise(() => rounds.push(options)), sweep },
      scheduler: {
        admit: (_, signal) =>
          new Promise((resolve, reject) => {
            signal?.addEventListener("abort", () => reject(signal.reason));
            events.push("admit");
            if (isAdmitting) resolve({ hasClients: true, end: () => events.push("end") });
          }),
      },
      log: SILENT_LOG,
      fail: () => {},
    });
    return { reclaimer, rounds, events, sweep };
  }

  test("a running round stops being urgent once the disk has room", () => {
    const { reclaimer, rounds } = start();
    reclaimer.tick(3_000, { commits: 1, isUrgent: true, hasLeavingPg: false });
    reclaimer.tick(3_000, { commits: 2, isUrgent: false, hasLeavingPg: false });
    expect(rounds.map((round) => round.isUrgent())).toEqual([false]);
  });

  test.each([
    { isBusy: false, isUrgent: false, seconds: 1 },
    { isBusy: true, isUrgent: false, seconds: 1 },
    { isBusy: true, isUrgent: true, seconds: 1 },
  ])(
    "starts one round after $seconds s (busy: $isBusy, urgent: $isUrgent)",
    ({ isBusy, isUrgent, seconds }) => {
      const { reclaimer, rounds } = start();
      for (let second = 1; second <= 3 * seconds; second++) {
        reclaimer.tick(1_000, { commits: isBusy ? second : 0, isUrgent, hasLeavingPg: false });
        expect(rounds.map((round) => round.isUrgent())).toEqual(second < seconds ? [] : [isUrgent]);
      }
      expect(rounds[0]?.isIdle()).toBe(!isBusy);
    },
  );

  test("tells a running round that clients have resumed writing", () => {
    const { reclaimer, rounds } = start();
    reclaimer.tick(3_000, { commits: 0, isUrgent: false, hasLeavingPg: false });
    expect(rounds[0]?.isIdle()).toBe(true);
    reclaimer.tick(1_000, { commits: 1, isUrgent: false, hasLeavingPg: false });
    expect(rounds[0]?.isIdle()).toBe(false);
  });

  test("postpones optional cleaning until the last leaving PG has been removed", () => {
    const { reclaimer, rounds } = start();
    reclaimer.tick(60_000, { commits: 0, isUrgent: false, hasLeavingPg: true });
    expect(rounds[0]?.isIdle()).toBe(false);
    reclaimer.tick(3_000, { commits: 0, isUrgent: false, hasLeavingPg: false });
    expect(rounds[0]?.isIdle()).toBe(true);
  });

  test("on a full disk of 64 MB, one megabyte of writes starts a sweep", () => {
    const { reclaimer, sweep } = start();
    reclaimer.recordSpace({ totalBytes: 64e6, usedBytes: 64e6 }, 0.85);
    reclaimer.recordWrite(1e6);
    expect(sweep).toHaveBeenCalledOnce();
  });

  test("on a small disk, writes start a round, end its pauses and reveal new garbage", async () => {
    const { reclaimer, rounds, sweep } = start(false);
    reclaimer.recordSpace({ totalBytes: 8e12, usedBytes: 7e12 }, 0.75);
    reclaimer.recordWrite(1e9);
    expect(rounds).toEqual([]);
    reclaimer.recordSpace({ totalBytes: 4e8, usedBytes: 3e8, garbageBytes: 1e8 }, 0.75);
    reclaimer.recordWrite(1e7);
    await vi.waitUntil(() => rounds.length > 0);
    expect(rounds.map((round) => round.maxGarbageBytes?.())).toEqual([1e8]);
    const pause = rounds[0]?.throttle();
    reclaimer.recordWrite(1e7);
    await pause;
    expect([rounds.length, sweep.mock.calls.length]).toEqual([1, 2]);
  });

  test("runs each step of a round in its own turn", async () => {
    const { reclaimer, rounds, events } = start();
    reclaimer.tick(3_000, { commits: 0, isUrgent: false, hasLeavingPg: false });
    await rounds[0]?.throttle();
    await rounds[0]?.throttle();
    expect(events).toEqual(["admit", "end", "admit"]);
  });
});

describe("an OSD's disk", () => {
  test("a corrupt store fails to open, with replacement instructions", async () => {
    const directory = temporaryDirectory();
    const disk = directoryDisk(directory);
    const identity = await disk.claim("ours");
    await (await disk.open(identity)).close();
    const joined = await disk.record(identity, osdId(3));
    const meta = join(directory, "store", "meta");
    for (const name of await readdir(meta)) {
      if (name.startsWith("MANIFEST")) await writeFile(join(meta, name), "nothing");
    }
    expect(await disk.claim("ours")).toEqual(joined);
    await expect(disk.open(joined)).rejects.toMatchObject({
      code: "STORE_CORRUPT",
      message: expect.stringContaining("kelp disk replace 3"),
    });
  });

  objectStoreSuite("the object store of a memory disk", async () => {
    const disk = createMemoryDisk("osd.0");
    const identity = await disk.claim("ours");
    let store: ObjectStore | undefined;
    return {
      persistent: true,
      async open() {
        store = await disk.open(identity);
        return store;
      },
      dispose: async () => store?.close(),
    };
  });

  test("a memory disk keeps its identity and closes the previous store when reopened", async () => {
    const disk = createMemoryDisk("osd.0");
    const identity = await disk.claim("ours");
    const former = await disk.open(identity);
    await disk.record(identity, osdId(3));
    expect(await disk.claim("ours")).toEqual({ ...identity, osd: 3 });
    await disk.open(identity);
    const records = [{ type: "delete", key: new Uint8Array([1]) }] as const;
    await expect(former.commit({ sequencer: "a", records })).rejects.toMatchObject({
      code: "STORE_CLOSED",
    });
  });
});
