import { expect, test } from "vitest";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { MapStore } from "../../../osd/daemon/map-store.ts";
import { checkRecoveries } from "../../../osd/daemon/stored-state.ts";
import { startMap } from "../../cluster/map/random-edits.ts";
import { createMemoryObjectStore } from "../store/memory-object-store.ts";

const IDENTITY = { cluster: "c", uuid: "u", osd: osdId(0) } as const;
const FIRST = { zxid: 100, mapEpoch: epoch(20) };
const SECOND = { zxid: 200, mapEpoch: epoch(150) };

async function check(mapEpoch: number, recoveryZxid: number, recoveries: (typeof FIRST)[]) {
  const store = await createMemoryObjectStore();
  const records = new MapStore([]).writesFor({ ...startMap(), epoch: epoch(mapEpoch) }, undefined);
  await store.commit({ sequencer: "map", records });
  return await checkRecoveries({ ...IDENTITY, recoveryZxid }, store, recoveries).then(
    (identity) => identity.recoveryZxid,
    (error) => error.code,
  );
}

test("an OSD joins the recoveries that continue its history", async () => {
  expect(await check(20, 0, [])).toBe(0);
  expect(await check(20, 0, [FIRST, SECOND])).toBe(200);
  expect(await check(150, 100, [FIRST, SECOND])).toBe(200);
  expect(await check(900, 200, [FIRST, SECOND])).toBe(200);
});

test("an OSD rejects monitors that a recovery has replaced", async () => {
  expect(await check(130, 100, [])).toBe("MAP_ROLLED_BACK");
  expect(await check(300, 200, [FIRST])).toBe("MAP_ROLLED_BACK");
});

test("an OSD that is past the recovered epoch starts without recording the recovery", async () => {
  expect(await check(21, 0, [FIRST])).toBe(0);
  expect(await check(300, 100, [FIRST, SECOND])).toBe(100);
});
