/**
 * Directed tests of the OSD's disk and clock invariants (R3 to R6). Randomized crash tests and the
 * handling of each kind of corruption are in test/osd/store.
 */
import { describe, expect, test, vi } from "vitest";
import { present } from "../../cluster/base/assert.ts";
import { textOf, utf8 } from "../../cluster/base/bytes.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { type OsdId, poolId } from "../../cluster/base/ids.ts";
import { keyOf, patternOf, writeWhole } from "../conformance/object-store-suite.ts";
import { PgWorld, READ, type Three, type Two } from "../osd/pg/pg-world.ts";
import { StoreMachine } from "../osd/store/sim-object-store.ts";

describe("R3: data is on the disk before anything names it", () => {
  const LARGE = patternOf(300_000, 1);

  /** Power fails at some moment of a large write. */
  async function afterPowerFailure(seed: number): Promise<string> {
    const machine = new StoreMachine(seed, { writeMsMean: 1, syncMsMean: 1 });
    const before = await machine.open();
    const object = await machine.settle(before.open(keyOf("a")));
    void writeWhole(before, object, LARGE);
    await machine.scheduler.run(() => false, machine.scheduler.nowMs + (seed % 20) / 5);
    machine.disk.crash();
    const store = await machine.open();
    const found = await machine.settle(store.open(keyOf("a")));
    if (found.head === undefined) return "nothing";
    const data = await machine.settle(store.read(found, 0, LARGE.byteLength));
    return data === "damaged" ? data : "all";
  }

  async function fates(): Promise<ReadonlySet<string>> {
    const seeds = Array.from({ length: 60 }, (_, seed) => seed);
    return new Set(await Promise.all(seeds.map((seed) => afterPowerFailure(seed))));
  }

  test("a power failure leaves all of an object or nothing", async () => {
    expect(await fates()).toEqual(new Set(["nothing", "all"]));
  });
});

describe("R4: an OSD trusts nothing that it reads", () => {
  /** Flips a bit of what the disk has of a text. */
  async function flip(world: PgWorld, osd: OsdId, text: string): Promise<void> {
    const { meta, extents } = present(world.disks.get(osd), "a disk");
    let count = 0;
    for (const store of [meta, extents]) {
      for await (const [key, value] of store.iterate({})) {
        const at = Buffer.from(value).indexOf(text);
        if (at === -1) continue;
        value[at] = (value[at] as number) ^ 1;
        await world.result(store.batch([{ type: "put", key, value }]));
        count += 1;
      }
    }
    expect(count).toBe(1);
  }

  /** A bit flips on the disk of a primary, which has nothing of the object in memory any more. */
  async function readFlipped(size: number): Promise<string> {
    const world = await PgWorld.start({ osds: 3 });
    const [first] = world.acting as Three;
    await world.put("a", "right".padEnd(size, "."));
    await world.restart(first);
    await world.untilClean();
    await flip(world, first, "right");
    return (await world.get("a")).slice(0, 5);
  }

  const PLACES = [
    ["the row of a small object", 10],
    ["an extent of a large one", 100_000],
  ] as const;

  test.each(PLACES)("where %s changed, the object comes from another OSD", async (_, size) => {
    expect(await readFlipped(size)).toBe("right");
  });

  /** A bit flips where the database keeps its last batches, and it skips one of them. Which entries of a PG's log are there then. */
  async function entriesAfterFlip(seed: number): Promise<string> {
    const machine = new StoreMachine(seed);
    const before = await machine.open();
    for (const entry of ["1", "2", "3"]) {
      const row = { type: "put", key: utf8(entry), value: utf8("an entry") } as const;
      await machine.settle(before.commit({ lane: "a PG", rows: [row] }));
      // Sometimes the journal has the batches alone, sometimes all have them.
      if (seed % 2 === 0) await machine.settle(before.list({ pool: poolId(1), limit: 1 }));
    }
    expect(machine.disk.damageRecord()).toBe(true);
    machine.disk.crash();
    const found: string[] = [];
    const read = async (): Promise<void> => {
      const store = await machine.begin();
      for await (const [key] of store.scanRows({ gte: utf8("1") })) found.push(textOf(key));
    };
    const outcome = await machine.settle(read().catch((error: unknown) => error));
    return isClusterError(outcome) ? outcome.code : found.join(" ");
  }

  async function logs(): Promise<ReadonlySet<string>> {
    const seeds = Array.from({ length: 50 }, (_, seed) => seed);
    return new Set(await Promise.all(seeds.map((seed) => entriesAfterFlip(seed))));
  }

  test("a store that lost a batch from the middle is refused, so no PG has a log with a hole", async () => {
    expect(await logs()).toEqual(new Set(["STORE_CORRUPT", "1 2", "1 2 3"]));
  });
});

describe("R5: a write that failed is never answered", () => {
  /** One of two members cannot write, and the other one is gone when a write was acknowledged. */
  async function afterFailedWrite(failing: 0 | 1, isToldSo: boolean): Promise<string> {
    const world = await PgWorld.start({ osds: 2, size: 2, minSize: 1 });
    const members = world.acting as Two;
    const [full, other] = [members[failing] as OsdId, members[1 - failing] as OsdId];
    await world.put("a", "old");
    const { store } = present(world.osds.get(full), "an OSD that runs");
    const commit = vi.spyOn(store, "commit");
    if (isToldSo) commit.mockRejectedValue(new ClusterError("STORE_FULL", "the disk is full"));
    else commit.mockResolvedValue();
    // What ends a real process.
    vi.spyOn(world, "fail").mockImplementation(() => world.stop(full));
    await world.put("a", "new");
    world.stop(full);
    world.stop(other);
    await world.restart(full);
    const reading = world.operate("a", READ);
    await world.pass(5_000);
    await world.restart(other);
    return (await world.result(reading)).text;
  }

  const FAILING = [
    ["primary", 0],
    ["replica", 1],
  ] as const;

  test.each(FAILING)("a %s that cannot write ends, and the other goes on", async (_, failing) => {
    expect(await afterFailedWrite(failing, true)).toBe("new");
  });

  test.each(FAILING)(
    "if a %s takes it for written, an acknowledged write is gone",
    async (_, failing) => {
      expect(await afterFailedWrite(failing, false)).toBe("old");
    },
  );
});

describe("R6: a lease runs out also while its holder is stopped", () => {
  /** A primary stands still for 6 s while another one takes its place, and then finds a read before it hears of that. */
  async function readAfterStop(isOwnDeadlineKept: boolean): Promise<string | undefined> {
    const world = await PgWorld.start({ osds: 3 });
    const [first, ...others] = world.acting as Three;
    const { life, leases, map } = present(world.osds.get(first), "an OSD that runs");
    await world.put("a", "old");
    await world.pass(200);
    life.stop();
    world.cutOff(first);
    await world.pass(5_000);
    world.markDown(first);
    await world.put("a", "new");
    const reading = world.ask(first, "a", READ);
    await world.pass(1_000);
    if (!isOwnDeadlineKept) {
      const { epoch } = map;
      for (const osd of others) leases.took(osd, life.nowMs(), { epoch, saved: epoch });
    }
    life.resume();
    return (await world.result(reading))?.text;
  }

  test("a read that waited for it is not answered", async () => {
    expect(await readAfterStop(true)).toBeUndefined();
  });

  test("moved by the time for which it was stopped, as deadlines of others are, it serves what is old", async () => {
    expect(await readAfterStop(false)).toBe("old");
  });
});
