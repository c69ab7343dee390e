import { randomBytes } from "node:crypto";
import { listServed } from "../../../../admin/backup/buckets/reader.ts";
import { type Rebuild, rebuildBucket } from "../../../../admin/backup/buckets/rebuild.ts";
import { listBuckets } from "../../../../admin/backup/buckets/subjects.ts";
import type { BackupSubject, OpenTree } from "../../../../admin/backup/subjects/provider.ts";
import { Repository } from "../../../../admin/repository/repository.ts";
import { Series } from "../../../../admin/repository/series.ts";
import { TreeReader } from "../../../../admin/repository/tree.ts";
import type { TreeSource } from "../../../../admin/repository/tree-writer.ts";
import { BackupWriter } from "../../../../admin/repository/writer.ts";
import { Keyring } from "../../../../cluster/auth/keyring.ts";
import {
  BucketRestore,
  type KeyResult,
  type RestoreRequest,
} from "../../../../gateway/history/restore.ts";
import { ObjectService } from "../../../../gateway/service/object-service.ts";
import { KeyStore } from "../../../../gateway/store/key-store.ts";
import {
  ENABLE_VERSIONING,
  type GatewayFixture,
  runUntilDone,
  startBucket,
} from "../../../gateway/s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "../../../gateway/store/fake-cluster.ts";
import { MemoryStore } from "../memory-store.ts";
import { REAL_IO } from "../real-io.ts";

export const EVERYTHING = { from: "", maxItems: Infinity, maxBytes: Infinity };

/** A cluster with its own cluster key, the bucket "bucket" without history, and a repository. */
export async function startSite(isVersioned = true, started?: GatewayFixture) {
  const fixture = started ?? (await startBucket());
  const index = { ...fixture.gateway, pool: INDEX_POOL, marker: fixture.cluster.marker };
  const keys = new KeyStore({ ...index, keyring: new Keyring(randomBytes(32)), randomBytes });
  const gateway = { ...index, keys, objects: new ObjectService({ ...index, keys }) };
  const alice = fixture.caller("alice", gateway);
  if (isVersioned) await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const remote = new MemoryStore();
  const series = Series.named(new Repository(remote, new Uint8Array(32), REAL_IO), "s3://bucket");
  const open = () => gateway.buckets.get({ tenant: "", name: "bucket" });
  const getSubject = async () => (await listBuckets(gateway).next()).value as BackupSubject;

  async function write(source: TreeSource, sliceItems = Infinity) {
    const { newest: base } = await series.readNewest();
    const [id, retention] = [(base?.backup.id ?? 0) + 1, { intervalMs: 1, keepMs: 100 }];
    const writer = new BackupWriter(series, { id, base, retention, checkLock: async () => {} });
    const named = {
      ...source,
      name: "s3://bucket",
      createdMs: id,
      listItems: source.listItems.bind(source),
      isChild: source.isChild?.bind(source),
      readVersion: source.readVersion?.bind(source),
    };
    for (;;) {
      let count = 0;
      const manifest = await writer.writeTree(named, { isOver: () => ++count > sliceItems });
      if (manifest.backup.kind === "complete")
        return Object.assign(new TreeReader(series, manifest), writer.counts);
      writer.continueAs(manifest.backup.id + 1);
    }
  }

  async function withSource<T>(body: (source: OpenTree) => Promise<T>): Promise<T> {
    const subject = await getSubject();
    await subject.hold?.();
    fixture.clock.advance(10);
    return await subject
      .withSource(0, (source) => body(source as OpenTree))
      .finally(() => subject.release());
  }

  async function collect(run: (onKey: RestoreRequest["onKey"]) => Promise<void>) {
    const results: Partial<Record<KeyResult["outcome"], string[]>> = {};
    const onKey = ({ key, outcome }: KeyResult): void => {
      results[outcome] ??= [];
      results[outcome].push(key);
    };
    const running = run(onKey);
    await runUntilDone(fixture, Promise.allSettled([running]));
    await running;
    for (const names of Object.values(results)) names.sort();
    return results;
  }

  return {
    ...{ fixture, gateway, alice, remote, series, open, getSubject, write, withSource },
    /** Runs `meanwhile` after the backup's instant, and proves the whole backup. */
    backUp: (meanwhile?: () => Promise<unknown>, sliceItems?: number) =>
      withSource(async (source) => {
        await meanwhile?.();
        const reader = await write(source, sliceItems);
        await source.prove(reader, EVERYTHING);
        return reader;
      }),
    rebuild: (reader: TreeReader, options: Partial<Rebuild> = {}) =>
      collect(async (onKey) => {
        const request = { bucket: await open(), keepsAcls: true, isDryRun: false, onKey };
        await rebuildBucket(gateway, reader, { ...request, mapUserId: (id) => id, ...options });
      }),
    restore: (reader: TreeReader, path: string, options: Partial<RestoreRequest> = {}) =>
      collect(async (onKey) => {
        const source = await open();
        await new BucketRestore(gateway, {
          ...{ source, path, atMs: 0, target: source, targetPath: path, onKey },
          ...{ deletesNewer: false, isDryRun: false, ...options },
          listExternal: (range) => listServed(gateway, source, reader, range),
        }).run();
      }),
    /** Returns all that an S3 client can see of the first 1,000 versions. */
    async dump() {
      const { text } = await alice.get("/bucket?versions");
      const seen: unknown[] = text.split("<Key>");
      for (const [, key = "", id] of text.matchAll(/<Key>([^<]*)<\/Key><VersionId>([^<]*)/g)) {
        for (const query of ["", "&partNumber=2", "&tagging", "&acl"]) {
          const { status, headers, text } = await alice.get(
            `/bucket/${encodeURI(key)}?versionId=${id}${query}`,
          );
          seen.push({ key, query, status, headers, body: series.repository.digest(text) });
        }
      }
      return seen;
    },
  };
}
export type Site = Awaited<ReturnType<typeof startSite>>;
