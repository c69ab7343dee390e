import { Readable } from "node:stream";
import { expect, test } from "vitest";
import type { OperationContext } from "../../../admin/core/context.ts";
import { guardBackupLocks } from "../../../admin/core/safeguards.ts";
import { AsOfStore, findTampering } from "../../../admin/repository/as-of.ts";
import { LockingStore } from "../../../admin/repository/locks.ts";
import { prepareLocks, probeRemote } from "../../../admin/repository/probe.ts";
import { Series } from "../../../admin/repository/series.ts";
import { BackupWriter } from "../../../admin/repository/writer.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { sendHandshake } from "../../../gateway/service/replica-protocol.ts";
import { listAllVersions } from "../backup/attack.ts";
import { backUp, LockedRemote, restore, seriesIn } from "../backup/locked-remote.ts";
import { REAL_IO } from "../backup/real-io.ts";

async function start() {
  const remote = new LockedRemote();
  const store = remote.open();
  expect(await prepareLocks(store, REAL_IO, () => {})).toBe(true);
  const series = seriesIn(store);
  return { remote, store, series, repository: series.repository };
}

function fakeStatus(remote: LockedRemote, pattern: RegExp, statusCode: number): void {
  const head = { statusCode, statusMessage: "", headers: {} };
  remote.intercept = async (line, send) =>
    pattern.test(line) ? Object.assign(Readable.from([]), head) : await send();
}

test("every backup within the retention survives an intruder", async () => {
  const { remote, store, repository } = await start();
  const times = [0];
  for (let id = 1; id <= 10; id++) times.push(await remote.runDay(id, { keepDays: 4 }));
  expect((await findTampering(store, repository)).isTampered).toBe(false);
  await remote.attack();
  expect(await restore(store)).toEqual([""]);
  for (const id of [7, 8, 9, 10]) {
    const past = new AsOfStore(store, times[id] ?? 0);
    expect(await restore(past)).toEqual([`day ${id}`]);
    expect(await past.get(repository.inventoryPath)).toBeDefined();
  }
  const { isTampered, suggestedMs = 0 } = await findTampering(store, repository);
  expect([isTampered, await restore(new AsOfStore(store, suggestedMs))]).toEqual([
    true,
    ["day 10"],
  ]);
});

test("P33: the chunks of a shared series stay locked, and are restored as of a time", async () => {
  const { remote, store } = await start();
  let timeMs = 0;
  for (let id = 1; id <= 6; id++) timeMs = await remote.runDay(id, { shared: ["template"] });
  const shared = seriesIn(store).holderOf({ shared: "template" });
  expect(await store.list(shared.pathOf(0))).toHaveLength(2);
  await remote.attack();
  await shared.removeUpTo(Infinity, 0);
  expect(await restore(new AsOfStore(store, timeMs))).toEqual(["day 6"]);
});

test("a run locks a shared chunk once for all clones", async () => {
  const { remote, store } = await start();
  const retention = { intervalMs: DAY_MS, keepMs: DAY_MS };
  const chunk = { position: 0, shared: "template", read: async () => utf8("x") };
  const image = { kind: "complete", size: 1, shared: ["template"], createdMs: 0 } as const;
  for (const id of [1, 2]) {
    const locks = new LockingStore(store, DAY_MS);
    for (const name of ["a", "b", "c"]) {
      const series = Series.named(seriesIn(locks).repository, name);
      const base = (await series.readNewest()).newest;
      const options = { id, base, retention, checkLock: async () => {} };
      const source = { ...image, name, listChunks: async () => [chunk] };
      await locks.lockBackup(series, await new BackupWriter(series, options).write(source));
    }
    const renewals = remote.requests.filter((line) => /-chunk-\w+\?retention/.test(line));
    expect(renewals).toHaveLength(id - 1);
    remote.clock.advance(DAY_MS);
  }
});

test("a restore skips forged chunks from before its time, and refuses an overwritten manifest", async () => {
  const { remote, store, series, repository } = await start();
  const restoreNow = () => restore(new AsOfStore(store, remote.clock.wallMs() + 1_000));
  await remote.runDay(1);
  for (const { key } of await listAllVersions(store, series.pathOf(0)))
    await repository.write(key, utf8("forged"));
  const path = series.pathOf("manifest", 1);
  // A retried upload is no conflict.
  await store.put(path, (await store.get(path)) as Uint8Array);
  expect(await restoreNow()).toEqual(["day 1"]);
  await repository.write(path, (await repository.read(path)) as Uint8Array);
  await expect(restoreNow()).rejects.toMatchObject({ code: "IO" });
});

test("an intruder cannot turn the bucket into a replica, which would accept any dates", async () => {
  const { remote, store } = await start();
  await remote.runDay(1);
  for (const { key } of await listAllVersions(store, ""))
    await store.send({ method: "DELETE", key });
  const site = { lineage: "other", term: 0, role: "source", tokens: ["token"] } as const;
  await expect(sendHandshake(store.client, "bucket", { senderId: "other", site })).rejects.toThrow(
    "not empty",
  );
});

test("extends a shared chunk once per retention, to at most twice the retention", async () => {
  const { remote, store, series } = await start();
  for (let id = 1; id <= 12; id++) {
    const timeMs = await remote.runDay(id, { keepDays: 5 });
    const { newest } = await series.readNewest();
    const [shared] = (await series.readIndex(0, newest?.pages.get(0))) ?? [];
    const leftMs = (await store.readLock(series.pathOf(0, shared?.object?.name))) - timeMs;
    expect(leftMs).toBeGreaterThan(5 * DAY_MS);
    expect(leftMs).toBeLessThan(10 * DAY_MS);
  }
  expect(
    remote.requests.filter((line) => line.startsWith("PUT") && /-chunk-\w+\?retention/.test(line)),
  ).toHaveLength(2);
});

test("locks an existing repository, and accepts locks from a longer retention", async () => {
  const remote = new LockedRemote();
  await remote.open().ensureBucket();
  await remote.runDay(1, { isLocked: false });
  await expect(prepareLocks(remote.open(), REAL_IO, () => expect.fail("declined"))).rejects.toThrow(
    "declined",
  );
  expect(await remote.open().isVersioned()).toBe(false);
  expect(await prepareLocks(remote.open(), REAL_IO, () => {})).toBe(true);
  await remote.runDay(2, { keepDays: 30 });
  const timeMs = await remote.runDay(3);
  await remote.attack();
  expect(await restore(new AsOfStore(remote.open(), timeMs), 2)).toEqual(["day 2", "day 3"]);
});

test.each([true, false])(
  "the remote levels off, and a retired series ends (locked: %s)",
  async (isLocked) => {
    const { remote, store, series, repository } = await start();
    const counts = [];
    for (let id = 1; id <= 12; id++) {
      await remote.runDay(id, { isLocked });
      // Earlier builds pruned with delete markers.
      await store.send({ method: "DELETE", key: series.pathOf(7, `${id}-chunk-old`) });
      counts.push((await listAllVersions(store, repository.directory)).length);
    }
    expect(counts[11]).toBe(counts[7]);
    await remote.runDay(13, { isLocked, isAbsent: true });
    for (let id = 14; id < 24 && !(await series.isEmpty()); id++) {
      expect((await series.readNewest()).newest?.backup.id ?? id - 1).toBe(id - 1);
      await remote.runDay(id, { isLocked, isAbsent: true });
    }
    expect(await listAllVersions(store, series.directory)).toEqual([]);
  },
);

test("pruning keeps good versions below an intruder's, even without locks", async () => {
  const { remote, store, series, repository } = await start();
  let timeMs = 0;
  for (const id of [1, 2, 3]) timeMs = await remote.runDay(id, { isLocked: false });
  for (const { name } of await store.list(series.pathOf(0)))
    if (name.includes("chunk")) await store.put(series.pathOf(0, name), utf8("forged"));
  await store.send({ method: "DELETE", key: repository.inventoryPath });
  await remote.runDay(4, { isLocked: false });
  const past = new AsOfStore(store, timeMs);
  expect(await restore(past, 2)).toEqual(["day 2", "day 3"]);
  expect(await past.get(repository.inventoryPath)).toBeDefined();
});

test("a kill at any write harms no backup, and the next run completes the locks", async () => {
  for (let [step, isKilled] = [0, true]; isKilled; step++) {
    const { remote, store } = await start();
    for (const id of [1, 2, 3]) await remote.runDay(id);
    let left = step;
    remote.intercept = (line, send) =>
      line.startsWith("GET") || left-- > 0 ? send() : Promise.reject(new Error("killed"));
    isKilled = await backUp(remote.open(), 4).then(
      () => false,
      () => true,
    );
    expect(isKilled).toBe(left < 0);
    left = Infinity;
    expect(await restore(store, 3)).toEqual(expect.arrayContaining(["day 2", "day 3"]));
    const timeMs = await remote.runDay(5);
    remote.clock.advance(DAY_MS + 60_000);
    await remote.attack();
    expect(await restore(new AsOfStore(store, timeMs)), `step ${step}`).toEqual(["day 5"]);
  }
}, 120_000);

test("a backup fails if a lock is refused, or a chunk was replaced", async () => {
  const { remote, store, series } = await start();
  const manifest = await backUp(store, 1, { isLocked: false });
  const lock = () => new LockingStore(store, DAY_MS).lockBackup(series, manifest);
  fakeStatus(remote, /\?retention/, 403);
  await expect(lock()).rejects.toMatchObject({ code: "REJECTED" });
  const [chunk] = await store.list(series.pathOf(0));
  await store.put(series.pathOf(0, chunk?.name), utf8("forged"));
  await expect(lock()).rejects.toMatchObject({ reason: "DamagedBackup" });
});

test.each(["Fri, 01 Jan 2100 00:00:00 GMT", "soon"])(
  "locks nothing if the remote's date is %s",
  async (date) => {
    const { remote, store, repository } = await start();
    remote.intercept = async (_, send) => Object.assign(await send(), { headers: { date } });
    await expect(remote.runDay(1)).rejects.toMatchObject({ code: "REJECTED" });
    expect(await listAllVersions(store, repository.directory)).toEqual([]);
  },
);

test("the probe reports what the key has managed to do", async () => {
  const { remote, store } = await start();
  expect(await probeRemote(store, REAL_IO, true)).toEqual({
    deletion: "locked",
    canBackdate: false,
  });
  expect((await probeRemote(store, REAL_IO, false)).deletion).toBe("allowed");
  fakeStatus(remote, /^DELETE/, 204);
  expect(await prepareLocks(store, REAL_IO, () => {})).toBe(false);
  fakeStatus(remote, /object-lock/, 501);
  expect(await prepareLocks(store, REAL_IO, () => expect.fail("nothing to confirm"))).toBe(false);
});

test("a key that may not delete versions prunes with delete markers", async () => {
  const { remote, store, series, repository } = await start();
  const Statement = {
    Effect: "Deny",
    Principal: "*",
    Action: "s3:DeleteObjectVersion",
    Resource: "arn:aws:s3:::bucket/*",
  };
  await remote.caller().put("/bucket?policy", JSON.stringify({ Statement }));
  expect((await probeRemote(store, REAL_IO, false)).deletion).toBe("denied");
  for (const id of [1, 2, 3, 4, 5]) await remote.runDay(id, { isLocked: false });
  for (const view of [store, new AsOfStore(store, remote.clock.wallMs())])
    expect(await view.list(series.pathOf("manifest"))).toHaveLength(3);
  expect((await findTampering(store, repository)).isTampered).toBe(false);
});

test("later versions cost a restore one request per thousand", async () => {
  const { remote, store, series } = await start();
  const timeMs = await remote.runDay(1);
  const countRequests = async () => {
    remote.requests.length = 0;
    expect(await restore(new AsOfStore(store, timeMs))).toEqual(["day 1"]);
    return remote.requests.length;
  };
  const before = await countRequests();
  for (let count = 0; count < 1_001; count++)
    await store.send({ method: "DELETE", key: series.pathOf("manifest", 1 + (count % 2) * count) });
  expect(await countRequests()).toBe(before + 1);
}, 120_000);

test.each([{ isLocked: false }, { keepMs: DAY_MS }, { keepMs: 91 * DAY_MS }, { target: "other" }])(
  "the admin API cannot change locks to %j",
  (change) => {
    const old = { isLocked: true, keepMs: 30 * DAY_MS, target: "far" };
    const guard = (role: string, next: object) =>
      guardBackupLocks({ caller: { role } } as OperationContext, old, { ...old, ...next });
    expect(() => guard("apiAdmin", change)).toThrow(expect.objectContaining({ code: "DENIED" }));
    guard("admin", change);
  },
);

test("P26: pinned backups outlive their retention, while later ones are pruned", async () => {
  const { remote, store, series } = await start();
  const listChunkIds = async () =>
    (await store.list(series.pathOf(0))).flatMap(
      ({ name }) => /^(\d+)-chunk/.exec(name)?.[1] ?? [],
    );
  for (let id = 1; id <= 12; id++)
    await remote.runDay(id, { causes: id < 3 ? [] : [id < 5 ? "first" : "second"] });
  expect(await restore(store, 99)).toEqual([2, 4, 10, 11, 12].map((id) => `day ${id}`));
  expect(await listChunkIds()).not.toContain("5");
  for (const id of [13, 14]) await remote.runDay(id);
  expect(await restore(store, 99)).toEqual(["day 12", "day 13", "day 14"]);
  expect(await listChunkIds()).not.toContain("2");
});

test("P26: a removed subject keeps its pinned backup, however many losses follow", async () => {
  const { remote, store, series } = await start();
  await remote.runDay(1);
  for (let id = 2; id <= 20; id++) await remote.runDay(id, { isAbsent: true, causes: [`${id}`] });
  expect((await series.readNewest()).newest?.pins?.[0]).toMatchObject({ cause: "2", id: 1 });
  expect(await restore(store, 99)).toEqual(["day 1", ""]);
});

test("the admin API can lock new backups for at most 90 days", () => {
  const context = { caller: { role: "apiAdmin" } } as OperationContext;
  const lock = (days: number) =>
    guardBackupLocks(context, undefined, { isLocked: true, keepMs: days * DAY_MS });
  lock(90);
  expect(() => lock(91)).toThrow(expect.objectContaining({ code: "DENIED" }));
});
