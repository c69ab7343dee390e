import { describe, expect, test } from "vitest";
import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import type { PgOrder } from "../../../../cluster/message/osd-op.ts";
import { messageSize } from "../../../../cluster/net/outgoing.ts";
import { osdRegistry } from "../../../../osd/message/peer-messages.ts";
import { scrubRange } from "../../../../osd/pg/scrub/scrub.ts";
import { PgCopy } from "../../../../osd/pg/state/local-pg.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { ledStat } from "../led-stat.ts";
import { PgWorld, type Three } from "../pg-world.ts";
import { changeOf, POOL, putObject } from "../stored-objects.ts";

/** Other data than was written, in the same version: what a disk or a bug can do that no checksum tells. */
async function spoil(world: PgWorld, osd: OsdId, name: string, data: string): Promise<void> {
  const store = world.osds.get(osd)?.store;
  if (store === undefined) throw new Error("it does not run");
  const object = await world.result(store.open(world.keyOf(name)));
  const change = changeOf({
    data: Buffer.from(data),
    ...(object.head && { version: object.head.version }),
  });
  await world.result(
    store.commit({ lane: "spoilt", changes: [{ object, change, payload: Buffer.from(data) }] }),
  );
  object.close();
}

async function scrub(world: PgWorld, order: PgOrder) {
  const { leader } = world;
  const before = leader?.scrubbing?.last;
  await world.result(leader?.order(order) ?? Promise.reject(new Error("no leader")));
  await world.until("a scrub", () => leader?.scrubbing?.last !== before);
  return leader?.scrubbing?.last;
}

test("what a copy tells of a stretch fits into a message, however many long names it has there", async () => {
  const store = await createMemoryObjectStore();
  const names = Array.from({ length: 2_500 }, (_, index) => `${index}`.padEnd(2_000, "x"));
  await Promise.all(names.map((name) => putObject(store, name, {})));
  const all = { from: EMPTY_BYTES, until: undefined };
  const objects = await scrubRange({ store }, new PgCopy({ pool: POOL, seed: 0 }), all, false);
  const message = { type: "scrubbed", objects } as const;
  expect(messageSize(osdRegistry, { message })).toBeGreaterThan(2_000_000);
});

describe("a scrub", () => {
  test("finds nothing where copies are equal", async () => {
    const world = await PgWorld.start({ osds: 3 });
    for (let index = 0; index < 40; index++) await world.put(`o${index}`, "one");
    expect(await scrub(world, "deep-scrub")).toMatchObject({
      objects: 40,
      repaired: 0,
      inconsistentCount: 0,
    });
  });

  test("repairs what differs from most, the primary's copy, too", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const [first, second] = world.acting as Three;
    for (const name of ["a", "b"]) await world.put(name, "one");
    await spoil(world, first, "a", "bad");
    await spoil(world, second, "b", "bad");
    // Only a deep one reads data.
    expect(await scrub(world, "scrub")).toMatchObject({ repaired: 0, inconsistentCount: 0 });
    expect(await scrub(world, "deep-scrub")).toMatchObject({ repaired: 2, inconsistentCount: 0 });
    expect([await world.dataOn(first, "a"), await world.dataOn(second, "b")]).toEqual([
      "one",
      "one",
    ]);
  });

  test.each<PgOrder>(["scrub", "deep-scrub"])(
    "repairs what the disk has lost of objects that are in memory: %s",
    async (order) => {
      const world = await PgWorld.start({ osds: 3 });
      const [first, second] = world.acting as Three;
      for (const name of ["a", "b"]) await world.put(name, "one");
      for (const [osd, name] of [
        [first, "a"],
        [second, "b"],
      ] as const) {
        await world.allStored(osd);
        await world.damageHead(osd, name);
        expect(await world.dataOn(osd, name)).toBe("one");
      }
      expect(await scrub(world, order)).toMatchObject({ repaired: 2, inconsistentCount: 0 });
      expect(await scrub(world, order)).toMatchObject({ repaired: 0, inconsistentCount: 0 });
    },
  );

  test("lists what nobody can decide, until a person says that the primary is right", async () => {
    const world = await PgWorld.start({ osds: 2, size: 2 });
    const [first, second] = world.acting as Three;
    await world.put("a", "one");
    await spoil(world, second, "a", "bad");
    const found = await scrub(world, "deep-scrub");
    expect(found?.inconsistent.map(({ object }) => object)).toEqual(["a"]);
    expect(ledStat(world).states).toContain("inconsistent");
    expect(await scrub(world, "repair")).toMatchObject({ repaired: 1, inconsistentCount: 0 });
    expect([await world.dataOn(first, "a"), await world.dataOn(second, "a")]).toEqual([
      "one",
      "one",
    ]);
  });
});
