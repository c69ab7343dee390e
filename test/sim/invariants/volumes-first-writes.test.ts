/**
 * Advance intents and joined writes. Each script ends with the audit, which finds leaked objects and
 * intents. The writes bypass the model, and so avoid its hot ranges.
 */
import { describe, expect, test } from "vitest";
import {
  INTENT_EXPIRY_MS,
  MAX_LEAD,
  MAX_UNUSED_INTENTS,
} from "../../../block/volume/advance-intents.ts";
import { encodeIntent, ObjectMap, PAGE_OBJECTS } from "../../../block/volume/object-map.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { joinParts } from "../../block/volume/memory-cluster.ts";
import { MAX_SIZE, OBJECT_SIZE } from "../volumes/actor.ts";
import type { MemoryBackend, Request } from "../volumes/memory-backend.ts";
import { runInMemory, type Stage } from "../volumes/script.ts";

const QUARTER = OBJECT_SIZE / 4;
const PAGE_END = 2 * PAGE_OBJECTS;
/** Long enough for background operations to finish. */
const SETTLE_MS = 100;

const sequence = (from: number, until: number) =>
  Array.from({ length: until - from }, (_, step) => from + step);
const objects = (first: number, count = 1) => ({
  offset: first * OBJECT_SIZE,
  length: count * OBJECT_SIZE,
});

async function setUp({ start, sleep, backend }: Stage<MemoryBackend>, size = MAX_SIZE) {
  const { actor: server, node } = await start("client.server");
  const { actor: other } = await start("client.other");
  const volume = await other.create("a", size);
  const { attachment: disk } = await server.attach("a");
  const { client, pool } = other.connection;
  const write = (index: number, fill = 1, length = OBJECT_SIZE) =>
    disk.write(index * OBJECT_SIZE, Buffer.alloc(length, fill));
  return {
    node,
    other,
    volume,
    disk,
    write,
    async writeEach(indexes: readonly number[], fill = 1) {
      for (const index of indexes) await write(index, fill);
      await sleep(SETTLE_MS);
    },
    /** Returns the first byte of an object, as a new attachment reads it. */
    async readByte(index: number) {
      const { attachment } = await other.attach("a");
      const data = joinParts(await attachment.read(objects(index)));
      await attachment.close();
      return data[0];
    },
    async listIntents() {
      const map = new ObjectMap(client, await other.volumes.catalog.require(volume));
      const pages = await Array.fromAsync(map.scan(0, size / OBJECT_SIZE));
      return pages.flatMap(({ intents }) => intents.map(({ index }) => index));
    },
    async listObjects(prefix: string) {
      const names = (await client.list(pool)).objects.map(({ name }) => name);
      return names.filter((name) => name.startsWith(prefix));
    },
    async countMutations(prefix: string, body: () => Promise<unknown>) {
      let count = 0;
      backend.route = (request) => {
        if (request.isMutation && request.object.startsWith(prefix)) count += 1;
        request.deliver();
      };
      await body();
      return count;
    },
  };
}

type Fixture = Awaited<ReturnType<typeof setUp>>;

function withVolume(
  script: (fixture: Fixture, stage: Stage<MemoryBackend>) => Promise<void>,
  size?: number,
) {
  return () => runInMemory(async (stage) => await script(await setUp(stage, size), stage));
}

describe("B36: advance intents", () => {
  test(
    "sequential first writes share their intents, also after a snapshot",
    withVolume(async ({ other, writeEach, countMutations }) => {
      for (const fill of [1, 2]) {
        const count = await countMutations("map.", () => writeEach(sequence(10, 210), fill));
        expect(count).toBeLessThan(200 + 20);
        await other.snapshot("a");
      }
    }),
  );

  test(
    "scattered writes of several objects record only their own intents",
    withVolume(async ({ write, listIntents }, { sleep }) => {
      for (const step of sequence(0, 50))
        await write(10 + ((step * 37) % 101) * 8, 1, 4 * OBJECT_SIZE);
      await sleep(SETTLE_MS);
      expect(await listIntents()).toEqual([]);
    }),
  );

  test(
    "sequential forks record no intents",
    withVolume(async ({ other, write, listIntents }, { sleep }) => {
      await write(10, 1, 20 * OBJECT_SIZE);
      await other.snapshot("a");
      for (const index of sequence(10, 14)) await write(index, 2, QUARTER);
      await sleep(SETTLE_MS);
      expect(await listIntents()).toEqual([]);
    }),
  );

  test(
    "unused intents create no object or page, and end with the volume",
    withVolume(
      async ({ writeEach, listIntents, listObjects }) => {
        await writeEach(sequence(PAGE_END - 4, PAGE_END - 1));
        expect(await listIntents()).toEqual([PAGE_END - 1]);
        expect(await listObjects("data.")).toHaveLength(3);
        expect(await listObjects("map.")).toHaveLength(1);
        await writeEach(sequence(PAGE_END + 4, PAGE_END + 7));
        expect(await listIntents()).toEqual([PAGE_END - 1, PAGE_END + 7]);
      },
      (PAGE_END + 8) * OBJECT_SIZE,
    ),
  );

  test(
    "unused intents are bounded, for one run and for many",
    withVolume(async ({ write, writeEach, listIntents }) => {
      const writeRun = async (first: number) => {
        await write(first, 1, 32 * OBJECT_SIZE);
        await writeEach([first + 32, first + 33]);
      };
      await writeRun(10);
      expect(await listIntents()).toHaveLength(MAX_LEAD);
      for (const run of sequence(1, 12)) await writeRun(10 + run * 128);
      expect(await listIntents()).toHaveLength(MAX_UNUSED_INTENTS);
    }),
  );

  test.each<[string, (fixture: Fixture, stage: Stage<MemoryBackend>) => Promise<unknown>]>([
    ["a detach", ({ disk }) => disk.close()],
    ["a snapshot", ({ other }) => other.snapshot("a")],
    ["a pause of the writer", (_, { sleep }) => sleep(INTENT_EXPIRY_MS)],
    [
      "a detach from a full pool",
      ({ disk }, { backend }) => {
        backend.setFull({ data: true, omap: true });
        return disk.close().then(() => backend.setFull({ data: false, omap: false }));
      },
    ],
    [
      "a crash and a collection",
      async ({ node, other, volume }) => {
        node.crash("silence");
        node.start();
        await other.snapshot("a");
        await other.finish(volume);
      },
    ],
  ])("no unused intent is left after %s", (_, end) =>
    withVolume(async (fixture, stage) => {
      await fixture.writeEach([10, 11, 12]);
      expect(await fixture.listIntents()).toEqual(sequence(13, 19));
      await end(fixture, stage);
      expect(await fixture.listIntents()).toEqual([]);
      expect(await fixture.listObjects("data.")).toHaveLength(3);
    })(),
  );

  test(
    "a failed withdrawal is left to garbage collection",
    withVolume(async ({ disk, writeEach, listIntents }, { backend }) => {
      await writeEach([10, 11, 12]);
      backend.route = (request) =>
        request.object.startsWith("map.") ? request.refuse("UNFOUND") : request.deliver();
      await disk.close();
      backend.route = (request) => request.deliver();
      expect(await listIntents()).not.toEqual([]);
    }),
  );

  test(
    "a full pool refuses intents and allows discards",
    withVolume(async ({ other, disk, write, writeEach, listObjects }, { backend }) => {
      await write(10, 1, 20 * OBJECT_SIZE);
      await other.snapshot("a");
      await writeEach([10, 11, 12], 2);
      backend.setFull({ data: true, omap: true });
      for (const index of sequence(13, 24))
        await expect(write(index, 2)).rejects.toMatchObject({ code: "FULL" });
      await disk.discard(objects(10, 20));
      backend.setFull({ data: false, omap: false });
      expect(joinParts(await disk.read(objects(10, 20))).every((byte) => byte === 0)).toBe(true);
      expect(await listObjects("data.")).toHaveLength(40);
    }),
  );

  test(
    "a write with an advance intent deletes the version that it replaces",
    withVolume(async ({ other, write, writeEach, listObjects }) => {
      await write(10, 1, 8 * OBJECT_SIZE);
      await other.finish(await other.removeSnapshot("a", await other.snapshot("a")));
      await writeEach(sequence(10, 18), 2);
      expect(await listObjects("data.")).toHaveLength(8);
    }),
  );

  test(
    "a fork withdraws the advance intent, whose versions lack it",
    withVolume(async ({ other, write, writeEach, listIntents }) => {
      await write(13);
      await other.snapshot("a");
      await writeEach([10, 11, 12]);
      expect(await listIntents()).toContain(13);
      await write(13, 2, QUARTER);
      expect(await listIntents()).not.toContain(13);
      await write(13, 3);
    }),
  );

  test(
    "a write waits for the operation that records its intent",
    withVolume(async ({ node, other, volume, write, writeEach, readByte }, { backend, sleep }) => {
      let setsSeveralEntries = false;
      let held: Request | undefined;
      backend.onRequest = (steps) => {
        setsSeveralEntries = steps.some(
          (step) => step.type === "setOmapValues" && step.entries.length > 1,
        );
        return undefined;
      };
      backend.route = (request) => {
        if (setsSeveralEntries && held === undefined) held = request;
        else request.deliver();
      };
      await writeEach([10, 11, 12]);
      const writing = write(13, 7);
      await sleep(SETTLE_MS);
      assertDefined(held, "the request with the advance intents").deliver();
      await writing;
      await sleep(SETTLE_MS);
      node.crash("silence");
      node.start();
      await other.snapshot("a");
      await other.finish(volume);
      expect(await readByte(13)).toBe(7);
    }),
  );

  test(
    "an object with an entry in the top layer gets no advance intent",
    withVolume(async ({ other, volume, disk, write, writeEach, listIntents }) => {
      await write(14);
      await other.snapshot("a");
      await disk.discard(objects(14));
      // The leftovers of an interrupted write.
      const map = new ObjectMap(other.connection.client, volume);
      const orphan = { index: 15, layer: volume.layer + 1 };
      const { client } = other.connection;
      const entries = [encodeIntent(orphan)];
      await client.operate(map.pageAddress(0), [{ type: "setOmapValues", entries }]);
      await client.operate(map.dataAddress(orphan), [{ type: "writeFull", length: 0 }]);
      await writeEach([10, 11, 12]);
      expect(await listIntents()).toEqual([13, 15, 16, 17, 18]);
      await disk.close();
      expect(await listIntents()).toEqual([15]);
      await other.volumes.catalog.update(volume, (old) => ({ ...old, collectFrom: 0 }));
    }),
  );

  test(
    "no advance intent is recorded while garbage collection could settle it",
    withVolume(async ({ other, volume, write, writeEach, listIntents }, { backend }) => {
      await write(5);
      const snapshot = await other.snapshot("a");
      await write(5, 2);
      await other.removeSnapshot("a", snapshot);
      const held: Request[] = [];
      backend.route = (request) =>
        request.object === `data.${volume.id}.5.1` ? held.push(request) : request.deliver();
      await writeEach([10, 11, 12]);
      expect(await listIntents()).toEqual([5]);
      backend.route = (request) => request.deliver();
      for (const request of held) request.deliver();
    }),
  );
});

describe("joined writes", () => {
  const writeQuarters = ({ disk }: Fixture, quarters: readonly number[]) =>
    quarters.map((each) => disk.write((40 + each) * QUARTER, Buffer.alloc(QUARTER, each + 1)));
  const readQuarters = async ({ disk }: Fixture) => {
    const data = joinParts(await disk.read(objects(10)));
    return sequence(0, 4).map((each) => data[each * QUARTER]);
  };

  test.each([
    { quarters: [0, 1, 2, 3], requestCount: 2, expected: [1, 2, 3, 4] },
    { quarters: [0, 1, 3], requestCount: 3, expected: [1, 2, 0, 4] },
    { quarters: [3, 2, 1], requestCount: 3, expected: [0, 2, 3, 4] },
  ])("only adjacent first writes are joined: $quarters", ({ quarters, requestCount, expected }) =>
    withVolume(async (fixture) => {
      const writeAll = () => Promise.all(writeQuarters(fixture, quarters));
      expect(await fixture.countMutations("data.", writeAll)).toBe(requestCount);
      expect(await readQuarters(fixture)).toEqual(expected);
    })(),
  );

  test(
    "a joined write is answered only with its request, and a late one is sent by itself",
    withVolume(async (fixture, { backend, sleep }) => {
      const [first, ...joined] = writeQuarters(fixture, [0, 1, 2]);
      const requests: Request[] = [];
      backend.route = (request) => {
        if (!request.object.startsWith("data.") || requests.push(request) !== 2) request.deliver();
      };
      await first;
      expect(await Promise.race([...joined, sleep(SETTLE_MS)])).toBeUndefined();
      await Promise.all(writeQuarters(fixture, [3]));
      requests[1]?.refuse("FULL");
      for (const write of joined) await expect(write).rejects.toMatchObject({ code: "FULL" });
      expect(await readQuarters(fixture)).toEqual([1, 0, 0, 4]);
    }),
  );
});
