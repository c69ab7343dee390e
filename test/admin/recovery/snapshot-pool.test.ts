import { expect, test } from "vitest";
import { partName, SnapshotPool } from "../../../admin/recovery/snapshot-pool.ts";
import type { ObjectOperator } from "../../../client/whole-object.ts";
import { epoch, poolId } from "../../../cluster/base/ids.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";

/** Keeps the attributes of each object, and no data. */
class MemoryPool {
  readonly objects = new Map<string, ReadonlyMap<string, Uint8Array>>();
  removalsLeft = Infinity;

  async operate({ object }: { object: string }, steps: readonly ObjectStep[]) {
    for (const step of steps)
      if (step.type === "setAttributes") this.objects.set(object, step.attributes);
    const attributes = this.objects.get(object);
    if (attributes === undefined) return { type: "failed", failure: { code: "NOT_FOUND" } };
    if (steps.some(({ type }) => type === "remove")) {
      if (this.removalsLeft-- === 0) throw new Error("interrupted");
      this.objects.delete(object);
    }
    return { type: "done", results: [{ type: "attributes", attributes }] };
  }
}

test.each([2, 3])(
  "reusing a slot finishes a removal that stopped after %i parts",
  async (count) => {
    const memory = new MemoryPool();
    const pool = new SnapshotPool(memory as unknown as ObjectOperator, poolId(1));
    const add = (zxid: number) => {
      const download = {
        zxid,
        async *[Symbol.asyncIterator]() {
          yield Buffer.from("snapshot");
        },
      };
      return pool.add(download, { createdMs: zxid, mapEpoch: epoch(1) }, 1, REAL_MACHINE);
    };
    await add(1);
    for (const part of [1, 2, 3]) memory.objects.set(partName(0, part), new Map());
    memory.removalsLeft = count;
    await expect(add(2)).rejects.toThrow("interrupted");
    expect(await pool.list()).toMatchObject([{ zxid: 2 }]);
    await add(3);
    expect([...memory.objects.keys()]).toEqual([partName(0, 0)]);
  },
);
