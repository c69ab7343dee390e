import { describe, expect, test, vi } from "vitest";
import {
  BackupDraft,
  decodeBackup,
  encodePartition,
  findBackupValue,
  loadBackup,
  salvageBackup,
  storeBackup,
} from "../../../admin/recovery/catalog-backup.ts";
import {
  BACKUP_SOURCES,
  type BackupSource,
  CatalogCopier,
} from "../../../admin/recovery/catalog-copier.ts";
import { Catalog } from "../../../block/volume/catalog.ts";
import { answerProbe } from "../../../block/volume/liveness.ts";
import { createRecord, volumeRecord } from "../../../block/volume/record.ts";
import {
  JOURNAL_ATTRIBUTE,
  JOURNAL_LENGTH,
  journalClass,
  journalKey,
  LAST_CHANGE_ATTRIBUTE,
} from "../../../client/class/catalog-journal.ts";
import { call } from "../../../client/class/class-method.ts";
import type { Subject } from "../../../client/damage.ts";
import { CATALOG_OBJECT, RECORDS_END } from "../../../client/record-catalog.ts";
import { decodeUtf8, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { HOUR_MS } from "../../../cluster/base/units.ts";
import { withLostPgs } from "../../../cluster/map/lost-pgs.ts";
import type { ObjectStep, OmapEntry } from "../../../cluster/message/osd-op.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import { encode, record, u53 } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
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

const KEY_WITHOUT_VERSIONS = encode(masterKeyRecord, { isEnabled: true, versions: [] });

/** Stores a backup as release 0.2 did: in 256 partitions, and without a checksum. */
async function storeLegacyBackup(client: ZooKeeperClient, path: string, names: string[]) {
  const entries = names.map((name) => ({ key: utf8(name), value: KEY_WITHOUT_VERSIONS }));
  const partitionOf = ({ key }: OmapEntry) => xxh64(key) % 256n;
  await ensurePath(client, path);
  for (const partition of new Set(entries.map(partitionOf))) {
    const data = encodePartition(entries.filter((entry) => partitionOf(entry) === partition));
    await client.create(`${path}/${partition}`, data);
  }
  await client.setData(path, encode(versioned(1, record({ createdMs: u53 })), { createdMs: 1 }));
}

async function setUp(kind: Subject["kind"], source?: BackupSource) {
  const fixture = await MapFixture.start();
  const client = fixture.connect();
  const cluster = new FakeCluster(fixture.clock);
  const osds = new FakeClient(cluster);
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
  return {
    fixture,
    client,
    context,
    load,
    listBackup,
    change,
    copier,
    operate,
    reads,
    cluster,
    osds,
  };
}

test("a backup follows its source, and outlives it", async () => {
  const { change } = await setUp("catalog");
  expect(await change({ type: "stat" })).toBeUndefined();
  expect(await change(putKey("a"), putKey("b"))).toEqual(["a", "b"]);
  expect(await change({ type: "removeOmapKeys", keys: [utf8("a")] })).toEqual(["b"]);
  expect(await change({ type: "remove" })).toEqual(["b"]);
});

test("the partitions that a copier has written retain only their own bytes", async () => {
  const { change, copier } = await setUp("catalog");
  await change(putKey("a"), putKey("b"));
  const partitions = [...(copier.backup?.partitions.values() ?? [])];
  expect(partitions.map((data) => data.buffer.byteLength - data.byteLength)).toEqual([0, 0]);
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
  const catalog = new Catalog({ client, findPool: () => DATA_POOL, bypassesJournal: true });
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

test("a forged journal does not remove a key from the backup", async () => {
  const { change } = await setUp("key-store");
  const journal = (digest: Uint8Array): ObjectStep[] => [
    call(journalClass.append, { names: ["a"], digest }),
    { type: "setAttributes", attributes: new Map([[LAST_CHANGE_ATTRIBUTE, digest]]) },
  ];
  await change(putKey("a", "1"), ...journal(utf8("1")));
  const removal: ObjectStep = { type: "removeOmapKeys", keys: [utf8("a")] };
  expect(await change(removal, ...journal(utf8("2")))).toEqual(["a"]);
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
  const entries = Array.from({ length: 200 }, (_, index) => ({
    key: utf8(`${index}`),
    value: new Uint8Array(1_000),
  }));
  await change({ type: "setOmapValues", entries });
  await expect(
    fixture.until(storeBackup(client, outdated, new BackupDraft())),
  ).rejects.toMatchObject({
    code: "BADVERSION",
  });
  expect(await listBackup()).toHaveLength(entries.length);
});

async function setUpVolumes(...names: string[]) {
  const setup = await setUp(
    "catalog",
    BACKUP_SOURCES.find(({ role }) => role === "nbd"),
  );
  const { operate, change } = setup;
  const access = { client: { operate, waitForEpoch: async () => {} }, findPool: () => DATA_POOL };
  const catalog = new Catalog(access);
  const create = (name: string, writer = catalog) =>
    writer.transact(async ({ put }) =>
      put(createRecord({ name, id: name, pool: DATA_POOL, objectSize: 4096, size: 0 }, 0)),
    );
  // The journal wraps after the first three transactions.
  const attributes = new Map([[JOURNAL_ATTRIBUTE, encode(u53, JOURNAL_LENGTH - 4)]]);
  await operate(ADDRESS, [{ type: "setAttributes", attributes }]);
  for (const name of names) await create(name);
  const update = async () => (await change({ type: "stat" }))?.join("");
  await update();
  return {
    ...setup,
    catalog,
    oldCatalog: new Catalog({ ...access, bypassesJournal: true }),
    create,
    update,
  };
}

describe("incremental copies", () => {
  test("only the changed records are read and written", async () => {
    const { catalog, create, update, reads, copier } = await setUpVolumes("a", "b");
    const [{ pages }, before] = [reads, new Set(copier.backup?.partitions.values())];
    await create("c");
    await catalog.transact(async (records) => records.delete("a"));
    expect(await update()).toBe("bc");
    expect(reads.pages).toBe(pages);
    const after = [...(copier.backup?.partitions.values() ?? [])];
    expect(after.filter((data) => before.has(data))).toHaveLength(1);
  });

  test("a change that bypasses the journal is copied", async () => {
    const { oldCatalog, create, update } = await setUpVolumes("a");
    await create("b", oldCatalog);
    await create("c");
    expect(await update()).toBe("abc");
    await create("d", oldCatalog);
    expect(await update()).toBe("abcd");
  });

  const key = journalKey(JOURNAL_LENGTH - 2);
  test.each<[string, ObjectStep]>([
    ["missing", { type: "removeOmapKeys", keys: [key] }],
    ["corrupt", { type: "setOmapValues", entries: [{ key, value: utf8("junk") }] }],
  ])("a change whose journal entry is %s is copied", async (_, damage) => {
    const { create, change, reads } = await setUpVolumes("a");
    const { pages } = reads;
    for (const name of "bc") await create(name);
    expect(await change(damage)).toEqual(["a", "b", "c"]);
    expect(reads.pages).toBe(pages + 1);
  });

  test("a catalog that repeats its sequence numbers is copied in full", async () => {
    const { cluster, create, update } = await setUpVolumes("a");
    const revert = cluster.saveImage();
    await create("b");
    await update();
    revert();
    for (const name of "cd") await create(name);
    expect(await update()).toBe("acd");
  });

  test("a record that is renamed during a copy stays in the backup", async () => {
    const { catalog, osds, update } = await setUpVolumes("a");
    await catalog.update({ name: "a" }, (volume) => ({ ...volume, size: 512 }));
    const operate = osds.operate.bind(osds);
    osds.operate = async (at, steps) => {
      if (steps.at(-1)?.type === "getOmapValues") {
        osds.operate = operate;
        await catalog.update({ name: "a" }, (volume) => ({ ...volume, name: "z" }));
      }
      return await operate(at, steps);
    };
    expect(await update()).toBe("z");
  });

  test("changes are not applied to a backup that another controller has replaced", async () => {
    const { fixture, client, load, create, update } = await setUpVolumes("a");
    await fixture.until(storeBackup(client, await load(), new BackupDraft()));
    await create("b");
    await expect(update()).rejects.toMatchObject({ code: "BADVERSION" });
    expect(await update()).toBe("ab");
  });
});

describe("damaged backups", () => {
  test.each(["missing", "outdated", "corrupt", "forged"] as const)(
    "a partition that is %s is detected, and replaced within an hour",
    async (kind) => {
      const { fixture, client, catalog, load, update, listBackup, copier } =
        await setUpVolumes("a");
      const { path, partitions } = await load();
      const [name, outdated] = [...partitions][0] ?? [];
      await catalog.update({ name: "a" }, (volume) => ({ ...volume, size: 512 }));
      await update();
      const forged = encodePartition([]);
      const data = { missing: undefined, outdated, corrupt: utf8("junk"), forged }[kind];
      await fixture.until(client.delete(`${path}/${name}`));
      if (data) await fixture.until(client.create(`${path}/${name}`, data));
      await expect(listBackup()).rejects.toMatchObject({ code: "IO" });
      vi.spyOn(client.clock, "nowMs").mockReturnValueOnce(client.clock.nowMs() + HOUR_MS + 1);
      await fixture.until(copier.update());
      expect(await listBackup()).toEqual(["a"]);
    },
  );

  test("an interrupted conversion of a legacy backup is detected, and loses no entry", async () => {
    const { fixture, client, change, load, copier, listBackup } = await setUp("catalog");
    const names = Array.from({ length: 200 }, (_, index) => `${100 + index}`);
    const { path } = await load();
    await fixture.until(storeLegacyBackup(client, path, names));
    const legacy = await load();
    expect(await listBackup()).toEqual(names);
    expect(findBackupValue(legacy, utf8("100"))).toEqual(KEY_WITHOUT_VERSIONS);
    const first = client.transaction();
    vi.spyOn(client, "transaction")
      .mockReturnValueOnce(first)
      .mockImplementationOnce(() => expect.unreachable("crashed"));
    await expect(change(...names.map((name) => putKey(name)))).rejects.toThrow("crashed");
    const interrupted = await load();
    expect(interrupted.isDamaged).toBe(true);
    expect(salvageBackup(interrupted)).toEqual(decodeBackup(legacy));
    await fixture.until(copier.update());
    expect(await listBackup()).toEqual(names);
  });
});
