import { randomBytes } from "node:crypto";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { proveBackup } from "../../../admin/backup/subjects/proof.ts";
import {
  canBeParent,
  chooseParents,
  findClonedSnapshots,
} from "../../../admin/backup/subjects/volume-clones.ts";
import {
  type RestoreOptions,
  restoreVolume,
  withVolumeSource,
} from "../../../admin/backup/subjects/volume-images.ts";
import { type Source, sourceFromBytes } from "../../../admin/repository/image-writer.ts";
import { Repository } from "../../../admin/repository/repository.ts";
import { CHUNK_SIZE, listKept, PAGE_SIZE, Series } from "../../../admin/repository/series.ts";
import { listUnusedShared } from "../../../admin/repository/shared-series.ts";
import { BackupWriter, type WriteOptions } from "../../../admin/repository/writer.ts";
import { Attachment } from "../../../block/volume/attachment.ts";
import type { VolumeRecord } from "../../../block/volume/record.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { digest, TransferFixture } from "../../block/transfer/fixture.ts";
import { MemoryStore } from "./memory-store.ts";
import { REAL_IO } from "./real-io.ts";

const SIZE = 3 * CHUNK_SIZE;

/** A cluster with a template, and daily backups that are kept for two days. */
class Site extends TransferFixture {
  readonly store = new MemoryStore();
  readonly repository = new Repository(this.store, new Uint8Array(32), REAL_IO);
  writeOptions: Partial<WriteOptions> = {};
  editSource = (source: Source) => source;
  day = 0;

  seriesOf(name: string): Series {
    return Series.named(this.repository, name);
  }

  async cloneTemplate(...names: string[]): Promise<void> {
    for (const name of names) await this.volumes.clone("template", undefined, name);
  }

  async remove(name: string): Promise<void> {
    await this.volumes.finishPendingWork(await this.volumes.remove(name));
  }

  /** Backs up the named volumes, and retires all other series, as a run does. Returns the uploaded bytes. */
  async backUp(...names: string[]): Promise<number> {
    const { volumes, repository } = this;
    const [id, all]: [number, VolumeRecord[]] = [++this.day, []];
    for await (const volume of volumes.catalog.list()) all.push(volume);
    const covered = all.filter(({ name }) => names.includes(name));
    const listCloned = findClonedSnapshots(all, covered);
    let newBytes = 0;
    for (const volume of covered) {
      const options = { name: volume.name, id, cloned: listCloned(volume) };
      await withVolumeSource(volumes, repository, options, async (source) => {
        newBytes += await this.addBackup(this.seriesOf(volume.name), this.editSource(source));
        await proveBackup(this.seriesOf(volume.name), id, source);
      });
    }
    const present = names.map((name) => this.seriesOf(name).directory);
    const absent = sourceFromBytes({ name: "", kind: "absent", createdMs: 0 }, EMPTY_BYTES);
    for (const series of await Series.list(repository))
      if (!present.includes(series.directory)) await this.addBackup(series, absent);
    const wanted = covered.flatMap(listCloned).map(({ name }) => name);
    for (const series of await listUnusedShared(repository, wanted))
      await this.addBackup(series, absent);
    return newBytes;
  }

  async addBackup(series: Series, source: Source): Promise<number> {
    const writer = new BackupWriter(series, {
      id: this.day,
      base: (await series.readNewest()).newest,
      retention: { intervalMs: DAY_MS, keepMs: 2 * DAY_MS },
      checkLock: async () => {},
      ...this.writeOptions,
    });
    await writer.prune(await writer.write({ ...source, createdMs: this.day * DAY_MS }));
    return writer.counts.newBytes;
  }

  async readSaved(name: string, id = this.day) {
    const series = this.seriesOf(name);
    return { series, manifest: assertDefined(await series.readManifest(id), `backup ${id}`) };
  }

  /** Returns the digest of the data in a backup. */
  async readBackup(name: string, id?: number): Promise<string> {
    const { series, manifest } = await this.readSaved(name, id);
    const image = Buffer.alloc(manifest.backup.size);
    for await (const { offset, data } of series.readChunks(manifest)) image.set(data, offset);
    return digest(image);
  }

  /** Returns the digest of the restored volume. */
  async restore(into: TransferFixture, name: string, options: Partial<RestoreOptions> = {}) {
    const { series, manifest } = await this.readSaved(name);
    await restoreVolume(into.volumes, series, manifest, { ...into.options, name, ...options });
    return digest(await into.read(options.name ?? name));
  }

  countChunks(): number {
    return this.store.find("-chunk-").length;
  }
}

function withSite(body: (site: Site, original: string) => Promise<void>, objectSize = CHUNK_SIZE) {
  const site = new Site(objectSize);
  return site.run(async () => {
    const data = randomBytes(SIZE);
    await site.create("template", SIZE);
    await site.write("template", 0, data);
    await body(site, digest(data));
  });
}

describe("P33: a shared series", () => {
  test("is uploaded once, and spares the other clones a download", () =>
    withSite(async (site) => {
      await site.cloneTemplate("a", "b");
      await site.backUp("a");
      const get = vi.spyOn(site.store, "get");
      expect(await site.backUp("a", "b", "template")).toBe(0);
      expect(site.countChunks()).toBe(3);
      // Only the restore tests read chunks.
      expect(get.mock.calls.filter(([name]) => name.includes("-chunk-"))).toHaveLength(3 * 3);
    }));

  test("is uploaded once by clones that take turns", async () => {
    const site = new Site();
    const source = (name: string): Source => ({
      ...{ name, kind: "complete", createdMs: 0, size: 2 * PAGE_SIZE, shared: ["template"] },
      async listChunks(page) {
        const [position, read] = [(page * PAGE_SIZE) / CHUNK_SIZE, async () => Buffer.from("x")];
        return [{ position, origin: `${page}`, shared: "template", read }];
      },
    });
    site.day = 1;
    site.writeOptions = {
      async onPage() {
        site.writeOptions = {};
        await site.addBackup(site.seriesOf("b"), source("b"));
      },
    };
    const put = vi.spyOn(site.store, "put");
    await site.addBackup(site.seriesOf("a"), source("a"));
    // A second upload would also change the ETag that b has recorded, and so fail its locks.
    expect(put.mock.calls.filter(([name]) => name.includes("-chunk-"))).toHaveLength(2);
  });

  test("stays until the last backup that needs it has expired", () =>
    withSite(async (site, original) => {
      await site.cloneTemplate("a");
      await site.backUp("a", "template");
      await site.write("template", 0, randomBytes(SIZE));
      await site.backUp("a", "template");
      await site.remove("template");
      for (const _ of [1, 2, 3]) await site.backUp("a");
      expect(await site.seriesOf("template").isEmpty()).toBe(true);
      await site.volumes.finishPendingWork(await site.volumes.flatten("a"));
      expect(await site.backUp("a")).toBe(0);
      const id = site.day;
      await site.write("a", 0, randomBytes(SIZE));
      for (const _ of [1, 2]) {
        await site.backUp("a");
        expect(await site.readBackup("a", id)).toBe(original);
      }
      for (const _ of [1, 2]) await site.backUp("a");
      expect(site.store.find("shared/")).toEqual([]);
    }));

  test("stays for a pinned backup", () =>
    withSite(async (site, original) => {
      await site.cloneTemplate("a");
      await site.backUp("a");
      site.writeOptions = { listPinCauses: async () => ["epoch 1"] };
      for (const _ of [1, 2, 3, 4, 5]) await site.backUp();
      expect(await site.readBackup("a", 1)).toBe(original);
      site.writeOptions = {};
      for (const _ of [1, 2, 3, 4, 5]) await site.backUp();
      expect(site.countChunks()).toBe(0);
    }));

  test("stays while a manifest is damaged", () =>
    withSite(async (site) => {
      await site.cloneTemplate("a");
      await site.backUp("a");
      await site.store.put(site.seriesOf("a").pathOf("manifest", 1), Buffer.from("x"));
      expect(await listUnusedShared(site.repository, [])).toEqual([]);
    }));

  test("survives deletions that arrive late", () =>
    withSite(async (site, original) => {
      await site.cloneTemplate("a", "b");
      await site.backUp("a");
      for (const _ of [1, 2, 3]) await site.backUp();
      const chunks = site.store.find("-chunk-");
      expect(chunks).toHaveLength(3);
      // The series is retired, and the deposed run that deletes its chunks is slow.
      await site.backUp("b");
      await site.store.remove(chunks);
      expect(await site.readBackup("b")).toBe(original);
    }));

  test.each(["missing", "rotten"])("is repaired for all backups if a chunk is %s", (fault) =>
    withSite(async (site, original) => {
      await site.cloneTemplate("a", "b");
      await site.backUp("a", "b");
      const [chunk = ""] = site.store.find("-chunk-");
      if (fault === "missing") await site.store.remove([chunk]);
      else (await site.store.get(chunk))?.reverse();
      await expect(site.readBackup("b")).rejects.toMatchObject({ reason: "DamagedBackup" });
      site.writeOptions = { scrubCycle: fault === "rotten" ? 1 : 0 };
      expect(await site.backUp("a", "b")).toBe(CHUNK_SIZE);
      expect(await site.readBackup("b", 1)).toBe(original);
    }),
  );

  test("P10: does not confuse the snapshots before and after a rollback", () =>
    withSite(async (site) => {
      const restoreImage = site.cluster.objects.saveImage();
      await site.cloneTemplate("a");
      await site.backUp("a");
      const before = await site.readBackup("a");
      restoreImage();
      await site.write("template", 0, randomBytes(512));
      await site.cloneTemplate("b");
      await site.backUp("b");
      expect(await site.readBackup("b")).toBe(digest(await site.read("b")));
      expect(await site.readBackup("a", 1)).toBe(before);
    }));

  test("reuses the chunks of earlier builds, until a new clone has uploaded them", () =>
    withSite(async (site) => {
      await site.cloneTemplate("a", "b");
      site.editSource = (source) => ({ ...source, shared: [] });
      await site.backUp("a", "template");
      expect(site.store.find("shared/")).toEqual([]);
      site.editSource = (source) => source;
      expect(await site.backUp("a", "template")).toBe(0);
      for (const _ of [1, 2, 3, 4]) await site.backUp("a", "b", "template");
      expect(site.countChunks()).toBe(3);
      for (const { id } of listKept((await site.seriesOf("a").readNewest()).newest))
        expect(await site.readBackup("a", id)).toBe(digest(await site.read("a")));
    }));

  test("does not make a clone that is replaced daily upload everything", () =>
    withSite(async (site) => {
      await site.cloneTemplate("a");
      await site.backUp("a");
      await site.remove("a");
      await site.write("template", 0, randomBytes(512));
      await site.cloneTemplate("a");
      expect(await site.backUp("a")).toBe(CHUNK_SIZE);
    }));
});

describe("P34: a restored clone", () => {
  test("shares the data of its ancestors, at any size", () =>
    withSite(async (site) => {
      const { volumes } = site;
      await site.cloneTemplate("app", "small", "large");
      await site.write("app", 7, randomBytes(512));
      await volumes.clone("app", undefined, "app1");
      await volumes.resize("small", CHUNK_SIZE + 512);
      await volumes.resize("large", SIZE + CHUNK_SIZE);
      await site.write("large", SIZE, randomBytes(512));
      const names = ["app", "app1", "large", "small", "template"];
      await site.backUp(...names);
      expect(site.countChunks()).toBe(3 + 3);
      const saved = await Promise.all(names.map((name) => site.readSaved(name)));
      const expected = new Map<string, string>();
      for (const name of names) expected.set(name, digest(await site.read(name)));
      const other = new TransferFixture(CHUNK_SIZE);
      await other.run(async () => {
        for (const [name, parent] of chooseParents(saved)) {
          const cloneOf = parent && (await other.volumes.catalog.read(parent.manifest.name));
          expect(await site.restore(other, name, { cloneOf })).toBe(expected.get(name));
        }
      });
      expect(other.countDataObjects()).toBe(3 + 2);
    }));

  test.each([1 << 18, 1 << 21])(
    "equals its backup whatever its parent contains, with objects of %i bytes",
    (objectSize) =>
      withSite(async (site) => {
        await site.create("a", 7 * CHUNK_SIZE + 512);
        for (const at of [1, 6]) await site.write("a", at * CHUNK_SIZE + 9, randomBytes(512));
        await site.backUp("a");
        await site.create("other", 8 * CHUNK_SIZE);
        await site.write("other", 0, Buffer.alloc(8 * CHUNK_SIZE, 1));
        const cloneOf = await site.volumes.catalog.read("other");
        const restored = await site.restore(site, "a", { name: "copy", cloneOf });
        expect(restored).toBe(digest(await site.read("a")));
      }, objectSize),
  );

  test("has a parent with the same owner and without losses", () =>
    withSite(async (site) => {
      await site.cloneTemplate("a", "b");
      await site.backUp("a", "b", "template");
      const saved = [await site.readSaved("template")];
      for (const name of ["a", "b"]) {
        const { series, manifest } = await site.readSaved(name);
        saved.push({ series, manifest: { ...manifest, owner: "csi" } });
      }
      const parents = [...chooseParents(saved).values()].map((each) => each?.manifest.name);
      expect(parents).toEqual([undefined, undefined, "a"]);
      const template = await site.volumes.catalog.require({ name: "template" });
      const clone = { owner: undefined, objectSize: CHUNK_SIZE };
      const loss = { target: "volume:template", message: "", recordedMs: 0 };
      expect(canBeParent(template, clone, [])).toBe(true);
      expect(canBeParent(template, { ...clone, owner: "csi" }, [])).toBe(false);
      expect(canBeParent(template, clone, [loss])).toBe(false);
    }));

  test("is unusable until it is complete, and resumes after its parent's removal", () =>
    withSite(async (site) => {
      await site.cloneTemplate("a");
      await site.write("a", 2 * CHUNK_SIZE, randomBytes(512));
      await site.backUp("a");
      const cloneOf = await site.volumes.catalog.read("template");
      site.store.failsToRead = (name) => name.includes("-chunk-");
      const failing = site.restore(site, "a", { name: "copy", cloneOf, owner: "csi" });
      await expect(failing).rejects.toMatchObject({ code: "TIMEOUT" });
      await expect(site.read("copy")).rejects.toMatchObject({ code: "BUSY" });
      await site.remove("template");
      site.store.failsToRead = (name) => /shared\/.*-chunk-/.test(name);
      expect(await site.restore(site, "a", { name: "copy" })).toBe(digest(await site.read("a")));
      expect(await site.volumes.catalog.read("copy")).toMatchObject({ owner: "csi" });
    }));
});

test("a restore gives the saved rate limit only to a volume that it creates", () =>
  withSite(async (site) => {
    const { volumes } = site;
    await volumes.setRateLimit("template", { requestsPerSecond: 1 });
    await site.backUp("template");
    const cloneOf = await volumes.setRateLimit("template", { requestsPerSecond: 2 });
    const { rateLimit } = (await site.readSaved("template")).manifest;
    const rates = [];
    for (const options of [
      { name: "a" },
      { name: "b", cloneOf },
      { name: "template", replacedId: cloneOf.id },
    ]) {
      await site.restore(site, "template", { rateLimit, ...options });
      rates.push((await volumes.catalog.read(options.name))?.rateLimit?.requestsPerSecond);
    }
    expect(rates).toEqual([1, 1, 2]);
  }));

test("the restore of a volume that is not a clone does not read its destination", () =>
  withSite(async (site) => {
    await site.backUp("template");
    const { series, manifest } = await site.readSaved("template");
    const read = vi.spyOn(Attachment.prototype, "read");
    onTestFinished(() => read.mockRestore());
    await restoreVolume(site.volumes, series, manifest, { ...site.options, name: "copy" });
    expect(read).not.toHaveBeenCalled();
  }));

test("the pages of an image are surveyed together, and none is in flight during a pause", async () => {
  const site = new Site();
  const list = site.store.list.bind(site.store);
  const counts = { inFlight: 0, max: 0, atPause: 0 };
  site.store.list = async (directory) => {
    counts.max = Math.max(counts.max, ++counts.inFlight);
    await new Promise(setImmediate);
    counts.inFlight--;
    return await list(directory);
  };
  site.day = 1;
  site.writeOptions = {
    async onPage() {
      counts.atPause += counts.inFlight;
    },
  };
  await site.addBackup(site.seriesOf("a"), {
    ...{ name: "a", kind: "complete", createdMs: 0, size: 20 * PAGE_SIZE },
    listChunks: async (page) => [
      { position: (page * PAGE_SIZE) / CHUNK_SIZE, read: async () => Buffer.from("x") },
    ],
  });
  expect(counts).toEqual({ inFlight: 0, max: 8, atPause: 0 });
  expect(site.countChunks()).toBe(20);
});
