import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { memoryDisk } from "../../../osd/daemon/memory-disk.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { objectStoreSuite } from "../../conformance/object-store-suite.ts";

objectStoreSuite("a store on a disk in memory", async () => {
  const disk = memoryDisk("osd.0");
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

test("it knows whose it is, and who had it open before has it no more", async () => {
  const disk = memoryDisk("osd.0");
  const identity = await disk.claim("ours");
  const former = await disk.open(identity);
  await disk.record(identity, osdId(3));
  expect(await disk.claim("ours")).toEqual({ ...identity, osd: 3 });
  await disk.open(identity);
  const rows = [{ type: "delete", key: new Uint8Array([1]) }] as const;
  await expect(former.commit({ lane: "a", rows })).rejects.toMatchObject({ code: "STORE_CLOSED" });
});
