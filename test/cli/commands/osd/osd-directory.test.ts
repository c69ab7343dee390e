import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { epoch, poolId } from "../../../../cluster/base/ids.ts";
import { storeDirectory } from "../../../../osd/daemon/data-directory.ts";
import {
  closeLevelStores,
  openLevelObjectStore,
  openLevelStores,
} from "../../../../osd/store/level-object-store.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const CHANGE = {
  version: { epoch: epoch(1), number: 1 },
  exists: true,
  resetsObject: true,
  keepBytes: 0,
  omapBytes: 0,
  size: 100_000,
  writes: [{ offset: 0, length: 100_000 }],
  attributes: [],
  removedRanges: [],
  omapEntries: [],
};

describe("kelp osd mkfs and fsck", () => {
  const root = useTemporaryDirectory(beforeAll);
  const cluster = KelpCluster.use(beforeAll);
  const at = (name: string): string => join(root, name);

  test("mkfs allocates the next ID and is idempotent", async () => {
    const [first, again] = [await mkfs("a"), await mkfs("a")];
    expect(first.out).toBe(
      `osd.0 created; run it with kelp osd run --dir ${at("a")} --listen ADDRESS:PORT\n`,
    );
    expect(again.out).toBe(
      `osd.0 already exists; run it with kelp osd run --dir ${at("a")} --listen ADDRESS:PORT\n`,
    );
    expect((await readdir(at("a"))).toSorted()).toEqual(["osd.json", "store"]);
    const { osd, uuid } = await cluster.json("osd", "mkfs", "--dir", at("a"));
    expect(cluster.map.osds.get(osd)?.uuid).toBe(uuid);
  });

  test("mkfs reuses an existing ID only if that OSD was destroyed", async () => {
    await mkfs("b", "--osd", "7");
    const rejected = await mkfs("c", "--osd", "7");
    expect(rejected).toMatchObject({
      exitCode: 3,
      err: expect.stringMatching(/osd\.7 .*destroy/),
    });
    expect(await readdir(at("c"))).toEqual([]);
    await cluster.out("osd", "destroy", "7", "--yes");
    expect((await mkfs("c", "--osd", "7")).out).toContain("osd.7 created");
    expect(await mkfs("c", "--osd", "8")).toMatchObject({
      exitCode: 3,
      err: expect.stringContaining("belongs to osd.7"),
    });
  });

  test("fsck lists corrupt objects and exits with 1", async () => {
    await mkfs("d");
    const directory = storeDirectory(at("d"));
    const store = await openLevelObjectStore({ directory });
    const object = await store.open({ pool: poolId(1), hash: 1, name: "photo" });
    const payload = new Uint8Array(CHANGE.size);
    await store.commit({ sequencer: "a", changes: [{ object, change: CHANGE, payload }] });
    await store.close();
    expect(await fsck("d")).toMatchObject({
      exitCode: 0,
      out: expect.stringMatching(/1 object, .*no errors found/),
    });
    const stores = await openLevelStores(directory);
    await stores.blobs.write([{ number: 1, bytes: new Uint8Array(5) }]);
    await closeLevelStores(stores);
    const { out, err, exitCode } = await fsck("d");
    expect(out).toContain('object "photo" in pool 1');
    expect(err).toContain("--trust-metadata");
    expect(exitCode).toBe(1);
  });

  test("fsck advises a second repair, not a replacement, after it rebuilds the index", async () => {
    await mkfs("e");
    const directory = storeDirectory(at("e"));
    const store = await openLevelObjectStore({ directory });
    const object = await store.open({ pool: poolId(1), hash: 1, name: "photo" });
    const payload = new Uint8Array(CHANGE.size);
    for (const change of [CHANGE, CHANGE])
      await store.commit({ sequencer: "a", changes: [{ object, change, payload }] });
    await store.sweep();
    await store.close();
    await rm(join(directory, "partitions", "index"), { recursive: true });
    const first = await fsck("e", "--repair");
    expect(first.out).toContain("orphaned extents");
    expect(first.err).not.toMatch(/replace|trust-metadata/);
    expect(first.err).toMatch(/again\s+with\s+--repair/);
    expect((await fsck("e", "--repair")).exitCode).toBe(0);
    expect((await fsck("e")).out).toContain("no errors found");
  });

  test("fsck rejects a directory without an OSD", async () => {
    expect(await fsck("nowhere")).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining("is not an OSD data directory"),
    });
  });

  const mkfs = (name: string, ...args: string[]) =>
    cluster.run("osd", "mkfs", "--dir", at(name), ...args);
  const fsck = (name: string, ...args: string[]) =>
    cluster.run("osd", "fsck", "--dir", at(name), ...args);
});
