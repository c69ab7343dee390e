import { execFileSync } from "node:child_process";
import { expect, test, vi } from "vitest";
import {
  composeCommand,
  MAX_LISTED_MANIFESTS,
  readKeptBackups,
} from "../../../admin/backup/kept-backups.ts";
import { backupInventory, Repository } from "../../../admin/repository/repository.ts";
import {
  type BackupSummary,
  backupManifest,
  MAX_BACKUPS,
  type Manifest,
  Series,
} from "../../../admin/repository/series.ts";
import { parseBucketName } from "../../../admin/view/buckets.ts";
import { parseTarget } from "../../../admin/view/history.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { isBucketName } from "../../../gateway/s3/protocol/names.ts";
import { MemoryStore } from "./memory-store.ts";
import { REAL_IO } from "./real-io.ts";

const NAME = "s3://photos";

/** Stores backups with the IDs 1 to N. The remote dates each manifest at 1,000 times its ID. */
async function createRemote(kinds: BackupSummary["kind"][], fields: Partial<Manifest> = {}) {
  const store = new MemoryStore();
  const repository = new Repository(store, new Uint8Array(32), REAL_IO);
  const series = Series.named(repository, NAME);
  const all = kinds.map((kind, index) => ({ id: index + 1, createdMs: index + 1, size: 7, kind }));
  const notes = new Map(all.map(({ id }) => [id, { keepMs: 1, doubt: undefined }]));
  for (const backup of all.slice(-2)) {
    const earlier = all.slice(0, backup.id - 1);
    const manifest = { name: NAME, backup, earlier, pages: new Map(), notes, ...fields };
    const data = encode(backupManifest, manifest as Manifest);
    await repository.write(series.pathOf("manifest", backup.id), data);
  }
  const inventory = new Map([[NAME, all.length]]);
  await repository.write(repository.inventoryPath, encode(backupInventory, inventory));
  const dates = new Map(all.map(({ id }) => [id, id * 1_000]));
  const scan = vi.fn(async function* () {
    const rest = { etag: "", versionId: undefined, isDeleteMarker: false, isCurrent: true };
    for (const [id, modifiedMs] of dates) yield { name: `${id}`, modifiedMs, ...rest };
    return dates.size;
  });
  const get = vi.spyOn(store, "get");
  return { store, dates, scan, get, read: () => readKeptBackups({ scan }, repository, NAME) };
}

/** Returns the time in a command. */
const timeOf = ({ command }: { command: string | undefined }) =>
  command && Date.parse(/--at (\S+)/.exec(command)?.[1] ?? "");

const complete = (count: number) => Array<"complete">(count).fill("complete");

test("the requests do not grow with the backups", async () => {
  const { read, scan, get, store } = await createRemote(complete(MAX_BACKUPS));
  const list = vi.spyOn(store, "list");
  const { backups, problems } = await read();
  expect([backups.length, problems]).toEqual([MAX_BACKUPS, []]);
  expect([list, scan, get].map(({ mock }) => mock.calls.length)).toEqual([1, 1, 3]);
  expect(list).toHaveBeenCalledWith(expect.stringContaining("/manifest/"));
});

test("lists only finished backups, and marks those around a loss", async () => {
  const pins = [{ cause: "epoch 9", id: 2, supersededMs: 3 }];
  const notes = new Map([2, 4].map((id) => [id, { keepMs: 1, doubt: undefined }]));
  const kinds = [...complete(2), "partial", "complete", "absent"] as const;
  const { read } = await createRemote([...kinds], { pins, notes });
  expect((await read()).backups).toMatchObject([
    { id: 4, isPinned: false, followsLoss: true, doubt: undefined },
    { id: 2, isPinned: true, followsLoss: false, doubt: undefined },
    { id: 1, isPinned: false, followsLoss: false, doubt: "unverified" },
  ]);
});

test("offers no command that would select another backup", async () => {
  const { read, dates } = await createRemote(complete(6));
  dates.set(3, 5_500).set(4, 5_000).delete(2);
  const times = (await read()).backups.map(timeOf);
  expect(times).toEqual([6_001, 5_001, undefined, undefined, undefined, 1_001]);
});

test("a damaged backup or an emptied remote is a problem, and not just a shorter list", async () => {
  const { read, store } = await createRemote(complete(2));
  await store.put(store.find("manifest/2")[0] ?? "", new Uint8Array(64));
  const problem = expect.any(String);
  expect(await read()).toMatchObject({ backups: [{ id: 1 }], problems: [problem, problem] });
  store.objects.clear();
  expect(await read()).toEqual({ backups: [], problems: [problem] });
});

test("refuses a series with too many manifests", async () => {
  const { read, dates } = await createRemote(complete(1));
  for (let id = 0; id <= MAX_LISTED_MANIFESTS; id++) dates.set(id, 2_000);
  await expect(read()).rejects.toMatchObject({ code: "FAILED" });
});

test("the name of a copy is not predictable", () => {
  expect(composeCommand(NAME, 1, REAL_IO)).not.toBe(composeCommand(NAME, 1, REAL_IO));
});

test.each([
  ["s3://team:photos", "team"],
  [`s3://${"a".repeat(63)}`, ""],
  ['s3://It\'s  $(exit 1) `a` \\ "b"; *', ""],
  ["s3://:a:b", ""],
  ["s3://写真", ""],
])("a shell passes %s on unchanged, with a valid name for its copy", (target, tenant) => {
  const script = `kelp() { printf '%s\\n' "$@"; }; ${composeCommand(target, 1, REAL_IO)}`;
  const words = execFileSync("sh", ["-c", script], { encoding: "utf8" }).trimEnd().split("\n");
  const copy = parseBucketName(parseTarget(words.pop() ?? "").name);
  expect(words).toEqual(["restore", target, "--from-backup", "--at", new Date(1).toJSON(), "--to"]);
  expect([copy.tenant, isBucketName(copy.name)]).toEqual([tenant, true]);
});
