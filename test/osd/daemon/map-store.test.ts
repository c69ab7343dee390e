import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { BASELINE } from "../../../cluster/map/features.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { EPOCHS_KEPT, loadIncrementals, loadMap } from "../../../osd/daemon/map-store.ts";
import { loadStoredState } from "../../../osd/daemon/stored-state.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { applyStep, EDIT_NAMES, startMap } from "../../cluster/map/random-edits.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { type PublishedMap, publishEpoch } from "../pg/pg-cluster.ts";
import { createMemoryObjectStore } from "../store/memory-object-store.ts";

function applyEdit(map: OsdMap, edit: string, seed: number): PublishedMap | undefined {
  return publishEpoch(map, applyStep(map, { edit, seed }));
}

/**
 * Persists the epochs, reloading the MapStore every `restartEvery` epochs. Returns the largest
 * batch size.
 */
async function persist(
  store: ObjectStore,
  epochs: Iterable<PublishedMap>,
  restartEvery: number,
): Promise<number> {
  let { mapStore } = await loadMap(store);
  let [count, size] = [0, 0];
  for (const { map, record } of epochs) {
    const records = mapStore.writesFor(map, record);
    size = Math.max(size, records.length);
    await store.commit({ sequencer: "map", records });
    count += 1;
    if (count % restartEvery === 0) ({ mapStore } = await loadMap(store));
  }
  return size;
}

describe("a restarted OSD loads its last map", () => {
  test("after any sequence of changes", async () => {
    const step = fc.tuple(fc.constantFrom(...EDIT_NAMES), fc.nat());
    await fc.assert(
      fc.property(
        fc.array(step, { maxLength: 12 }),
        fc.integer({ min: 1, max: 5 }),
        async (steps, restartEvery) => {
          const store = await createMemoryObjectStore();
          const epochs: PublishedMap[] = [{ map: startMap(), record: undefined }];
          for (const [edit, seed] of steps) {
            const published = applyEdit((epochs.at(-1) as PublishedMap).map, edit, seed);
            if (published !== undefined) epochs.push(published);
          }
          await persist(store, epochs, restartEvery);
          const { map } = await loadMap(store);
          const last = (epochs.at(-1) as PublishedMap).map;
          expect([map?.epoch, map?.digest]).toEqual([last.epoch, last.digest]);
        },
      ),
      { numRuns: 30 },
    );
  });

  test("from a recent checkpoint, and keeps a bounded history before it", async () => {
    const store = await createMemoryObjectStore();
    const epochs: PublishedMap[] = [{ map: startMap(), record: undefined }];
    for (let seed = 0; epochs.length < 650; seed++) {
      const published = applyEdit((epochs.at(-1) as PublishedMap).map, "blocklist", seed);
      if (published !== undefined) epochs.push(published);
    }
    // At most: the new incremental, a checkpoint, and the removal of the oldest incremental.
    expect(await persist(store, epochs, 170)).toBe(3);
    const history = epochs.slice(-EPOCHS_KEPT).map(({ map }) => map.epoch);
    expect((await loadIncrementals(store)).map(({ epoch }) => epoch)).toEqual(history);
    const { map, mapStore } = await loadMap(store);
    expect(map?.digest).toBe(epochs.at(-1)?.map.digest);
    // The history is no longer consecutive after a gap, so it is dropped.
    await store.commit({ sequencer: "map", records: mapStore.writesFor(startMap(), undefined) });
    expect(await loadIncrementals(store)).toEqual([]);
  });

  test("after a gap in the epochs", async () => {
    const store = await createMemoryObjectStore();
    const first = startMap();
    const second = applyEdit(first, "blocklist", 1) as PublishedMap;
    const third = applyEdit(second.map, "blocklist", 2) as PublishedMap;
    const snapshots = [first, third.map].map((map) => ({ map, record: undefined }));
    await persist(store, snapshots, 1);
    expect((await loadMap(store)).map?.digest).toBe(third.map.digest);
  });
});

test("loadMap returns no map for an empty store and rejects a corrupt one", async () => {
  const store = await createMemoryObjectStore();
  expect((await loadMap(store)).map).toBeUndefined();
  const key = Uint8Array.of(0x6d, 0);
  await store.commit({
    sequencer: "map",
    records: [{ type: "put", key, value: Uint8Array.of(1, 2, 3) }],
  });
  await expect(loadMap(store)).rejects.toMatchObject({ code: "STORE_CORRUPT" });
});

test("loadMap tolerates a corrupt incremental only if the checkpoint covers it", async () => {
  const store = await createMemoryObjectStore();
  const map = startMap();
  await persist(store, [{ map, record: undefined }], 1);
  const scanRecords = store.scanRecords.bind(store);
  const corruptEpoch = (epoch: number) =>
    vi.spyOn(store, "scanRecords").mockImplementation(async function* (range) {
      yield* scanRecords(range);
      yield [Uint8Array.of(0x6d, 1, 0, 0, 0, 0, 0, 0, 0, epoch), undefined];
    });
  corruptEpoch(map.epoch);
  expect((await loadMap(store)).map?.digest).toBe(map.digest);
  corruptEpoch(map.epoch + 1);
  await expect(loadMap(store)).rejects.toMatchObject({ code: "STORE_CORRUPT" });
});

test("an OSD refuses to start if its newest map lacks a baseline feature", async () => {
  const store = await createMemoryObjectStore();
  const load = () => loadStoredState(store, realClock, SILENT_LOG);
  const enable = (map: OsdMap, count: number) =>
    assertDefined(
      publishEpoch(map, { ...map, features: new Set(BASELINE.slice(0, count)) }),
      "an epoch",
    );
  await persist(store, [{ map: EMPTY_MAP, record: undefined }], 1);
  expect((await load()).map?.epoch).toBe(0);
  const unfinished = enable(EMPTY_MAP, BASELINE.length - 1);
  await persist(store, [unfinished], 1);
  await expectRejection(load(), "UPGRADE_UNFINISHED");
  await persist(store, [enable(unfinished.map, BASELINE.length)], 1);
  expect((await load()).map?.epoch).toBe(2);
});
