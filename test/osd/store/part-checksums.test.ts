/** Small reads of large extents, on the simulated file system (invariant D20). */
import { afterEach, expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import { GATEWAY_APPLICATION } from "../../../cluster/map/pool-info.ts";
import { CRC32C } from "../../../cluster/wire/crc.ts";
import { FileReader } from "../../../osd/blob/file-reader.ts";
import { PartitionedBlobStore } from "../../../osd/blob/partitioned-blob-store.ts";
import { encodeHead, type StoredHead } from "../../../osd/store/head-record.ts";
import { EXTENT_BYTES } from "../../../osd/store/object-data.ts";
import type { ReadMode } from "../../../osd/store/object-store.ts";
import { PART_BYTES, selectPartChecksumPools } from "../../../osd/store/part-checksums.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { changeOf, commitChange, keyOf } from "../../harness/conformance/object-store-suite.ts";
import { FileStoreHost } from "./file-store-host.ts";

const KEY = keyOf("object");
const TAIL_BYTES = 100;
const SIZE = EXTENT_BYTES + 3 * PART_BYTES + TAIL_BYTES;

afterEach(() => vi.restoreAllMocks());

async function start({ hasParts = true } = {}) {
  const host = new FileStoreHost(1);
  const prng = createPrng(1);
  const model = Buffer.alloc(SIZE);
  let store = await host.waitFor(host.startOpen());
  store.partChecksumPools = new Set(hasParts ? [KEY.pool] : []);
  let object = await host.waitFor(store.open(KEY));
  const diskReads = vi.spyOn(FileReader.prototype, "read");
  const write = async (offset: number, length: number, keepBytes = SIZE) => {
    const data = randomBytes(prng, length);
    model.fill(0, keepBytes).set(data, offset);
    const change = changeOf(1, { size: SIZE, keepBytes, writes: [{ offset, length }] });
    await host.waitFor(commitChange(store, object, change, data));
    await host.waitFor(store.list({ pool: KEY.pool, limit: 1 }));
  };
  await write(0, SIZE, 0);
  return {
    write,
    head: () => object.head as StoredHead,
    /** Compares the data with the model, and returns the sizes of the disk reads, largest first. */
    async read(offset: number, length: number, mode?: ReadMode) {
      diskReads.mockClear();
      const parts = await host.waitFor(store.readParts(object, offset, length, mode));
      if (parts === "corrupt") return parts;
      expect(Buffer.concat(parts).equals(model.subarray(offset, offset + length))).toBe(true);
      return diskReads.mock.calls.map(([, , bytes]) => bytes).sort((left, right) => right - left);
    },
    async checkAndRestart() {
      await host.waitFor(store.close());
      expect([await host.runFsck(), host.repairs]).toEqual([[], []]);
      store = await host.waitFor(host.startOpen());
      object = await host.waitFor(store.open(KEY));
    },
  };
}

function damageBlobs(damage: (bytes: Uint8Array) => Uint8Array): void {
  const { read } = PartitionedBlobStore.prototype;
  vi.spyOn(PartitionedBlobStore.prototype, "read").mockImplementation(async function (
    this: PartitionedBlobStore,
    number,
    slice,
  ) {
    const bytes = await read.call(this, number);
    return bytes && damage(bytes).subarray(slice?.start, slice?.end);
  });
}

test.each([false, true])("a small read fetches only its parts; sealed: %s", async (isSealed) => {
  const { read, checkAndRestart } = await start();
  if (isSealed) await checkAndRestart();
  expect(await read(0, 4096, "unverified")).toEqual([PART_BYTES]);
  expect(await read(3 * PART_BYTES - 1, 2)).toEqual([2 * PART_BYTES]);
  expect(await read(EXTENT_BYTES - 1, 2)).toEqual([PART_BYTES, PART_BYTES]);
  expect(await read(SIZE - 1, 1)).toEqual([TAIL_BYTES]);
});

test("merged, overlaid and truncated extents are read in parts", async () => {
  const { read, write, checkAndRestart } = await start();
  await write(7, 200_000);
  await write(100_001, 70_000, 250_000);
  await write(10, 5);
  await checkAndRestart();
  expect(await read(0, 4096)).toEqual([PART_BYTES, 5]);
  expect(await read(100_000, 4096)).toEqual([PART_BYTES, PART_BYTES]);
  expect(await read(249_000, 4096)).toEqual([PART_BYTES]);
});

test("a write computes the CRC of each byte once", async () => {
  const { write } = await start();
  const { mock } = vi.spyOn(CRC32C, "compute");
  await write(0, SIZE);
  expect(mock.calls.reduce((sum, [bytes]) => sum + bytes.length, 0) / SIZE).toBeCloseTo(1, 1);
});

test.each<[string, (bytes: Uint8Array) => Uint8Array]>([
  ["overwritten", (bytes) => bytes.fill(0, PART_BYTES + 50, PART_BYTES + 54)],
  ["misplaced", (bytes) => bytes.copyWithin(PART_BYTES, 0, PART_BYTES)],
  ["truncated", (bytes) => bytes.subarray(0, PART_BYTES + 1)],
])("a part that is %s fails its own reads and any deep scrub", async (_, damage) => {
  const { read } = await start();
  damageBlobs(damage);
  expect(await read(PART_BYTES, 1)).toBe("corrupt");
  expect(await read(0, 1)).not.toBe("corrupt");
  expect(await read(0, 1, "stored")).toBe("corrupt");
});

test("a wrong part checksum does not make intact data unreadable", async () => {
  const { read, head } = await start();
  const { data } = head();
  const slice = "extentMap" in data ? data.extentMap[0]?.[0] : undefined;
  assertDefined(slice, "the first extent").extent.partCrcs = [1];
  expect(await read(0, 1)).toEqual([EXTENT_BYTES, PART_BYTES]);
});

test("other pools keep the previous format", async () => {
  const { read, head } = await start({ hasParts: false });
  expect([encodeHead(head())[0], await read(0, 1)]).toEqual([3, [EXTENT_BYTES]]);
});

test("part checksums skip the gateway's pools", () => {
  const map = buildOsdMap({ racks: 1, hosts: 3, osds: 1 }, { pools: [{ pgNum: 1 }] });
  const settings = assertDefined(map.poolSettings.get(KEY.pool), "the pool");
  const poolSettings = new Map([[KEY.pool, { ...settings, application: GATEWAY_APPLICATION }]]);
  expect([...selectPartChecksumPools(map)]).toEqual([KEY.pool]);
  expect([...selectPartChecksumPools({ ...map, poolSettings })]).toEqual([]);
});
