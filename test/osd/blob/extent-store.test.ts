import { expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { ExtentStore } from "../../../osd/blob/extent-store.ts";
import {
  type ChangedData,
  changeData,
  EXTENT_BYTES,
  NO_DATA,
  type ObjectData,
} from "../../../osd/store/object-data.ts";

const SIZE = 3 * EXTENT_BYTES;

/** What is read from it is damaged as often as it says. */
class DamagingStore extends MemoryStore {
  damages: ("flipped" | "missing" | "unreadable")[] = [];
  readCount = 0;

  override async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    this.readCount += 1;
    const damage = this.damages.shift();
    if (damage === "unreadable") throw new ClusterError("STORE_FAILED", "a bad sector");
    const bytes = await super.get(key);
    if (damage === "flipped" && bytes !== undefined) bytes[0] = (bytes[0] ?? 0) ^ 1;
    return damage === "missing" ? undefined : bytes;
  }
}

class Stage {
  readonly disk = new DamagingStore();
  readonly extents = new ExtentStore(this.disk);
  #next = 1;

  change(old: ObjectData, offset: number, length: number): ChangedData {
    const change = { keeps: SIZE, size: SIZE, writes: [{ offset, length }] };
    const payload = new Uint8Array(length).fill(this.#next);
    return changeData(old, change, payload, () => this.#next++);
  }

  /** An object of ones. */
  async write(): Promise<ObjectData> {
    const { data, made } = this.change(NO_DATA, 0, SIZE);
    await this.extents.write(made);
    return data;
  }

  async read(data: ObjectData, offset: number, end: number): Promise<number[] | "damaged"> {
    const parts = await this.extents.readRange("pieces" in data ? data.pieces : [], offset, end);
    return parts === "damaged" ? parts : parts.flatMap((part) => [...part]);
  }
}

test.each([
  [["flipped"], [1, 1]],
  [["missing"], [1, 1]],
  [["unreadable"], [1, 1]],
  [["flipped", "flipped"], "damaged"],
  [["missing", "missing"], "damaged"],
  [["unreadable", "flipped"], "damaged"],
] as const)(
  "an extent that is read as %j is read again, and then gives %j",
  async (damages, expected) => {
    const stage = new Stage();
    const data = await stage.write();
    stage.disk.damages = [...damages];
    expect(await stage.read(data, 0, 2)).toEqual(expected);
    expect(await stage.read(data, 0, 2)).toEqual([1, 1]);
  },
);

test("bytes are read across extents and holes", async () => {
  const stage = new Stage();
  const change = {
    keeps: 0,
    size: SIZE,
    writes: [
      { offset: 5, length: 1 },
      { offset: EXTENT_BYTES, length: 2 },
    ],
  };
  let next = 1;
  const { data } = changeData(NO_DATA, change, Buffer.of(7, 8, 9), () => next++);
  expect(await stage.read(data, 4, 7)).toEqual([0, 7, 0]);
  expect(await stage.read(data, EXTENT_BYTES - 1, EXTENT_BYTES + 3)).toEqual([0, 8, 9, 0]);
  expect(await stage.read(data, 2 * EXTENT_BYTES, 2 * EXTENT_BYTES + 1)).toEqual([0]);
});

const unexpected = (): void => {
  throw new Error("nothing is damaged");
};

test("a patched extent can be read before its old bytes are", async () => {
  const stage = new Stage();
  const first = stage.change(await stage.write(), 1, 1);
  for (const patch of first.patches) stage.extents.patch(patch, unexpected);
  const second = stage.change(first.data, 2, 1);
  for (const patch of second.patches) stage.extents.patch(patch, unexpected);
  const early = stage.read(second.data, 0, 4);
  const patchedTwice = [1, 4, 5, 1];
  await Promise.all([stage.extents.write(first.made), stage.extents.write(second.made)]);
  expect(await early).toEqual(patchedTwice);
  expect(await stage.read(second.data, 0, 4)).toEqual(patchedTwice);
});

test("what is patched onto damage is damaged, which is told, and the rest of the object is not", async () => {
  const stage = new Stage();
  const old = await stage.write();
  stage.disk.damages = ["flipped", "flipped"];
  const { data, made, patches } = stage.change(old, 1, 1);
  let isTold = false;
  for (const patch of patches) {
    stage.extents.patch(patch, () => {
      isTold = true;
    });
  }
  await stage.extents.write(made);
  expect(isTold).toBe(true);
  expect(await stage.read(data, 0, 4)).toBe("damaged");
  expect(await stage.read(data, EXTENT_BYTES, EXTENT_BYTES + 1)).toEqual([1]);
});

test("an extent that was just read is not read again for a change of a part of it", async () => {
  const stage = new Stage();
  const data = await stage.write();
  await stage.read(data, 0, 1);
  await stage.read(data, EXTENT_BYTES, EXTENT_BYTES + 1);
  const readCounts: number[] = [];
  for (const offset of [EXTENT_BYTES + 1, 1]) {
    const { data: changed, made, patches } = stage.change(data, offset, 1);
    stage.disk.readCount = 0;
    for (const patch of patches) stage.extents.patch(patch, () => expect.unreachable());
    await stage.extents.write(made);
    readCounts.push(stage.disk.readCount);
    expect(await stage.read(changed, offset - 1, offset + 1)).toEqual([1, 3 + readCounts.length]);
  }
  expect(readCounts).toEqual([0, 1]);
});
