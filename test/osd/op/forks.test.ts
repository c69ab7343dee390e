import { randomBytes } from "node:crypto";
import { describe, expect, test } from "vitest";
import {
  FORK_BLOCK_SIZE as BLOCK,
  encodeForks,
  FORK_ATTRIBUTE,
  MAX_FORK_SIZE,
  MAX_FORKS,
} from "../../../cluster/message/fork-index.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { EXTENT_BYTES } from "../../../osd/store/object-data.ts";
import { EMPTY_OBJECT, planFake } from "./fake-object.ts";
import { ForkedObject } from "./forked-object.ts";

const MIB = 1 << 20;
const CREATE: ObjectStep = { type: "createFork", id: 1, source: 0 };
const failure = (code: string) => ({ type: "failed", failure: { code } });
/** Visits each of 256 blocks once, in a scattered order. */
const scatter = (step: number) => ((step * 101) % 256) * BLOCK;

async function createChain(size: number, length: number): Promise<ForkedObject> {
  const object = new ForkedObject(randomBytes(size));
  for (let id = 1; id <= length; id++)
    await object.write(id, id - 1, scatter(id) % size, randomBytes(BLOCK));
  return object;
}

describe("O18: an operation changes only its own fork", () => {
  test("a write to a shared block leaves the other forks alone", async () => {
    const object = await createChain(4 * BLOCK, 2);
    await object.write(2, 2, 100, randomBytes(BLOCK));
    await object.write(0, 0, 3 * BLOCK + 1, randomBytes(10));
    await object.write(3, 1, 2 * BLOCK, randomBytes(3 * BLOCK));
    await object.verify();
  });

  test("steps that name no fork use the original", async () => {
    const object = await createChain(2 * BLOCK, 1);
    expect(await object.operate([{ type: "stat" }])).toMatchObject({
      results: [{ size: 2 * BLOCK }],
    });
    await object.operate([{ type: "remove" }]);
    await object.verify([1]);
    for (const step of [{ type: "stat" }, { type: "writeFull", length: 0 }] as const)
      expect(await object.operate([step])).toMatchObject(failure("NOT_FOUND"));
    expect((await object.operate([{ type: "assertExists" }])).type).toBe("read");
    await object.operate([{ type: "removeForks" }]);
    expect(object.stored).toBeUndefined();
  });

  test("truncated bytes do not reappear", async () => {
    const object = await createChain(2 * BLOCK, 1);
    await object.change(1, 1, [{ type: "truncate", size: 10 }]);
    await object.write(1, 1, BLOCK + 5, randomBytes(1));
    await object.verify();
  });

  test("creating a fork again discards its earlier changes", async () => {
    const object = await createChain(4 * BLOCK, 1);
    await object.write(1, 0, 0, randomBytes(BLOCK));
    await object.verify();
    expect(object.usedSlots).toBe(5);
  });

  test("invalid operations are refused", async () => {
    const object = await createChain(BLOCK, 1);
    const setXattr = (name: string): ObjectStep => {
      return { type: "setAttributes", attributes: new Map([[name, Uint8Array.of(1)]]) };
    };
    const operations: ObjectStep[][] = [
      [setXattr(FORK_ATTRIBUTE)],
      [{ type: "removeAttributes", names: [FORK_ATTRIBUTE] }],
      [CREATE, setXattr("x")],
      [CREATE, { type: "useFork", id: 0 }],
      [{ type: "createFork", id: 1, source: 1 }],
      [CREATE, { type: "truncate", size: MAX_FORK_SIZE + 1 }],
      [{ type: "remove" }, { type: "writeFull", length: 0 }],
    ];
    for (const steps of operations)
      expect(await object.operate(steps)).toMatchObject(failure("INVALID"));
    expect(await object.write(5, 5, 0, randomBytes(1))).toBe("NOT_FOUND");
    expect(await object.write(5, 4, 0, randomBytes(1))).toBe("NOT_FOUND");
  });

  test("an index that does not match the data is an error", async () => {
    const beyond = encodeForks([{ id: 0, size: BLOCK, slots: Uint16Array.of(7) }]);
    for (const index of [beyond, beyond.subarray(0, -1)]) {
      const object = { ...EMPTY_OBJECT, attributes: new Map([[FORK_ATTRIBUTE, index]]) };
      const plan = await planFake(object, [{ type: "read", offset: 0, length: 1 }]);
      expect(plan).toMatchObject(failure("INVALID"));
    }
  });
});

describe("O19: forks cost their changed blocks", () => {
  test("forking with a whole block reads nothing", async () => {
    const object = await createChain(MIB, 1);
    expect(object.cost).toEqual({ reads: 0, writtenBytes: BLOCK });
    expect(object.storedBytes).toBe(MIB + BLOCK);
  });

  test("removing forks returns their space, also on a full OSD", async () => {
    const object = await createChain(64 * BLOCK, 20);
    expect(await object.operate([{ type: "remove" }])).toMatchObject({ allowedWhenFull: true });
    expect(object.cost).toEqual({ reads: 0, writtenBytes: 0 });
    object.models.delete(0);
    for (let step = 1; step < 20; step++) {
      await object.remove((step * 7) % 20);
      expect(object.storedBytes / BLOCK - 64).toBeLessThanOrEqual(
        ((object.usedSlots - 64) * 4) / 3,
      );
      await object.verify();
    }
    expect(object.storedBytes).toBe(64 * BLOCK);
    expect(await object.operate([{ type: "createFork", id: 21, source: 20 }])).toMatchObject({
      allowedWhenFull: false,
      payload: [],
    });
  });

  test("packing does not fill the holes of a sparse object", async () => {
    const object = new ForkedObject(Buffer.alloc(60 * BLOCK).fill(1, 50 * BLOCK, 51 * BLOCK));
    await object.write(1, 0, BLOCK, randomBytes(BLOCK));
    await object.remove(0);
    expect(object.cost.writtenBytes).toBe(2 * BLOCK);
    await object.verify();
  });

  test("a compacted object has no zero blocks, and later frees the rest of its history", async () => {
    const object = new ForkedObject(Buffer.alloc(60 * BLOCK).fill(1, 59 * BLOCK));
    for (const id of [1, 2]) await object.write(id, id - 1, BLOCK, randomBytes(BLOCK));
    object.isNearlyFull = true;
    await object.remove(0);
    expect(object.storedBytes).toBe(3 * BLOCK);
    await object.verify();
    object.isNearlyFull = false;
    await object.remove(1);
    expect(object.storedBytes).toBe(2 * BLOCK);
    await object.verify();
  });

  test("a chunk of the newest fork takes at most three reads", async () => {
    const object = new ForkedObject(randomBytes(MIB));
    for (let id = 1; id <= 12; id++) {
      const steps = Array.from({ length: 32 }, (_, step): ObjectStep => {
        return { type: "write", offset: scatter(id * 32 + step), length: BLOCK };
      });
      await object.change(id, id - 1, steps, randomBytes(32 * BLOCK));
      await object.verify([id], EXTENT_BYTES, EXTENT_BYTES);
      expect(object.cost.reads).toBeLessThanOrEqual(3);
    }
    await object.verify();
  });

  test("an object with much history takes no further writer, but still a restore", async () => {
    const object = new ForkedObject(randomBytes(MIB));
    for (const id of [1, 2]) await object.write(id, id - 1, 0, randomBytes(MIB));
    expect(await object.write(3, 2, 0, randomBytes(1))).toBe("FORK_LIMIT");
    expect(await object.change(3, 0, [])).toBeUndefined();
    expect(await object.write(3, 3, 0, randomBytes(MIB))).toBeUndefined();
    await object.verify();
  });

  test("the number of forks is limited", async () => {
    const object = new ForkedObject(randomBytes(1));
    for (let id = 1; id < MAX_FORKS; id++) expect(await object.change(id, 0, [])).toBeUndefined();
    expect(await object.change(MAX_FORKS, 0, [])).toBe("FORK_LIMIT");
  });
});
