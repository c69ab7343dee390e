/** Fuzzes the objects of a backup repository, before and after their encryption. */
import { deepStrictEqual } from "node:assert";
import { findLoss, readHistories, selectBackup } from "../../../admin/backup/history.ts";
import { backupInventory, Repository } from "../../../admin/backup/repository.ts";
import {
  backupIndex,
  backupManifest,
  CHUNK_SIZE,
  Series,
  STATE,
} from "../../../admin/backup/series.ts";
import { restoreVolume } from "../../../admin/backup/volumes.ts";
import { BackupWriter } from "../../../admin/backup/writer.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { randomPick } from "../../../cluster/base/prng.ts";
import { type Codec, tryDecode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { MemoryStore } from "../../admin/backup/memory-store.ts";
import { TransferFixture } from "../../block/transfer/fixture.ts";
import { mutateBinary } from "./mutate.ts";
import { encodeInput, succeeds, type Trial, trialTarget } from "./trial.ts";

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
  const repository = new Repository(store, new Uint8Array(32));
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

export const backupTarget = trialTarget({
  BackupCiphertext: fuzzCiphertext,
  BackupInventory: fuzzInventory,
  BackupManifest: (trial) => fuzzRecord(trial, "manifest", backupManifest),
  BackupIndex: (trial) => fuzzRecord(trial, "index", backupIndex),
});
