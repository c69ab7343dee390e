/** Reads whole trees and stored tables, to compare snapshots and to find leaks. */
import { hash } from "node:crypto";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { DEFAULT_ROOT } from "../../../fs/catalog/record.ts";
import { checkFileSystem } from "../../../fs/check/check.ts";
import type { FileReader } from "../../../fs/core/file-reader.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { ReadAheadBudget } from "../../../fs/core/read-ahead.ts";
import { DirectSource } from "../../../fs/core/snapshot-source.ts";
import { SnapshotView } from "../../../fs/core/snapshot-view.ts";
import { readRange, type StoreClient } from "../../../fs/store/objects.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import {
  decodeKey,
  kindOf,
  ROOT_INO,
  type Snapshot,
  type Table,
} from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { LAYOUT, type MemoryStorage, ROOT } from "./fixture.ts";

export async function readFile(files: FileReader, ino: number): Promise<Buffer> {
  return Buffer.concat((await files.read(ROOT, ino, { offset: 0, length: 1 << 30 })).parts);
}

/** Describes the attributes and contents of an inode and of everything below it. */
export async function readTree(files: FileReader, ino = ROOT_INO): Promise<object> {
  const inode = await files.getAttributes(ino);
  const xattrs = await files.readXattrs(ROOT, ino);
  if (inode.type === "file")
    return { inode, xattrs, data: hash("md5", await readFile(files, ino)) };
  if (inode.type !== "directory") return { inode };
  const { entries } = await files.list(ROOT, ino, { cookie: 2, limit: 1e6, withInodes: false });
  const children = entries.map(async ({ name, ino }) => [name, await readTree(files, ino)]);
  return { inode, xattrs, children: await Promise.all(children) };
}

/** Opens a snapshot as a process other than the server does. */
export async function openDirectly(
  { clock, cluster }: MemoryStorage,
  snapshot: Snapshot,
  client: StoreClient = new FakeClient(cluster),
): Promise<SnapshotView> {
  const source = new DirectSource(client, LAYOUT);
  await source.listSnapshots();
  const caches = { cache: new PageCache(), readAhead: new ReadAheadBudget() };
  return new SnapshotView(source, snapshot, { layout: LAYOUT, clock, ...caches });
}

export async function waitUntilIdle({ clock }: MemoryStorage, fs: FileSystem): Promise<void> {
  while (!fs.isIdle) {
    clock.advance(100);
    await new Promise(setImmediate);
  }
}

/** Returns the kind of each item in the shards, except for reserved objects. */
export async function listStoredKinds({ cluster }: MemoryStorage) {
  const pool = LAYOUT.metadataPool;
  const shards = cluster.namesIn(pool).filter((name) => name.includes(".shard."));
  const range = { from: EMPTY_BYTES, limit: 10_000 };
  const pages = shards.map((object) => readRange(new FakeClient(cluster), { pool, object }, range));
  return (await Promise.all(pages))
    .flatMap((page) => page?.entries ?? [])
    .map(({ key }) => kindOf(decodeKey(key).prefix as Table))
    .filter((kind) => kind !== "reserved");
}

/** Returns the sorted paths that a check names, or "all". A "+" marks those that have a repair. */
export async function findDamage(...parameters: Parameters<typeof createCheckContext>) {
  const context = createCheckContext(...parameters);
  await checkFileSystem(
    { ...LAYOUT, isInitialized: true, name: "test", root: DEFAULT_ROOT },
    context,
  );
  return context.findings
    .map(
      ({ location, repair }) => ("path" in location ? location.path : "all") + (repair ? "+" : ""),
    )
    .sort();
}
