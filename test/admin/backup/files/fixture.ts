/** Backs up and restores file systems on an in-memory cluster. */
import { randomBytes } from "node:crypto";
import { fillFileSystem } from "../../../../admin/backup/files/fill.ts";
import {
  FileTreeReader,
  formatKey,
  type SavedInode,
  savedInode,
} from "../../../../admin/backup/files/format.ts";
import type { LoadOptions } from "../../../../admin/backup/files/loader.ts";
import { SnapshotItems } from "../../../../admin/backup/files/source.ts";
import { Repository } from "../../../../admin/repository/repository.ts";
import { Series } from "../../../../admin/repository/series.ts";
import { TreeReader } from "../../../../admin/repository/tree.ts";
import type { SourceItem } from "../../../../admin/repository/tree-writer.ts";
import { BackupWriter } from "../../../../admin/repository/writer.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { epoch } from "../../../../cluster/base/ids.ts";
import { decode } from "../../../../cluster/wire/codec.ts";
import type { FileSystemEnvironment } from "../../../../fs/catalog/environment.ts";
import { FileSystems } from "../../../../fs/catalog/file-systems.ts";
import { BACKUP_ORIGIN_PREFIX } from "../../../../fs/catalog/record.ts";
import { checkFileSystem } from "../../../../fs/check/check.ts";
import type { FileSystem } from "../../../../fs/core/file-system.ts";
import type { DirectSource } from "../../../../fs/core/snapshot-source.ts";
import type { NewFile } from "../../../../fs/core/types.ts";
import { OBJECT_SIZE, ROOT_INO, type Snapshot } from "../../../../fs/store/schema.ts";
import { MemoryCluster } from "../../../block/volume/memory-cluster.ts";
import { MemoryStorage, ROOT } from "../../../fs/core/fixture.ts";
import { openDirectly } from "../../../fs/core/snapshot-fixture.ts";
import { DATA_POOL, FakeClient, INDEX_POOL } from "../../../gateway/store/fake-cluster.ts";
import { createCheckContext } from "../../../harness/check-context.ts";
import { MemoryStore } from "../memory-store.ts";
import { REAL_IO } from "../real-io.ts";

export const at = (name: string, directory = ROOT_INO) => ({ directory, name });

export class FileBackupFixture extends MemoryStorage {
  readonly #cluster = new MemoryCluster(this.clock, INDEX_POOL);
  override readonly cluster = this.#cluster.objects;
  readonly client = new FakeClient(this.cluster);
  readonly environment = {
    ...this.#cluster.createEnvironment("operator", this.client),
    randomBytes,
    findPool: () => INDEX_POOL,
    syncMap: async () => epoch(1),
    ensurePools: async () => DATA_POOL,
    inodeGeneration: 7,
    isErasureCoded: () => false,
  } as unknown as FileSystemEnvironment;
  readonly fileSystems = new FileSystems(this.environment);
  readonly store = new MemoryStore();
  readonly series = Series.named(
    new Repository(this.store, new Uint8Array(32), REAL_IO),
    "fs:home",
  );
  sliceItems = Infinity;
  afterSnapshot = async (): Promise<unknown> => undefined;
  #id = 0;

  /** Opens a snapshot as the provider does. */
  async openItems(snapshot: Snapshot) {
    const view = await openDirectly(this, snapshot, this.client);
    const source = view.source as DirectSource;
    const shards = await source.listShards();
    return new SnapshotItems(view, shards, await source.readSegmentVersions(snapshot, shards));
  }

  async backUp(
    files: FileSystem,
    forge = (item: SourceItem) => item,
    header: Uint8Array = Buffer.of(),
  ) {
    const snapshot = await files.snapshots.create(`${++this.#id}`);
    await this.afterSnapshot();
    const [items, id] = [await this.openItems(snapshot), this.#id];
    let listedCount = 0;
    const listItems = async function* (from: string) {
      for await (const batch of items.listItems(from)) {
        listedCount += batch.length;
        yield batch.map(forge);
      }
    };
    const { newest: base } = await this.series.readNewest();
    const writer = new BackupWriter(this.series, {
      id,
      base,
      // No leaf is ever due for its periodic comparison.
      retention: { intervalMs: 1, keepMs: 2 ** 50 },
      checkLock: async () => {},
    });
    const { isChild, readVersion, census } = items;
    const details = { name: "fs:home", createdMs: id, scope: "", header };
    const source = { ...details, listItems, isChild, readVersion, census };
    const writeSlice = (left: number) => writer.writeTree(source, { isOver: () => --left < 0 });
    let manifest = await writeSlice(this.sliceItems);
    while (manifest.backup.kind === "partial") {
      writer.continueAs(++this.#id);
      manifest = await writeSlice(this.sliceItems);
    }
    const open = () => new TreeReader(this.series, manifest);
    const prove = () => items.prove(open(), { from: "", maxItems: Infinity, maxBytes: Infinity });
    const restore = async (name: string, options: Partial<LoadOptions> = {}) => {
      const origin = { name, id: BACKUP_ORIGIN_PREFIX, dataPool: DATA_POOL, snapshotId: id };
      const record =
        (await this.fileSystems.catalog.read(name)) ??
        (await this.fileSystems.create(name, { origin }));
      const defaults = { reader: new FileTreeReader(open()), onProgress() {}, ...snapshot };
      return await fillFileSystem(this.environment, record, { ...defaults, ...options });
    };
    return { ...writer.counts, ...manifest.tree, snapshot, listedCount, open, prove, restore };
  }

  async openRestored(name: string) {
    return await this.open({ layout: await this.fileSystems.require(name) });
  }

  async check(name: string) {
    const context = createCheckContext(this.client);
    await checkFileSystem(await this.fileSystems.require(name), context);
    return context.findings;
  }
}

export function forgeInode(ino: number, change: (saved: SavedInode) => Uint8Array) {
  return (item: SourceItem): SourceItem => {
    const read = async () =>
      change(decode(savedInode, assertDefined(await item.read?.(), "the blob")));
    return item.key === formatKey(ino) ? { ...item, read } : item;
  };
}

/** Creates every kind of inode, and `count` small files in a directory that is newer than one of its files. */
export async function startFiles(count = 0) {
  const fixture = new FileBackupFixture();
  const files = await fixture.open();
  const attributes = { uid: 5, gid: 6, mode: 0o6750, mtimeNs: -7n };
  const create = async (name: string, file: Partial<NewFile> = {}, directory?: number) =>
    (await files.create(ROOT, at(name, directory), { type: "file", attributes, ...file })).value;
  const [small, large] = [await create("small"), await create("large")];
  await create("symlink", { type: "symlink", target: "/etc" });
  await create("device", { type: "block", device: { major: 8, minor: 1 } });
  await create("hole", { attributes: { size: 9 } });
  const dir = await create("dir", { type: "directory" });
  await files.rename(ROOT, at("hole"), at("hole", dir));
  await files.link(ROOT, small, at("\xff", dir));
  await files.write(ROOT, small, 1, Uint8Array.of(1));
  for (const ino of [small, dir]) await files.changeXattr(ROOT, ino, { name: "a", value: "b" });
  for (const index of [0, 40])
    await files.write(ROOT, large, index * OBJECT_SIZE, Buffer.of(1, index));
  const add = async (n: number) =>
    files.write(ROOT, await create(`${n}`, {}, dir), 0, Buffer.alloc(4_096, `${n}`));
  await Promise.all(Array.from({ length: count }, (_, n) => add(n)));
  return { fixture, files, small, large, dir };
}
