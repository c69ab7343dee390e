import { randomBytes } from "node:crypto";
import { describe, expect, test, vi } from "vitest";
import { listRetiredSeries } from "../../../admin/backup/run.ts";
import { proveBackup } from "../../../admin/backup/subjects/proof.ts";
import {
  findResumableId,
  restoreVolume,
  withVolumeSource,
} from "../../../admin/backup/subjects/volume-images.ts";
import type { Source } from "../../../admin/repository/image-writer.ts";
import { findLoss, readHistories, selectBackup } from "../../../admin/repository/listing.ts";
import { backupInventory, Repository } from "../../../admin/repository/repository.ts";
import { advanceTimeline } from "../../../admin/repository/rollback-marker.ts";
import {
  backupManifest,
  CHUNK_SIZE,
  listKept,
  MAX_BACKUPS,
  type Manifest,
  PAGE_SIZE,
  Series,
} from "../../../admin/repository/series.ts";
import { BackupWriter, type WriteOptions } from "../../../admin/repository/writer.ts";
import { RESTORED_LAYER_GAP } from "../../../block/volume/layers.ts";
import { MAX_SNAPSHOTS } from "../../../block/volume/record.ts";
import { addSnapshot } from "../../../block/volume/snapshots.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { createPrng, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { digest, TransferFixture } from "../../block/transfer/fixture.ts";
import { createHistory } from "../../block/transfer/history.ts";
import { MemoryStore } from "./memory-store.ts";
import { REAL_IO } from "./real-io.ts";

const DAY = 86_400_000;
const { KELP_LONG } = process.env;

class Backups {
  readonly store = new MemoryStore();
  readonly series = Series.named(new Repository(this.store, randomBytes(32), REAL_IO), "a");
  readonly reads: string[] = [];
  lastId = 0;

  async write(source: Source, options: Partial<WriteOptions> = {}) {
    const writer = new BackupWriter(this.series, {
      id: ++this.lastId,
      base: (await this.series.readNewest()).newest,
      retention: { intervalMs: DAY, keepMs: 2 * DAY },
      checkLock: async () => {},
      ...options,
    });
    const manifest = await writer.write(source);
    await writer.prune(manifest);
    return { manifest, ...writer.counts };
  }

  /** Each word is a page, and each letter a chunk. By default, backups are one day apart. */
  add(text: string, options: Partial<WriteOptions & Pick<Source, "kind" | "createdMs">> = {}) {
    const { kind = "complete", createdMs = this.lastId * DAY } = options;
    const pages = text.split(" ");
    const listChunks = async (page: number) =>
      [...(pages[page] ?? "")].map((letter, slot) => ({
        position: (page * PAGE_SIZE) / CHUNK_SIZE + slot,
        origin: letter,
        read: async () => {
          this.reads.push(letter);
          return Buffer.from(letter);
        },
      }));
    return this.write(
      { name: "a", kind, createdMs, size: pages.length * PAGE_SIZE, listChunks },
      options,
    );
  }

  /** Rewrites the newest manifest as release 0.1 stored it, without the fields that came later. */
  async downgradeManifest(): Promise<void> {
    const newest = assertDefined((await this.series.readNewest()).newest, "a backup");
    const data = encode(backupManifest, { ...newest, notes: undefined, ownBytes: undefined });
    expect(data[0]).toBeLessThanOrEqual(2);
    await this.series.repository.write(this.series.pathOf("manifest", newest.backup.id), data);
  }

  async listIds(): Promise<number[]> {
    const { newest } = await this.series.readNewest();
    return newest ? [...newest.earlier, newest.backup].map(({ id }) => id) : [];
  }

  async read(id: number): Promise<string> {
    let text = "";
    const manifest = assertDefined(await this.series.readManifest(id), `manifest ${id}`);
    for await (const { data } of this.series.readChunks(manifest)) text += Buffer.from(data);
    return text;
  }

  async readAll(): Promise<string[]> {
    return await Promise.all((await this.listIds()).map((id) => this.read(id)));
  }
}

const crash = () => Promise.reject(new Error("crash"));

describe("a series", () => {
  test("stores only changes, and prunes only what no kept backup needs", async () => {
    const backups = new Backups();
    for (const text of ["ab x", "ac x", "ad", "ae", "af"]) await backups.add(text);
    expect(backups.reads.join("")).toBe("abxcdef");
    expect(await backups.readAll()).toEqual(["ad", "ae", "af"]);
    expect(backups.store.objects.size).toBe(4 + 3 + 3);
  });

  test("resumes without reading or uploading the finished pages again", async () => {
    const backups = new Backups();
    await expect(backups.add("ab cd", { onPage: crash })).rejects.toThrow("crash");
    expect(await backups.listIds()).toEqual([]);
    expect(await backups.add("aB cd")).toMatchObject({ newBytes: 3, repairedObjects: 0 });
    expect(backups.reads.join("")).toBe("abBcd");
    expect(await backups.readAll()).toEqual(["aBcd"]);
  });

  test("survives deletions that arrive after the next backup", async () => {
    const backups = new Backups();
    const late: (() => void)[] = [];
    backups.store.deliver = (kind, apply) => (kind === "put" ? apply() : void late.push(apply));
    for (const text of ["a", "b", "b", "b", "a"]) await backups.add(text);
    for (const apply of late) apply();
    expect(await backups.readAll()).toEqual(["b", "b", "a"]);
  });

  const seeds = Array.from({ length: KELP_LONG ? 100 : 3 }, (_, seed) => seed);
  test.each(seeds)("stays intact while deposed writers continue, seed %i", async (seed) => {
    const [backups, prng] = [new Backups(), createPrng(seed)];
    const texts = new Map<number, string>();
    const late: (() => unknown)[] = [];
    backups.store.deliver = (kind, apply) => (kind === "put" ? apply() : void late.push(apply));
    const word = () => randomPick(prng, ["", "a", "b", "ab", "cb"]);
    for (let id = 1; id <= 25; id++) {
      const text = `${word()} ${word()}`;
      texts.set(id, text.replace(" ", ""));
      await new Promise<unknown>((next, fail) => {
        let stepsLeft = randomInt(prng, 6);
        const mayPause = async () => {
          if (stepsLeft-- !== 0) return;
          await new Promise((resume) => next(late.push(() => Promise.all([resume(0), done]))));
        };
        const checkLock = () => (backups.lastId === id ? mayPause() : crash());
        const done = backups.add(text, { checkLock, onPage: mayPause }).then(next, fail);
      });
      while (late.length > 0 && randomInt(prng, 4) > 0)
        await late.splice(randomInt(prng, late.length), 1)[0]?.();
      const expected = (await backups.listIds()).map((each) => texts.get(each));
      expect(await backups.readAll()).toEqual(expected);
    }
  });

  test.each(["missing", "overwritten", "swapped", "rotten", "forged"])(
    "detects and repairs a chunk that is %s",
    async (fault) => {
      const backups = new Backups();
      const { store } = backups;
      await backups.add("ab");
      const [first = "", second = ""] = store.find("-chunk-");
      if (fault === "missing") await store.remove([first]);
      if (fault === "overwritten") await store.put(first, Buffer.from("x"));
      if (fault === "forged") await backups.series.repository.write(first, Buffer.from("x"));
      if (fault === "swapped")
        await store.put(first, assertDefined(await store.get(second), second));
      if (fault === "rotten") (await store.get(first))?.reverse();
      await expect(backups.read(1)).rejects.toMatchObject({ code: "IO" });
      const verify = fault === "rotten" ? "all" : undefined;
      expect(await backups.add("ab", { verify })).toMatchObject({
        newBytes: 1,
        repairedObjects: 1,
      });
      expect(await backups.readAll()).toEqual(["ab", "ab"]);
    },
  );

  test("finds and repairs silent corruption, one share in each backup", async () => {
    const backups = new Backups();
    await backups.add("abc def");
    for (const name of backups.store.find("-chunk-")) (await backups.store.get(name))?.reverse();
    const repaired: number[] = [];
    for (const scrubCycle of [3, 0, 0, 3, 3, 3])
      repaired.push((await backups.add("abc def", { scrubCycle })).repairedObjects);
    expect(repaired).toEqual([2, 0, 0, 2, 2, 0]);
    expect(backups.reads).toHaveLength(12);
    expect(await backups.readAll()).toEqual(["abcdef", "abcdef", "abcdef"]);
  });

  test("tells an object that the server cannot read from an outage", async () => {
    const backups = new Backups();
    const { store, series } = backups;
    await backups.add("a");
    await store.put(series.repository.inventoryPath, Buffer.from("x"));
    store.failsToRead = () => true;
    await expect(series.readNewest()).rejects.toMatchObject({ code: "TIMEOUT" });
    let failuresLeft = 1;
    store.failsToRead = () => failuresLeft-- > 0;
    expect(await backups.listIds()).toEqual([1]);
    store.failsToRead = (name) => name.includes("-chunk-");
    await expect(backups.read(1)).rejects.toMatchObject({ reason: "DamagedBackup" });
    expect(await backups.add("a", { scrubCycle: 1 })).toMatchObject({ repairedObjects: 1 });
  });

  test("does not reveal equal chunks in different directories", async () => {
    const backups = new Backups();
    await backups.add("a a");
    expect(new Set(backups.store.find("-chunk-").map((name) => name.slice(-32))).size).toBe(2);
  });

  test.each(["/2-index-", "/manifest/2"])(
    "does not take a damaged %s for an empty one",
    async (part) => {
      const backups = new Backups();
      for (const text of ["ab", "ac", "ad"]) await backups.add(text);
      for (const name of backups.store.find(part)) await backups.store.put(name, Buffer.from("x"));
      await backups.add("ae");
      expect([await backups.read(3), await backups.read(4)]).toEqual(["ad", "ae"]);
    },
  );

  test.each(["/2-index-", "/manifest/2"])(
    "continues after damage to the newest %s",
    async (part) => {
      const backups = new Backups();
      for (const text of ["ab", "ac"]) await backups.add(text);
      for (const name of backups.store.find(part)) await backups.store.put(name, Buffer.from("x"));
      await backups.add("ac");
      expect([await backups.read(1), await backups.read(3)]).toEqual(["ab", "ac"]);
    },
  );
});

describe("a restore of all volumes", () => {
  async function readHistory({ series }: Backups, inventory: Uint8Array) {
    const { repository } = series;
    await repository.write(repository.inventoryPath, inventory);
    return assertDefined((await readHistories(repository, [], [series])).histories[0], "a series");
  }
  const withoutBackup = encode(backupInventory, new Map([["a", 0]]));

  test("works with an inventory that cannot be decoded", async () => {
    const backups = new Backups();
    const { manifest } = await backups.add("a");
    expect(await selectBackup(await readHistory(backups, Buffer.of(9)), {})).toEqual(manifest);
  });

  test("works after a timeout on the inventory, which other readers get as an error", async () => {
    const backups = new Backups();
    const { repository } = backups.series;
    const { manifest } = await backups.add("a");
    backups.store.failsToRead = (name) => name === repository.inventoryPath;
    expect(await selectBackup(await readHistory(backups, withoutBackup), {})).toEqual(manifest);
    // A run that took this for a missing inventory would write a new one without its entries.
    const reading = repository.read(repository.inventoryPath);
    await expect(reading).rejects.toMatchObject({ code: "TIMEOUT" });
  });

  test("is not misled by a trailing partial backup", async () => {
    const backups = new Backups();
    await backups.add("a", { kind: "partial" });
    expect(findLoss(await readHistory(backups, Buffer.of(9)))).toBeDefined();
    const { manifest } = await backups.add("b");
    await backups.add("c", { kind: "partial" });
    for (const id of [undefined, 3])
      expect(await selectBackup(await readHistory(backups, withoutBackup), { id })).toEqual(
        manifest,
      );
  });

  test("reports an unfinished volume whose backup has expired", async () => {
    const backups = new Backups();
    for (const text of "abcd") await backups.add(text);
    const history = await readHistory(backups, withoutBackup);
    expect((await selectBackup(history, { resumedId: 2 }))?.backup.id).toBe(2);
    await expect(selectBackup(history, { resumedId: 1 })).rejects.toMatchObject({
      code: "NOT_FOUND",
    });
  });

  test("reports a volume without a backup that has a removed volume's name", async () => {
    const backups = new Backups();
    await backups.add("a");
    expect(findLoss(await readHistory(backups, withoutBackup))).toBeUndefined();
    await backups.add("", { kind: "absent" });
    expect(findLoss(await readHistory(backups, withoutBackup))).toBeDefined();
  });
});

describe("retention", () => {
  test.each([
    ["a clock that jumps ahead", [100, 101, 102, 9_000], [2, 3, 4]],
    ["a clock that jumps back", [100, 101, 102, 0], [2, 3, 4]],
    ["a backup from the future", [9_000, 101, 102, 103], [2, 3, 4]],
    ["extra backups", [100, 101, 101, 101, 101], [1, 2, 3, 4, 5]],
  ])("withstands %s", async (_, days, kept) => {
    const backups = new Backups();
    for (const day of days) await backups.add("a", { createdMs: day * DAY });
    expect(await backups.listIds()).toEqual(kept);
  });

  test("frees a full remote when it is shortened", async () => {
    const backups = new Backups();
    const { store } = backups;
    for (const text of "abc") await backups.add(text);
    const capacity = store.objects.size;
    store.deliver = (kind, apply) => {
      if (kind === "put" && store.objects.size >= capacity) throw new Error("full");
      apply();
    };
    const retention = { intervalMs: DAY, keepMs: DAY };
    await expect(backups.add("d", { isBaseConfirmed: true })).rejects.toThrow("full");
    const shortened = { retention, shortensRetention: true };
    await expect(backups.add("d", shortened)).rejects.toThrow("full");
    await backups.add("d", { ...shortened, isBaseConfirmed: true });
    expect(await backups.readAll()).toEqual(["c", "d"]);
  });

  const brief = { intervalMs: 1, keepMs: 1 };

  test.each(["complete", "absent"] as const)(
    "P35: outlasts a shorter one, whose backups are %s",
    async (kind) => {
      const backups = new Backups();
      await backups.add("a");
      for (const createdMs of [10, 20, 30, 9_000 * DAY, 40])
        await backups.add("b", { kind, createdMs, retention: brief, isBaseConfirmed: true });
      expect(await backups.read(1)).toBe("a");
      await backups.add("b", { createdMs: 3 * DAY, retention: { intervalMs: DAY, keepMs: DAY } });
      expect(await backups.listIds()).not.toContain(1);
    },
  );

  test("P35: is taken from the plan for the backups of an older build", async () => {
    const backups = new Backups();
    await backups.add("a");
    await backups.downgradeManifest();
    await backups.add("b", { createdMs: 10, retention: { ...brief, legacyKeepMs: DAY } });
    for (const createdMs of [20, 30]) await backups.add("b", { createdMs, retention: brief });
    expect(await backups.read(1)).toBe("a");
  });

  test("P35: is not cut short by a flood of backups", async () => {
    const backups = new Backups();
    const { manifest } = await backups.add("a");
    const { backup } = manifest;
    const earlier = Array.from({ length: MAX_BACKUPS - 2 }, (_, at) => ({ ...backup, id: at + 1 }));
    backups.lastId = MAX_BACKUPS - 1;
    const base = { ...manifest, earlier, backup: { ...backup, id: backups.lastId } };
    await backups.add("b", { base, createdMs: 1, retention: { ...brief, legacyKeepMs: DAY } });
    for (const createdMs of [10, 20]) await backups.add("b", { createdMs, retention: brief });
    // The longer retention does not make the last brief backup hold its slot.
    await backups.add("b", { createdMs: 30 });
    await expect(backups.add("b", { createdMs: 40 })).rejects.toMatchObject({ code: "REJECTED" });
    expect(await backups.listIds()).toHaveLength(MAX_BACKUPS);
    expect(await backups.read(1)).toBe("a");
    expect(backups.store.find("/manifest/")).toHaveLength(2);
  });

  test("lets no partial backup displace a complete one", async () => {
    const backups = new Backups();
    await backups.add("a");
    for (const text of "bcde") await backups.add(text, { kind: "partial" });
    expect(await backups.readAll()).toEqual(["a", "e"]);
  });

  test.each(["lostPgs", "checkedLostPgs"])(
    "retires no volume while the map has %s",
    async (table) => {
      const backups = new Backups();
      await backups.add("a");
      const { repository, directory } = backups.series;
      const intact = { lostPgs: new Map(), checkedLostPgs: new Map() };
      const lost = { ...intact, [table]: new Map([[1, new Map([[0, { pgNum: 1, epoch: 1 }]])]]) };
      expect(await listRetiredSeries(repository, [], lost)).toEqual([]);
      expect(await listRetiredSeries(repository, ["a"], intact)).toEqual([]);
      expect(await listRetiredSeries(repository, [], intact)).toMatchObject([{ directory }]);
    },
  );

  test("keeps a removed volume's backups for the usual time, and then leaves nothing", async () => {
    const backups = new Backups();
    await backups.add("a");
    for (const _ of [1, 2]) await backups.add("", { kind: "absent" });
    expect(await backups.read(1)).toBe("a");
    const { store, series } = backups;
    expect(await series.isEmpty()).toBe(false);
    const directories = await store.list(series.directory);
    await backups.add("", { kind: "absent" });
    expect(store.find("")).toEqual([]);
    store.list = async (path) => (path === series.directory ? directories : []);
    expect(await series.isEmpty()).toBe(true);
  });
});

describe("a volume", () => {
  function setUp(objectSize = CHUNK_SIZE) {
    const [fixture, backups] = [new TransferFixture(objectSize), new Backups()];
    const { volumes, options } = fixture;
    const withSource = <T>(body: (source: Source) => Promise<T>) =>
      withVolumeSource(volumes, backups.series.repository, { name: "a", id: 1 }, body);
    const backUp = (during?: (source: Source) => Promise<unknown>) =>
      withSource(async (source) => {
        await during?.(source);
        return await backups.write(source);
      });
    const restore = async (manifest: Manifest, onDamage?: () => void) => {
      const name = `copy${manifest.backup.id}`;
      await restoreVolume(volumes, backups.series, manifest, { ...options, name, onDamage });
      return digest(await fixture.read(name));
    };
    return { fixture, volumes, backups, backUp, restore, withSource };
  }

  describe("P10", () => {
    /** Runs `body` on a volume that has a chunk of "0". */
    function withVolume(body: (setup: ReturnType<typeof createSetup>) => Promise<void>) {
      const setup = createSetup();
      return setup.fixture.run(async () => {
        await setup.fixture.create("a", 512);
        await setup.fill("0");
        await body(setup);
      });
    }

    function createSetup() {
      const { fixture, backups, withSource, restore } = setUp();
      const fill = (letter: string) => fixture.write("a", 0, Buffer.alloc(512, letter));
      /** With `isLegacy`, it stores the origins and the manifest as builds without timelines did. */
      const backUp = ({ isLegacy, ...options }: Partial<WriteOptions> & { isLegacy?: true } = {}) =>
        withSource(async (source) => {
          let readCount = 0;
          const chunks = (await source.listChunks(0)).map((chunk) => ({
            ...chunk,
            ...(isLegacy && { origin: assertDefined(chunk.legacyOrigin, "origin") }),
            read: () => chunk.read().finally(() => readCount++),
          }));
          const result = await backups.write(
            { ...source, listChunks: async () => chunks },
            options,
          );
          if (isLegacy) await backups.downgradeManifest();
          const isCorrect = (await restore(result.manifest)) === digest(await fixture.read("a"));
          const doubts = listKept((await backups.series.readNewest()).newest).map(
            (each) => each.doubt,
          );
          return { ...result, readCount, isCorrect, doubts };
        });
      return { fixture, backups, fill, backUp };
    }

    test.each(["finished", "unfinished"])("trusts no %s backup from before a rollback", (how) =>
      withVolume(async ({ fixture, fill, backUp }) => {
        await backUp();
        const restoreImage = fixture.cluster.objects.saveImage();
        await fill("A");
        if (how === "finished") await backUp();
        else await expect(backUp({ checkLock: crash })).rejects.toThrow("crash");
        restoreImage();
        await fill("B");
        expect(await backUp()).toMatchObject({ isCorrect: true, readCount: 1 });
        const next = await backUp();
        expect(next).toMatchObject({ isCorrect: true, readCount: 0 });
        expect(next.doubts.filter(Boolean)).toEqual([]);
      }),
    );

    test.each(["failed", "retried"])(
      "notices a rollback after a %s marker upload arrives late",
      (how) =>
        withVolume(async ({ fixture, backups: { store }, fill, backUp }) => {
          await backUp();
          const put = store.put.bind(store);
          let arrive: () => Promise<unknown> = crash;
          const spy = vi.spyOn(store, "put").mockImplementation((name, data) => {
            if (!name.endsWith("/timeline")) return put(name, data);
            arrive = () => put(name, data);
            return how === "failed" ? crash() : put(name, data);
          });
          if (how === "failed") await expect(backUp()).rejects.toThrow("crash");
          else await backUp();
          spy.mockRestore();
          const restoreImage = fixture.cluster.objects.saveImage();
          await fill("A");
          expect(await backUp()).toMatchObject({ isCorrect: true });
          await arrive();
          restoreImage();
          await fill("B");
          expect(await backUp()).toMatchObject({ isCorrect: true, readCount: 1 });
          expect(await backUp()).toMatchObject({ isCorrect: true, readCount: 0 });
        }),
    );

    test("notices a rollback past a backup without a sequence number, as of an older build", () =>
      withVolume(async ({ fixture, backups: { store }, fill, backUp }) => {
        await backUp();
        const restoreImage = fixture.cluster.objects.saveImage();
        await fill("A");
        await backUp();
        await store.remove(store.find("timeline/"));
        restoreImage();
        await fill("B");
        expect(await backUp()).toMatchObject({ isCorrect: true, readCount: 1 });
      }));

    test("deletes old sequence numbers, but never the highest", () =>
      withVolume(async ({ fixture: { volumes }, backups: { store, series } }) => {
        const timelines = new Set<string>();
        for (let sequence = 1; sequence <= 100; sequence++) {
          timelines.add(await advanceTimeline(volumes.catalog, series.repository));
          expect(store.find(`timeline/${sequence}`)).toHaveLength(1);
        }
        expect(store.find("timeline/").length).toBeLessThan(50);
        expect(timelines.size).toBe(1);
      }));

    test("stays incremental after failures, and rereads if the marker is lost", () =>
      withVolume(async ({ backups: { store }, backUp }) => {
        await expect(backUp({ checkLock: crash })).rejects.toThrow("crash");
        const put = vi.spyOn(store, "put").mockImplementation(crash);
        for (const _ of [1, 2]) await expect(backUp()).rejects.toThrow("crash");
        put.mockRestore();
        expect(await backUp()).toMatchObject({ isCorrect: true, readCount: 0 });
        await store.remove(store.find("timeline"));
        expect(await backUp()).toMatchObject({ readCount: 1, newBytes: 0 });
      }));

    test("continues an older build's intact backups without uploading them again", () =>
      withVolume(async ({ backUp }) => {
        await backUp({ isLegacy: true });
        expect(await backUp()).toMatchObject({ newBytes: 0, doubts: ["unverified", undefined] });
      }));

    test("heals an older build's wrong backups, and marks them", () =>
      withVolume(async ({ fixture, fill, backUp }) => {
        const restoreImage = fixture.cluster.objects.saveImage();
        await backUp({ isLegacy: true });
        restoreImage();
        await fill("B");
        expect(await backUp({ isLegacy: true })).toMatchObject({ isCorrect: false });
        await expect(backUp({ checkLock: crash })).rejects.toThrow("crash");
        expect(await backUp()).toMatchObject({ isCorrect: true });
        expect((await backUp()).doubts).toEqual(["suspect", "suspect", undefined, undefined]);
      }));

    test("reads frozen layers again after a catalog repair", () =>
      withVolume(async ({ fixture: { volumes }, fill, backUp }) => {
        const older = await volumes.catalog.require({ name: "a" });
        await backUp();
        await volumes.catalog.update(older, (volume) => ({ ...volume, layer: older.layer }));
        await fill("B");
        const layer = older.layer + 1 + RESTORED_LAYER_GAP;
        const branches = [{ layer, base: older.layer }];
        await volumes.catalog.update(older, (volume) => ({ ...volume, layer, branches }));
        expect(await backUp()).toMatchObject({ isCorrect: true });
      }));
  });

  test.each(KELP_LONG ? [4_096, 1 << 18, 1 << 21] : [4_096])(
    "is restored after clones, resizes and rollbacks, with objects of %i bytes",
    async (objectSize) => {
      for (let seed = 0; seed < (KELP_LONG ? 4 : 1); seed++) {
        const { fixture, volumes, backUp, restore } = setUp(objectSize);
        await fixture.run(async () => {
          for (const [snapshot, content] of await createHistory(fixture, createPrng(seed), 8)) {
            await volumes.rollback("a", snapshot);
            expect(await restore((await backUp()).manifest)).toBe(digest(content));
          }
        });
      }
    },
  );

  test.each([1 << 18, 1 << 21])(
    "needs no base snapshot, with objects of %i bytes",
    (objectSize) => {
      const { fixture, volumes, backUp, restore } = setUp(objectSize);
      return fixture.run(async () => {
        for (const _ of ["created", "created again"]) {
          await fixture.create("a", 2.5 * CHUNK_SIZE);
          await fixture.write("a", 0, randomBytes(2.5 * CHUNK_SIZE));
          await backUp(() => fixture.write("a", CHUNK_SIZE + 7, randomBytes(9)));
          expect((await volumes.catalog.require({ name: "a" })).snapshots).toEqual([]);
          const { manifest, newBytes } = await backUp();
          expect(newBytes).toBe(CHUNK_SIZE);
          expect(await restore(manifest)).toBe(digest(await fixture.read("a")));
          await volumes.finishPendingWork(await volumes.remove("a"));
        }
      });
    },
  );

  test.each(["snapshot", "volume"])("fails its backup if a user removes the %s", (what) => {
    const { fixture, volumes, backups, backUp } = setUp();
    return fixture.run(async () => {
      await fixture.create("a", 512);
      await fixture.write("a", 0, randomBytes(512));
      const interfere = async (source: Source) => {
        await source.listChunks(0);
        await fixture.write("a", 0, randomBytes(512));
        const removal =
          what === "volume"
            ? volumes.remove("a")
            : volumes.removeSnapshot("a", "kelp-backup-1.tmp");
        await volumes.finishPendingWork(await removal);
      };
      await expect(backUp(interfere)).rejects.toMatchObject({ code: "NOT_FOUND" });
      expect(await backups.listIds()).toEqual([]);
    });
  });

  test("can have the maximum number of snapshots besides that of a backup", () => {
    const { fixture, volumes, backUp } = setUp();
    return fixture.run(async () => {
      await fixture.create("a", 512);
      const names = Array.from({ length: MAX_SNAPSHOTS - 1 }, (_, index) => `s${index}`);
      await volumes.changeLocked({ name: "a" }, (volume) =>
        names.reduce((record, name) => addSnapshot(record, name, 0), volume),
      );
      await backUp(() => volumes.snapshot("a", "last"));
      await backUp();
      await expect(volumes.snapshot("a", "excess")).rejects.toMatchObject({ code: "INVALID" });
    });
  });

  test("P21: fails its restore test if the backup has other data", () => {
    const { fixture, backups, backUp, withSource } = setUp();
    const prove = () => withSource((source) => proveBackup(backups.series, 1, source));
    return fixture.run(async () => {
      await fixture.create("a", 3 * CHUNK_SIZE);
      await fixture.write("a", CHUNK_SIZE, randomBytes(512));
      await backUp();
      await prove();
      await fixture.write("a", 0, randomBytes(512));
      await expect(prove()).rejects.toMatchObject({ code: "IO" });
    });
  });

  test("is backed up without waiting for a flatten", () => {
    const { fixture, volumes, backUp } = setUp();
    return fixture.run(async () => {
      await fixture.create("parent", 512);
      await volumes.snapshot("parent", "s");
      await volumes.clone("parent", "s", "a");
      await backUp(() => volumes.flatten("a"));
      expect(await volumes.catalog.read("a")).toMatchObject({ snapshots: [], flattenFrom: 0 });
    });
  });

  test("stays unusable after a failed restore, which can resume past the damage", () => {
    const { fixture, backups, backUp, restore } = setUp();
    return fixture.run(async () => {
      await fixture.create("a", CHUNK_SIZE + 512);
      await fixture.write("a", 0, randomBytes(512));
      const expected = await restore((await backUp()).manifest);
      await fixture.write("a", CHUNK_SIZE, randomBytes(512));
      const { manifest } = await backUp();
      await backups.store.remove(backups.store.find("/2-chunk-"));
      await expect(restore(manifest)).rejects.toMatchObject({ code: "IO" });
      await expect(fixture.read("copy2")).rejects.toMatchObject({ code: "BUSY" });
      expect(findResumableId(backups.series, await fixture.volumes.catalog.read("copy2"))).toBe(2);
      expect(await restore(manifest, () => {})).toBe(expected);
    });
  });
});
