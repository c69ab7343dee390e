/** The tests run in order, on a cluster that is its own remote. A scripted file system injects the faults. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { runBackups } from "../../../admin/backup/run.ts";
import { EMPTY_BUCKET_NOTE } from "../../../admin/backup/state/bucket-plan.ts";
import type { BackupSubject, OpenTree } from "../../../admin/backup/subjects/provider.ts";
import { listSubjects, PROVIDERS } from "../../../admin/backup/subjects.ts";
import { openCopies } from "../../../admin/check/copies.ts";
import { type CallerRole, OperationContext } from "../../../admin/core/context.ts";
import {
  readPlan,
  readProgress,
  updatePlan,
  updateProgress,
} from "../../../admin/repository/plan.ts";
import { Repository } from "../../../admin/repository/repository.ts";
import { S3Store } from "../../../admin/repository/s3-store.ts";
import { damagedBackup } from "../../../admin/repository/tree.ts";
import { BackupWriter } from "../../../admin/repository/writer.ts";
import { restore } from "../../../admin/restore/operations.ts";
import { openIndex, openMasterKeys } from "../../../admin/s3/gateway.ts";
import { type CommandContext, withContext } from "../../../cli/connect/controller.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { BACKUP_PLAN_PATH } from "../../../cluster/coordination/paths.ts";
import { readNode, updateNode } from "../../../cluster/zookeeper/recipe/update-node.ts";
import { FileSystems } from "../../../fs/catalog/file-systems.ts";
import { readHistory } from "../../../gateway/store/bucket-history.ts";
import { MemoryStore } from "./memory-store.ts";
import { REAL_IO } from "./real-io.ts";
import { useSite } from "./site.ts";

const POLL = { timeout: 60_000, interval: 500 };
const { cluster, run, json, addRemote, connect, readStates } = useSite();
const on = <T>(body: (context: CommandContext) => Promise<T>) =>
  withContext({ dir: cluster.directory }, body);
const retry = () => on((context) => runBackups.run(context, { onlyIfDue: true }));
const runAll = () => on((context) => runBackups.run(context, {}));
const countBackups = async (name: string) =>
  (await json("backup ls")).backups.filter((each: { name: string }) => each.name === name).length;

/** The scheduler then starts no run for ten minutes. */
async function changePlan(command: string): Promise<void> {
  await json(`backup ${command}`);
  await on(async ({ session: { client } }) => {
    const planMs = (await readPlan(client))?.changedMs;
    await vi.waitFor(
      async () => expect(await readProgress(client)).toMatchObject({ planMs, problems: [] }),
      POLL,
    );
  });
}

function scriptFileSystem(name: string, itemCount = 1) {
  const read = vi.fn(async (): Promise<Uint8Array | undefined> => utf8("data"));
  const items = Array.from({ length: itemCount }, (_, at) => ({
    key: `file-${at}`,
    value: utf8("1"),
    size: 1 << 30,
    read,
  }));
  const source = {
    scope: name,
    header: utf8(name),
    listItems: vi.fn(() => [items]),
    describeItem: ({ key }) => key,
    prove: vi.fn(async () => {}),
  } satisfies Partial<OpenTree>;
  const findExclusion = vi.fn(async () => undefined);
  const measure = vi.fn(async () => 1 << 30);
  const subject: BackupSubject = {
    name,
    id: name,
    createdMs: 0,
    findExclusion,
    measure,
    release: async () => {},
    withSource: (_, body) => body({ ...source, createdMs: Date.now() }),
  };
  const open = vi.spyOn(PROVIDERS, "fs").mockResolvedValue({
    async *listSubjects() {
      yield subject;
    },
    estimate: vi.fn(),
    restore: vi.fn(),
  });
  onTestFinished(() => open.mockRestore());
  return { ...source, read, open, findExclusion, measure };
}

beforeAll(async () => {
  await addRemote(cluster.info.s3);
  const s3 = connect();
  for (const Bucket of ["photos", "cache"]) await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket: "photos", Key: "cat", Body: "meow" });
  s3.destroy();
  await changePlan("enable vault/backups --no-lock --exclude s3://cache");
  const keyFile = join(cluster.directory, "backup.key");
  writeFileSync(keyFile, (await json("backup key")).key);
  await json(`backup key --check ${keyFile}`);
}, 120_000);

test("an earlier build's schedule keeps its scope until it is enabled again", async () => {
  await on(({ session }) =>
    updatePlan(session.client, (plan) => plan && { ...plan, coversAll: undefined }),
  );
  expect((await json("backup run")).backups).toMatchObject([{ name: "@state" }]);
  expect(await readStates()).toMatchObject({ photos: "unprotected" });
  await changePlan("enable");
  expect(await readStates()).toMatchObject({
    photos: "protected",
    cache: "excluded",
    backups: "excluded",
  });
  expect((await json("backup status")).risks).toHaveLength(1);
});

test("only the operator restores from a backup", () =>
  on(async ({ session, caller }) => {
    const input = {
      target: "s3://photos",
      to: "s3://copy",
      atMs: Date.now() + 1_000,
      fromBackup: true,
      isDryRun: true,
    };
    const runAs = (role: CallerRole) =>
      restore.run(new OperationContext(session, { ...caller, role }), input);
    expect(await runAs("admin")).toMatchObject({ restored: 1 });
    await expect(runAs("apiAdmin")).rejects.toMatchObject({ code: "NOT_FOUND" });
  }));

test("a restore calls a bucket empty only if it leaves the objects out", async () => {
  const s3 = connect();
  onTestFinished(() => s3.destroy());
  await s3.createBucket({ Bucket: "gone" });
  await s3.putObject({ Bucket: "gone", Key: "a", Body: "a" });
  await runAll();
  await s3.deleteObject({ Bucket: "gone", Key: "a" });
  await s3.deleteBucket({ Bucket: "gone" });
  const preview = async (flags: string) => (await json(`backup restore ${flags}`)).state.items;
  const itemWith = (notes: string[]) => expect.objectContaining({ name: "gone", notes });
  expect(await preview("--dry-run --state")).toContainEqual(itemWith([EMPTY_BUCKET_NOTE]));
  expect(await preview("--dry-run")).toContainEqual(itemWith([]));
});

test("P21: a failed restore test ends the protection, and its retry reads everything", async () => {
  const { prove, read } = scriptFileSystem("wrong");
  await retry();
  prove.mockRejectedValueOnce(damagedBackup("file-0"));
  expect((await run("backup run")).exitCode).not.toBe(0);
  expect(read).toHaveBeenCalledTimes(1);
  expect(await readStates()).toMatchObject({ wrong: "behind", photos: "protected" });
  expect((await retry()).problems).toEqual([]);
  expect(read).toHaveBeenCalledTimes(2);
  expect(await readStates()).toMatchObject({ wrong: "protected" });
});

test("damaged items are named, and their retries do not fill the series", async () => {
  scriptFileSystem("damaged").read.mockResolvedValue(undefined);
  expect((await run("backup run")).err).toContain("file-0");
  for (const _ of [1, 2]) expect((await retry()).problems).toHaveLength(1);
  expect(await countBackups("fs:damaged")).toBe(2);
  expect(await readStates()).toMatchObject({ damaged: "behind" });
});

test("an unavailable catalog stops no other backup, and retires nothing", async () => {
  const { open } = scriptFileSystem("hidden");
  await retry();
  open.mockRejectedValue(new Error("unavailable"));
  const { backups, problems } = JSON.parse((await run("backup run")).out);
  expect([backups.length, problems.length]).toEqual([2, 1]);
  expect((await json("backup restore --dry-run")).restored).toMatchObject([
    { name: "@state" },
    { name: "fs:hidden" },
  ]);
});

test("P21: unreadable master keys do not count as unchanged", () =>
  on(async (context) => {
    const list = vi.spyOn(Object.getPrototypeOf(await openMasterKeys(context)), "list");
    onTestFinished(() => list.mockRestore());
    expect((await retry()).backups).toEqual([]);
    list.mockRejectedValueOnce(new Error("unavailable"));
    expect((await retry()).backups).toMatchObject([{ name: "@state" }]);
  }));

test("P21: a master key that is created during a run is saved by it", async () => {
  scriptFileSystem("keys").prove.mockImplementation(() => json("gateway kms create recent"));
  await runAll();
  expect((await run("backup restore --state --dry-run")).out).toContain('"recent"');
});

test("a bucket is not protected without the state, which has its keys", async () => {
  const write = vi.spyOn(BackupWriter.prototype, "write").mockRejectedValue(new Error("failed"));
  await runAll().finally(() => write.mockRestore());
  expect(await readStates()).toMatchObject({ state: "behind", photos: "behind" });
  expect((await retry()).problems).toEqual([]);
  expect(await readStates()).toMatchObject({ photos: "protected" });
});

test("P24: a repository excludes an empty bucket, but not one that has a backup", async () => {
  const s3 = connect();
  onTestFinished(() => s3.destroy());
  const [names, object] = [["robbed", "unused"], { Bucket: "robbed", Key: "data" }];
  for (const Bucket of names) await s3.createBucket({ Bucket });
  await s3.putObject({ ...object, Body: "x" });
  await runAll();
  await s3.deleteObject(object);
  await runAll();
  for (const Bucket of names)
    await s3.putObject({ Bucket, Key: "kelp-0123456789abcdef/inventory", Body: "x" });
  await runAll();
  expect(await readStates()).toMatchObject({ robbed: "protected", unused: "excluded" });
  expect([await countBackups("s3://robbed"), await countBackups("s3://unused")]).toEqual([3, 0]);
});

test("an unknown exclusion fails the first backup, and is not looked up after it", async () => {
  const { findExclusion, read } = scriptFileSystem("undecided");
  findExclusion.mockRejectedValue(new Error("unavailable"));
  expect(await readStates()).toMatchObject({ undecided: "unprotected" });
  expect((await retry()).problems).toHaveLength(1);
  expect(read).not.toHaveBeenCalled();
  findExclusion.mockResolvedValue(undefined);
  await retry();
  findExclusion.mockClear();
  await runAll();
  expect(await readStates()).toMatchObject({ undecided: "protected" });
  expect(findExclusion).not.toHaveBeenCalled();
});

test("the remote's risks show during a first backup, and a failed probe stops no backup", async () => {
  await on(({ session }) => updateProgress(session.client, () => ({ risks: undefined })));
  let risks: string[] | undefined;
  scriptFileSystem("first").prove.mockImplementation(async () => {
    ({ risks } = await json("backup status"));
  });
  await retry();
  expect(risks).toHaveLength(1);
  const put = vi.spyOn(S3Store.prototype, "putVersion").mockRejectedValueOnce(new Error("full"));
  expect((await runAll().finally(() => put.mockRestore())).problems).toEqual([]);
});

test("nothing is protected after a run that could not use the remote", async () => {
  await json("remote rm vault --yes");
  await runAll();
  const states = await readStates();
  await addRemote(cluster.info.s3);
  expect(states).toMatchObject({ state: "behind", photos: "behind", cache: "excluded" });
  await retry();
  expect(await readStates()).toMatchObject({ state: "protected", photos: "protected" });
});

test("a check reports once that it cannot read the schedule", () =>
  on(async ({ session, caller }) => {
    const printLine = vi.fn();
    const progress = { printLine, showFraction: vi.fn() };
    const context = new OperationContext(session, { ...caller, progress });
    const bucket = await (await openIndex(context)).buckets.get({ tenant: "", name: "photos" });
    const saved = await readNode(session.client, BACKUP_PLAN_PATH);
    await updateNode(session.client, BACKUP_PLAN_PATH, () => utf8("damaged"));
    const copies = await openCopies(context, "other");
    await updateNode(session.client, BACKUP_PLAN_PATH, () => saved?.data);
    for (const _ of [1, 2]) expect(copies.listNames(bucket)).toEqual(["other"]);
    expect(printLine.mock.calls).toEqual([[expect.stringContaining(BACKUP_PLAN_PATH)]]);
  }));

test("a volume that is replaced during a run is not saved with the old one's owner", async () => {
  await json("volume create twin --size 1M");
  await on(async (context) => {
    const repository = new Repository(new MemoryStore(), new Uint8Array(32), REAL_IO);
    const [listed] = await listSubjects(context, "volume", undefined, repository);
    await json("volume rm twin --yes");
    await json("volume create twin --size 1M");
    await expect(listed?.subject.withSource(1, async () => {})).rejects.toMatchObject({
      code: "NOT_FOUND",
    });
  });
});

test("disabling releases what an abandoned run has left", async () => {
  const countHolds = () =>
    on(
      async (context) =>
        readHistory(await (await openIndex(context)).buckets.get({ tenant: "", name: "photos" }))
          .holds.size,
    );
  await json("volume create disk --size 1M");
  await json("volume snapshot disk@kelp-backup-7.tmp");
  await on(async (context) => {
    for (const { subject } of await listSubjects(context, "bucket", undefined))
      await subject.hold?.();
  });
  expect(await countHolds()).toBe(1);
  await changePlan("disable");
  expect([await countHolds(), (await json("volume info disk")).snapshots]).toEqual([0, []]);
  await json("check");
});

test("a backup ends even if each listing takes longer than a slice", async () => {
  await changePlan("enable");
  const { listItems, read } = scriptFileSystem("large", 3);
  const items = listItems();
  await on(async ({ session, caller }) => {
    // Only the run sees the time jump, so that its session does not expire.
    let skippedMs = 0;
    const { clock } = session.client;
    const skipping = { ...clock, nowMs: () => clock.nowMs() + skippedMs };
    const client = new Proxy(session.client, {
      get(target, name) {
        const value = name === "clock" ? skipping : Reflect.get(target, name);
        return typeof value === "function" ? value.bind(target) : value;
      },
    });
    listItems.mockClear().mockImplementation(() => {
      skippedMs += 16 * 60_000;
      return items;
    });
    const { backups } = await runBackups.run(
      new OperationContext({ ...session, client }, caller),
      {},
    );
    expect(backups).toContainEqual(expect.objectContaining({ name: "fs:large", size: 12 }));
  });
  expect(read).toHaveBeenCalledTimes(3);
});

test("a long backup is stored in slices, between which the others keep their schedule", async () => {
  const { read } = scriptFileSystem("slow", 3);
  const counts: number[] = [];
  read.mockImplementation(async () => {
    counts.push(await countBackups("s3://photos"));
    return await delay(2_000, utf8("data"));
  });
  await json("backup enable --every 2s --keep 10m");
  expect((await runAll()).backups).toContainEqual(
    expect.objectContaining({ name: "fs:slow", size: 12 }),
  );
  // Each read is in its own slice. A slow host may start several rounds between two of them.
  expect([counts.length, new Set(counts).size]).toEqual([3, 3]);
}, 180_000);

test("a file system that cannot be measured does not count as empty, and is backed up", async () => {
  await json("fs create unmeasured");
  const error = new Error("unavailable");
  await on(async (context) => {
    const [listed] = await listSubjects(context, "fs", undefined);
    expect(await listed?.subject.measure()).toBeGreaterThanOrEqual(0);
    vi.spyOn(FileSystems.prototype, "measure").mockRejectedValueOnce(error);
    await expect(listed?.subject.measure()).rejects.toBe(error);
  });
  scriptFileSystem("unknown").measure.mockRejectedValue(error);
  expect((await runAll()).backups).toContainEqual(expect.objectContaining({ name: "fs:unknown" }));
});
