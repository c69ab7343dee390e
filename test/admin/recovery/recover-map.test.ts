import { afterEach, beforeEach, expect, test } from "vitest";
import { readStoredIncrementals } from "../../../admin/recovery/map-history.ts";
import type { OsdExtract } from "../../../admin/recovery/osd-extract.ts";
import {
  continueMap,
  EPOCH_MARGIN,
  mergeOsdMaps,
  type TreeAccess,
} from "../../../admin/recovery/recover-map.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { readNewestMap } from "../../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { applyRecord } from "../../../cluster/map/epoch-record.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { FakeCoordinator } from "../../cli/kelp-command.ts";
import { startMap } from "../../cluster/map/random-edits.ts";
import { uuidOf } from "../../harness/uuid-of.ts";
import { type PublishedMap, publishEpoch } from "../../osd/pg/pg-cluster.ts";

const keyring = new Keyring(new Uint8Array(32).fill(7));
const coordinator = FakeCoordinator.forEachTest();
let access: TreeAccess;
beforeEach(async () => {
  const client = openCoordinator({ coordinator: coordinator.address, keyring, ...REAL_MACHINE });
  access = { client, acl: client.aclFor(PATHS.map), machine: REAL_MACHINE };
  await initCluster(client, { id: "c", wallMs: 0 });
});
afterEach(() => access.client.close());

/** Returns epochs 1 to 9. Histories with different names differ from epoch 2 on. */
function createHistory(name = "main"): PublishedMap[] {
  const epochs: PublishedMap[] = [{ map: startMap(), record: undefined }];
  while (epochs.length < 9) {
    const { map } = assertDefined(epochs.at(-1), "an epoch");
    const blocklist = new Map(map.blocklist).set(`${name}:${map.epoch}`, 1);
    epochs.push(assertDefined(publishEpoch(map, { ...map, blocklist }), "a change"));
  }
  return epochs;
}
const HISTORY = createHistory();

/** An OSD at epoch `last` that has the incrementals after epoch `after`. */
function osdAt(osd: number, after: number, last: number, history = HISTORY): OsdExtract {
  return {
    cluster: "c",
    osd: osdId(osd),
    uuid: uuidOf(osd),
    recoveryZxid: 0,
    map: history[last - 1]?.map,
    incrementals: history.slice(after, last).flatMap(({ record }) => record ?? []),
    parts: [],
    close: async () => {},
  };
}

test("every OSD can follow the recovered history, epoch by epoch", async () => {
  const osds = [osdAt(0, 4, 9), osdAt(1, 1, 2), osdAt(2, 2, 5)];
  expect(await mergeOsdMaps(access, osds)).toMatchObject({ map: { epoch: 9 }, stranded: [] });
  expect(await continueMap(access)).toBe(9 + EPOCH_MARGIN + 1);
  const records = await readStoredIncrementals(access.client);
  const { map: newest } = await readNewestMap(access.client);
  let map = assertDefined(osds[1]?.map, "the oldest map");
  while (map.epoch < newest.epoch) {
    map = applyRecord(map, assertDefined(records.get(map.epoch + 1), "the next incremental"));
  }
  expect(map.digest).toBe(newest.digest);
  expect(map.poolIdMax).toBeGreaterThan(1_000);
  // Peering must assume that the last interval accepted writes.
  for (const info of map.osds.values()) expect(info).toMatchObject({ up: false, upThru: 9 });
});

test("takes the next step of a split, which an OSD may have taken already", async () => {
  const { map: before } = assertDefined(HISTORY.at(-1), "an epoch");
  const [pool, { pgNum }] = assertDefined([...before.pools][0], "a pool");
  const poolScaling = new Map([[pool, { pgNumTarget: 8 * pgNum, autoscale: true }]]);
  const last = assertDefined(publishEpoch(before, { ...before, poolScaling }), "a change");
  await mergeOsdMaps(access, [osdAt(0, 1, 10, [...HISTORY, last])]);
  await continueMap(access);
  const { map } = await readNewestMap(access.client);
  expect(map.pools.get(pool)).toMatchObject({ pgNum: 2 * pgNum, pgpNum: pgNum });
});

test("keeps the tree's map if it is newer than the OSDs'", async () => {
  await mergeOsdMaps(access, [osdAt(0, 1, 9)]);
  const merged = await mergeOsdMaps(access, [osdAt(1, 1, 3)]);
  expect(merged).toMatchObject({ map: { epoch: 9 }, stranded: [] });
});

test("reports an OSD whose next epochs are lost", async () => {
  const { stranded } = await mergeOsdMaps(access, [osdAt(0, 5, 9), osdAt(1, 1, 4)]);
  expect(stranded).toEqual([{ osd: 1, epoch: 4 }]);
});

test("refuses OSDs with different histories", async () => {
  const osds = [osdAt(0, 1, 9), osdAt(1, 1, 4, createHistory("fork"))];
  await expect(mergeOsdMaps(access, osds)).rejects.toThrow(/osd\.1 .* different histories/);
});
