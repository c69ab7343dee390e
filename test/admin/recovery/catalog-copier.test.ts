import { expect, test } from "vitest";
import { decodeBackup, loadBackup, storeBackup } from "../../../admin/recovery/catalog-backup.ts";
import {
  BACKUP_SOURCES,
  type BackupSource,
  CatalogCopier,
} from "../../../admin/recovery/catalog-copier.ts";
import { Catalog } from "../../../block/volume/catalog.ts";
import { answerProbe } from "../../../block/volume/liveness.ts";
import { createRecord, volumeRecord } from "../../../block/volume/record.ts";
import type { Subject } from "../../../client/damage.ts";
import { CATALOG_OBJECT, RECORDS_END } from "../../../client/record-catalog.ts";
import { decodeUtf8, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { withLostPgs } from "../../../cluster/map/lost-pgs.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { masterKeyRecord } from "../../../gateway/store/key-store.ts";
import { KEYRING, MapFixture } from "../../cluster/coordination/map-fixture.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { DATA_POOL, FakeClient, FakeCluster } from "../../gateway/store/fake-cluster.ts";

const ADDRESS = { pool: DATA_POOL, object: CATALOG_OBJECT };
const MAP = buildOsdMap({ racks: 1, hosts: 3, osds: 1 }, { pools: [{ id: DATA_POOL, pgNum: 1 }] });

/** The first character of each string is the version's ID, and the whole string is its material. */
function putKey(name: string, ...ids: string[]): ObjectStep {
  const versions = ids.map((id) => ({ id: id.charAt(0), createdMs: 0, wrapped: utf8(id) }));
  const value = encode(masterKeyRecord, { isEnabled: true, versions });
  return { type: "setOmapValues", entries: [{ key: utf8(name), value }] };
}

async function setUp(kind: Subject["kind"], source?: BackupSource) {
  const fixture = await MapFixture.start();
  const client = fixture.connect();
  const osds = new FakeClient(new FakeCluster(fixture.clock));
  // The fake cluster gives every object the same version.
  const version = { epoch: MAP.epoch, number: 0 };
  const reads = { pages: 0 };
  const operate: FakeClient["operate"] = async (...parameters) => {
    if (parameters[1].at(-1)?.type === "getRange") reads.pages += 1;
    const result = await osds.operate(...parameters);
    if (result.type === "failed" || result.results.at(-1)?.type !== "stat") return result;
    return {
      ...result,
      results: [...result.results.slice(0, -1), { type: "stat", size: 0, version }],
    };
  };
  const context = {
    client,
    keyring: KEYRING,
    log: fixture.log,
    map: () => MAP,
    openOsds: async () => ({ operate }),
  };
  const copier = new CatalogCopier(
    {
      ...source,
      ...ADDRESS,
      subject: { kind, name: "source" },
      role: "gateway",
      findPool: async () => DATA_POOL,
    },
    context,
  );
  const load = () => fixture.until(loadBackup(client, ADDRESS));
  const listBackup = async () =>
    decodeBackup(await load())?.entries.map(({ key }) => decodeUtf8(key));
  /** Changes the source, and returns the names in the backup after an update. */
  const change = async (...steps: ObjectStep[]) => {
    version.number += 1;
    await fixture.until(osds.operate(ADDRESS, steps).then(() => copier.update()));
    return await listBackup();
  };
  return { fixture, client, context, load, listBackup, change, copier, operate, reads };
}

test("a backup follows its source, and outlives it", async () => {
  const { change } = await setUp("catalog");
  expect(await change({ type: "stat" })).toBeUndefined();
  expect(await change(putKey("a"), putKey("b"))).toEqual(["a", "b"]);
  expect(await change({ type: "removeOmapKeys", keys: [utf8("a")] })).toEqual(["b"]);
  expect(await change({ type: "remove" })).toEqual(["b"]);
});

test("the backup of the volume catalog has no CHAP secret, heartbeat or corrupt record", async () => {
  const { change, load } = await setUp(
    "catalog",
    BACKUP_SOURCES.find(({ role }) => role === "nbd"),
  );
  const volume = createRecord(
    { name: "a", id: "a", pool: DATA_POOL, objectSize: 4096, size: 0 },
    0,
  );
  const initiators = new Map([["host", { access: "write", secret: "secret" } as const]]);
  const entries = [
    { key: utf8("a"), value: encode(volumeRecord, { ...volume, initiators }) },
    { key: RECORDS_END, value: utf8("nonce") },
  ];
  await change({ type: "setOmapValues", entries });
  const corrupt = entries.map(({ key, value }) => ({ key, value: value.subarray(0, -1) }));
  await change({ type: "setOmapValues", entries: corrupt });
  const values = decodeBackup(await load())?.entries.map(({ value }) => toHex(value));
  const redacted = new Map([["host", { access: "write", secret: "" } as const]]);
  expect(values).toEqual([toHex(encode(volumeRecord, { ...volume, initiators: redacted }))]);
});

test("a volume catalog is read again after every change except a probe", async () => {
  const { fixture, change, operate, reads } = await setUp("catalog");
  const client = { operate, waitForEpoch: async () => {} };
  const catalog = new Catalog({ client, findPool: () => DATA_POOL });
  const listAfter = (work: Promise<unknown>) =>
    fixture.until(work).then(() => change({ type: "stat" }));
  const volume = {
    ...createRecord({ name: "a", id: "a", pool: DATA_POOL, objectSize: 4096, size: 0 }, 0),
    attachments: [{ id: "guest", label: "guest", renewals: 1 }],
  };
  await change({ type: "create", isExclusive: true });
  expect(await listAfter(catalog.transact(async ({ put }) => put(volume)))).toEqual(["a"]);
  const { pages } = reads;
  const probed = answerProbe(catalog, volume, "guest");
  await listAfter(probed);
  expect(await probed).toMatchObject({
    revision: volume.revision + 1,
    attachments: [{ renewals: 2 }],
  });
  expect(reads.pages).toBe(pages);
  expect(await listAfter(catalog.transact(async (records) => records.delete("a")))).toEqual([]);
  expect(await listAfter(catalog.suspend().then(() => catalog.restore([volume])))).toEqual(["a"]);
});

test("an oversized catalog fails every update, and is read again only when it changes", async () => {
  const { fixture, change, copier, operate, reads } = await setUp("catalog");
  const keys = Array.from({ length: 33 }, (_, index) => utf8(`${index}`));
  const value = new Uint8Array(1 << 20);
  for (const key of keys)
    await fixture.until(operate(ADDRESS, [{ type: "setOmapValues", entries: [{ key, value }] }]));
  await expect(change(putKey("a"))).rejects.toMatchObject({ code: "OVERLOADED" });
  const { pages } = reads;
  await expect(fixture.until(copier.update())).rejects.toMatchObject({ code: "OVERLOADED" });
  expect(reads.pages).toBe(pages);
  expect(await change({ type: "removeOmapKeys", keys })).toEqual(["a"]);
});

test("a key store that has lost a key version is not copied until it is merged", async () => {
  const { change } = await setUp("key-store");
  await change(putKey("a", "1", "2"));
  expect(await change(putKey("a", "1", "3"), putKey("b", "4"))).toEqual(["a"]);
  expect(await change(putKey("a", "2", "1", "3"))).toEqual(["a", "b"]);
});

test.each([
  ["replaced", [putKey("a", "1 junk")]],
  ["shadowed", [putKey("a", "1 junk", "1")]],
  ["moved to another key", [putKey("a"), putKey("c", "1")]],
])("a key store is not copied after key material was %s", async (_, steps) => {
  const { change } = await setUp("key-store");
  await change(putKey("a", "1"));
  expect(await change(...steps, putKey("b", "2"))).toEqual(["a"]);
});

test("malformed entries in the key store do not stop the backup of other keys", async () => {
  const { change } = await setUp("key-store");
  const entries = [{ key: utf8("junk"), value: utf8("junk") }];
  const malformed = [
    { type: "setOmapValues", entries } as const,
    putKey("empty"),
    putKey("?", "1"),
  ];
  expect(await change(...malformed, putKey("a", "1"))).toEqual(["a"]);
});

test("a catalog is not copied while its PG is declared lost", async () => {
  const { change, context, listBackup } = await setUp("catalog");
  await change(putKey("a"));
  context.map = () => withLostPgs(MAP, [{ pool: DATA_POOL, seed: 0 }]);
  await expect(change({ type: "removeOmapKeys", keys: [utf8("a")] })).rejects.toMatchObject({
    code: "UNAVAILABLE",
  });
  expect(await listBackup()).toEqual(["a"]);
});

test("a large backup takes several transactions, which a deposed controller cannot undo", async () => {
  const { fixture, client, change, load, listBackup } = await setUp("catalog");
  const outdated = await load();
  const entries = Array.from({ length: 1_200 }, (_, index) => ({
    key: utf8(`${index}`),
    value: new Uint8Array(1_000),
  }));
  await change({ type: "setOmapValues", entries });
  await expect(fixture.until(storeBackup(client, outdated, []))).rejects.toMatchObject({
    code: "BADVERSION",
  });
  expect(await listBackup()).toHaveLength(entries.length);
});
