/** Fuzzes the objects of a backup repository, before and after their encryption. */
import { deepStrictEqual } from "node:assert";
import { restoreVolume } from "../../../admin/backup/subjects/volume-images.ts";
import { AsOfStore, findTampering } from "../../../admin/repository/as-of.ts";
import { findLoss, readHistories, selectBackup } from "../../../admin/repository/listing.ts";
import { lockReceipt } from "../../../admin/repository/locks.ts";
import { probeRemote } from "../../../admin/repository/probe.ts";
import { backupInventory, Repository } from "../../../admin/repository/repository.ts";
import {
  backupIndex,
  backupManifest,
  CHUNK_SIZE,
  LOCK_RECEIPT,
  Series,
  STATE,
} from "../../../admin/repository/series.ts";
import { TreeReader, treeNode } from "../../../admin/repository/tree.ts";
import { BackupWriter } from "../../../admin/repository/writer.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { randomPick } from "../../../cluster/base/prng.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { type Codec, tryDecode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { listAllVersions } from "../../admin/backup/attack.ts";
import {
  backUp as backUpLocked,
  LockedRemote,
  seriesIn,
} from "../../admin/backup/locked-remote.ts";
import { MemoryStore } from "../../admin/backup/memory-store.ts";
import { REAL_IO } from "../../admin/backup/real-io.ts";
import { TransferFixture } from "../../block/transfer/fixture.ts";
import { fuzzBucketHeader, fuzzBucketItem } from "./bucket-tree-trial.ts";
import { checkExtraction } from "./extract-trial.ts";
import { fuzzFileHeader, fuzzFileTree, fuzzRestoreRequest } from "./file-tree-trial.ts";
import { mutateBinary } from "./mutate.ts";
import { HostileRemote } from "./remote-target.ts";
import { encodeInput, succeeds, type Trial, trialTarget } from "./trial.ts";

/** A forger can compute the hashes in names, so they must not keep inputs from the decoders. */
class UnhashedRepository extends Repository {
  override readMatching(name: string) {
    return this.read(name);
  }
}

async function backUp(series: Series, id: number): Promise<void> {
  const writer = new BackupWriter(series, {
    id,
    base: (await series.readNewest()).newest,
    retention: { intervalMs: 1, keepMs: 1 },
    checkLock: async () => {},
  });
  const manifest = await writer.write({
    name: "a",
    kind: "complete",
    createdMs: id,
    size: 2 * CHUNK_SIZE,
    volume: { objectSize: CHUNK_SIZE, grants: new Map([["client.a", "read"]]) },
    listChunks: async () => [{ position: 1, origin: "a", read: async () => Buffer.from("data") }],
  });
  await writer.prune(manifest);
}

async function restore(series: Series): Promise<void> {
  const { newest } = await series.readNewest();
  if (newest === undefined) throw new OperationError("IO", "no manifest is readable");
  const fixture = new TransferFixture();
  const options = { ...fixture.options, name: "a" };
  await fixture.run(() => restoreVolume(fixture.volumes, series, newest, options));
}

async function createBackup() {
  const store = new MemoryStore();
  const repository = new UnhashedRepository(store, new Uint8Array(32), REAL_IO);
  const series = Series.named(repository, "a");
  await backUp(series, 1);
  return { store, repository, series };
}

async function fuzzCiphertext(trial: Trial): Promise<boolean> {
  const { store, series } = await createBackup();
  const [name, { data }] = randomPick(trial.prng, [...store.objects]);
  trial.bytes = trial.isIntact ? data : mutateBinary(trial.prng, data);
  await store.put(name, trial.bytes);
  const isRestored = await succeeds(restore(series), OperationError);
  assert(isRestored === equalBytes(data, trial.bytes), "only an unchanged backup is restored");
  return isRestored;
}

async function fuzzRecord<T>(trial: Trial, kind: string, codec: Codec<T>): Promise<boolean> {
  const { store, repository, series } = await createBackup();
  const name = assertDefined(store.find(kind)[0], kind);
  const valid = assertDefined(await repository.readRecord(name, codec), name);
  await repository.write(name, encodeInput(trial, codec, valid));
  await succeeds(checkExtraction(series, "volume:a"), OperationError, CodecError);
  const isRestored = await succeeds(restore(series), OperationError, CodecError);
  return (await succeeds(backUp(series, 2), OperationError, CodecError)) && isRestored;
}

/** No inventory may prevent a restore, and each entry that the repository cannot satisfy is reported. */
async function fuzzInventory(trial: Trial): Promise<boolean> {
  const { repository } = await createBackup();
  const data = encodeInput(trial, backupInventory, new Map([["a", 1]]));
  await repository.write(repository.inventoryPath, data);
  const { histories, hasInventory } = await readHistories(
    repository,
    [],
    await Series.list(repository),
  );
  const manifests = await Promise.all(
    histories.filter(({ name }) => name !== STATE).map((history) => selectBackup(history, {})),
  );
  deepStrictEqual(
    manifests.flatMap((manifest) => manifest?.name ?? []),
    ["a"],
  );
  const inventory = tryDecode(backupInventory, data);
  const lost = [...(inventory ?? [])].flatMap(([name, timeMs]) =>
    name === "a" && timeMs <= 1 ? [] : name,
  );
  deepStrictEqual(new Set(histories.filter(findLoss).map(({ name }) => name)), new Set(lost));
  deepStrictEqual(hasInventory, inventory !== undefined);
  return hasInventory;
}

async function backUpTree(series: Series, id: number) {
  const base = (await series.readNewest()).newest;
  const writer = new BackupWriter(series, {
    id,
    base,
    retention: { intervalMs: 1, keepMs: 1 },
    checkLock: async () => {},
  });
  // The large value ends a leaf, so that the tree has two levels.
  const items = [..."abcd"].map((key) => ({
    key,
    value: Buffer.alloc(key === "a" ? 512 << 10 : 1),
    read: async () => Buffer.from(key),
  }));
  const source = {
    name: "a",
    createdMs: id,
    scope: "",
    header: Buffer.of(),
    listItems: () => [items],
  };
  return await writer.writeTree(source, { isOver: () => false });
}

async function readTree(series: Series): Promise<void> {
  const reader = new TreeReader(
    series,
    assertDefined((await series.readNewest()).newest, "the manifest"),
  );
  await reader.get(await reader.findKeyAt(0.7));
  const items = [];
  for await (const leaf of reader.scan()) items.push(...leaf);
  const keys = items.map(({ key }) => key);
  deepStrictEqual(keys, [...new Set(keys)].sort());
  for (const item of items) await reader.readBlob(item);
}

async function fuzzTree<T>(trial: Trial, kind: string, codec: Codec<T>): Promise<boolean> {
  const store = new MemoryStore();
  const repository = new UnhashedRepository(store, new Uint8Array(32), REAL_IO);
  const series = Series.named(repository, "a");
  await backUpTree(series, 1);
  const records = [];
  for (const name of store.find(kind).sort()) {
    const data = assertDefined(await repository.read(name), name);
    const valid = data.byteLength < 4_096 && tryDecode(codec, data);
    if (valid) records.push({ name, valid });
  }
  const { name, valid } = randomPick(trial.prng, records);
  await repository.write(name, encodeInput(trial, codec, valid));
  const isRead = await succeeds(readTree(series), OperationError, CodecError);
  return (await succeeds(backUpTree(series, 2), OperationError, CodecError)) && isRead;
}

/** Neither a response nor a receipt may cause wrong data, or a lock beyond twice the retention. */
async function fuzzLocks(trial: Trial): Promise<boolean> {
  const remote = new LockedRemote();
  const honest = remote.open();
  await honest.ensureBucket({ hasObjectLock: true });
  const timeMs = await remote.runDay(1);
  const [{ repository }, path] = [seriesIn(honest), seriesIn(honest).pathOf(0, LOCK_RECEIPT)];
  const receipt = assertDefined(await repository.readRecord(path, lockReceipt), path);
  await repository.write(path, encodeInput(trial, lockReceipt, receipt));
  const hostile = new HostileRemote(trial, remote.transport);
  hostile.attack(45);
  const store = remote.open(hostile);
  const run = async () => {
    const series = seriesIn(new AsOfStore(store, timeMs));
    const { newest } = await series.readNewest();
    for await (const { offset, data } of newest ? series.readChunks(newest) : [])
      deepStrictEqual(`${data}`, offset === 0 ? "day " : "1");
    await findTampering(store, repository);
    await backUpLocked(store, 2);
    await probeRemote(store, REAL_IO, true);
  };
  const isAccepted = await succeeds(run(), OperationError);
  const maxMs = remote.clock.wallMs() + 4 * DAY_MS + 15 * 60_000;
  for (const { key, versionId } of await listAllVersions(honest, ""))
    assert(!((await honest.readLock(key, versionId)) > maxMs), `${key} is locked for too long`);
  return isAccepted;
}

export const backupTarget = trialTarget({
  BackupLocks: fuzzLocks,
  BackupTreeNode: (trial) => fuzzTree(trial, "chunk", treeNode),
  BackupTreeIndex: (trial) => fuzzTree(trial, "index", backupIndex),
  BackupTreeManifest: (trial) => fuzzTree(trial, "manifest", backupManifest),
  BackupCiphertext: fuzzCiphertext,
  BackupFileInode: (trial) => fuzzFileTree(trial, "inode"),
  BackupFileEntries: (trial) => fuzzFileTree(trial, "entries"),
  BackupFileHeader: fuzzFileHeader,
  BackupFileRestoreRequest: fuzzRestoreRequest,
  BackupBucketHeader: fuzzBucketHeader,
  BackupBucketItem: fuzzBucketItem,
  BackupInventory: fuzzInventory,
  BackupManifest: (trial) => fuzzRecord(trial, "manifest", backupManifest),
  BackupIndex: (trial) => fuzzRecord(trial, "index", backupIndex),
});
