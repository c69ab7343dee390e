/** Deep scrubs that rely on disk verification (O22) and do not block writes (O23). */
import { describe, expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import { decodeBlobKey } from "../../../../osd/blob/kv-blob-store.ts";
import { SAVE_INTERVAL_MS } from "../../../../osd/daemon/disk-verifier.ts";
import { GROUP_NUMBERS } from "../../../../osd/store/extent-window.ts";
import { callerKey, kindRange } from "../../../../osd/store/meta-keys.ts";
import type { ObjectHead } from "../../../../osd/store/object-store.ts";
import { EMPTY_CHANGE, type ObjectChange } from "../../../../osd/types/object-change.ts";
import { PgCluster, type PgClusterOptions, pgStatus, primaryPg } from "../pg-cluster.ts";

const INTERVAL_MS = 4_000;
const DATA = "d".repeat(2_000);
const omapKeyOf = (index: number) => utf8(`${index}`.padStart(5, "0"));

/** A PG with the object "data", and the means to observe and damage one replica. */
class Fixture {
  readonly cluster: PgCluster;
  readonly osd: OsdId;
  /** The extents that the replica has read from its disk. */
  readonly reads: number[] = [];
  beforeRead = async (_extent: number) => {};

  static async start(options: PgClusterOptions = {}): Promise<Fixture> {
    const settings = { deepScrubInterval: INTERVAL_MS };
    const cluster = await PgCluster.start({ osds: 3, settings, ...options });
    await cluster.put("data", DATA);
    return new Fixture(cluster);
  }

  private constructor(cluster: PgCluster) {
    this.cluster = cluster;
    this.osd = cluster.acting[1] as OsdId;
    const { extents } = this.disk;
    const get = extents.get.bind(extents);
    extents.get = async (key) => {
      this.reads.push(decodeBlobKey(key));
      await this.beforeRead(decodeBlobKey(key));
      return await get(key);
    };
  }

  get disk() {
    return this.cluster.diskOf(this.osd);
  }

  get repairCount(): number {
    return this.cluster.osd(this.osd).repairs.count;
  }

  get lastScrub() {
    return primaryPg(this.cluster).local.info.lastScrub;
  }

  /** Sets the first entries of the object "omap". */
  async setOmap(count: number, value = DATA): Promise<void> {
    const all = Array.from({ length: count }, (_, at) => ({
      key: omapKeyOf(at),
      value: utf8(value),
    }));
    while (all.length > 0)
      await this.cluster.execute("omap", [{ type: "setOmapValues", entries: all.splice(0, 200) }]);
  }

  async untilScrubbed(): Promise<void> {
    const { deepMs } = this.lastScrub;
    const isVerified = () => !this.cluster.primary?.scrubScheduler?.hasUnverifiedCopy;
    await this.cluster.until("a deep scrub", () => this.lastScrub.deepMs > deepMs && isVerified());
  }

  async restart(): Promise<void> {
    this.cluster.stop(this.osd);
    await this.cluster.restart(this.osd);
    await this.cluster.untilClean();
  }

  /** Changes the replica's copy, but keeps its version and valid checksums. */
  async tamper(name: string, changes: Partial<ObjectChange>, payload = EMPTY_BYTES) {
    const { store } = this.cluster.osd(this.osd);
    const object = await this.cluster.waitFor(store.open(this.cluster.keyOf(name)));
    const { version, size, omapBytes } = object.head as ObjectHead;
    const change = { ...EMPTY_CHANGE, version, size, omapBytes, keepBytes: size, ...changes };
    const transaction = { sequencer: "tamper", changes: [{ object, change, payload }] };
    await this.cluster.waitFor(store.commit(transaction));
    object.close();
  }

  overwrite(data: string): Promise<void> {
    return this.tamper("data", { writes: [{ offset: 0, length: data.length }] }, utf8(data));
  }

  setEntry(index: number, value?: Uint8Array): Promise<void> {
    return this.tamper("omap", { omapEntries: [{ key: omapKeyOf(index), value }] });
  }

  /** Overwrites or deletes the first (0) or last (-1) extent or omap record on the disk. */
  async damage(name: "extents" | "meta", index: 0 | -1, value?: Uint8Array): Promise<void> {
    await this.cluster.flushJournal(this.osd);
    const records = await this.disk[name].getRange(name === "meta" ? kindRange("r") : {});
    const key = records.at(index)?.[0] as Uint8Array;
    await this.disk[name].damage(value ? { type: "put", key, value } : { type: "delete", key });
  }
}

const OTHER = utf8("x".repeat(2_000));

describe.each(["periodic", "requested"])("a %s deep scrub", (kind) => {
  test.each<[string, (pg: Fixture) => Promise<void>, number]>([
    ["repairs corrupt data", (pg) => pg.damage("extents", 0, OTHER), 1],
    ["repairs a missing extent", (pg) => pg.damage("extents", 0), 1],
    ["repairs a corrupt omap value", (pg) => pg.damage("extents", -1, OTHER), 1],
    ["repairs a corrupt omap record", (pg) => pg.damage("meta", -1, OTHER), 1],
    ["repairs a lost omap record", (pg) => pg.damage("meta", -1), 1],
    ["repairs a corrupt head", (pg) => pg.cluster.corruptMetadata(pg.osd, "data"), 1],
    ["repairs divergent data in the journal", (pg) => pg.overwrite("x".repeat(2_000)), 1],
    ["repairs a divergent omap value", (pg) => pg.setEntry(129, OTHER), 1],
    ["repairs an absent omap key", (pg) => pg.setEntry(128), 1],
    ["repairs an extra omap key", (pg) => pg.setEntry(999, OTHER), 1],
    ["accepts equal data in different extents", (pg) => pg.overwrite("ddd"), 0],
  ])("%s", async (_, damage, repairCount) => {
    const pg = await Fixture.start();
    await pg.setOmap(130);
    await pg.untilScrubbed();
    // Neither the cache nor the earlier verification may hide the damage.
    await pg.cluster.dataOn(pg.osd, "data");
    await damage(pg);
    // The second scrub shows that the repair has worked.
    for (let round = 0; round < 2; round++) {
      if (kind === "requested") await pg.cluster.runCommand("deep-scrub");
      await pg.untilScrubbed();
      expect([pg.repairCount, pgStatus(pg.cluster).scrubErrors]).toEqual([repairCount, 0]);
    }
  });

  test.each([
    ["accepts stored zeros in place of a hole", "\0", 0],
    ["repairs data in place of a hole", "x", 1],
  ])("%s", async (_, filler, repairCount) => {
    const pg = await Fixture.start();
    await pg.cluster.execute("data", [{ type: "write", offset: 5_000, length: 1 }], { data: "d" });
    await pg.untilScrubbed();
    const writes = [{ offset: 2_000, length: 3_000 }];
    await pg.tamper("data", { writes }, utf8(filler.repeat(3_000)));
    if (kind === "requested") await pg.cluster.runCommand("deep-scrub");
    await pg.untilScrubbed();
    expect([pg.repairCount, pgStatus(pg.cluster).scrubErrors]).toEqual([repairCount, 0]);
  });
});

describe("disk verification", () => {
  test("reads each extent once per deep scrub, in ascending order", async () => {
    const pg = await Fixture.start();
    await pg.cluster.putAll(["a", "b", "c", "d"], DATA);
    for (let round = 0; round < 2; round++) {
      await pg.untilScrubbed();
      expect(pg.reads.splice(0)).toEqual([1, 2, 3, 4, 5]);
    }
    expect(pg.cluster.osd(pg.osd).chargedBytes).toBe(10 * DATA.length);
  });

  test.each([true, false])("reads ahead only without clients (%s)", async (hasClients) => {
    const pg = await Fixture.start();
    pg.cluster.osd(pg.osd).hasClients = hasClients;
    await pg.setOmap(5);
    pg.beforeRead = () => new Promise(() => {});
    await pg.cluster.advance(2 * INTERVAL_MS);
    expect(pg.reads).toEqual(hasClients ? [1] : [1, 2]);
  });

  test("delays deep scrubs, but not shallow or requested ones", async () => {
    const settings = { deepScrubInterval: INTERVAL_MS, scrubInterval: 1_000 };
    const pg = await Fixture.start({ settings });
    await pg.untilScrubbed();
    const { deepMs } = pg.lastScrub;
    pg.beforeRead = () => new Promise(() => {});
    await pg.cluster.advance(3 * INTERVAL_MS);
    expect(pg.lastScrub.deepMs).toBe(deepMs);
    expect(pg.lastScrub.shallowMs).toBeGreaterThan(deepMs + 2 * INTERVAL_MS);
    expect(pg.cluster.primary?.scrubScheduler?.awaitedDisks).toEqual([{ osd: pg.osd, percent: 0 }]);
    pg.beforeRead = async () => {};
    await pg.cluster.runCommand("deep-scrub");
    await pg.untilScrubbed();
  });

  test("does not cover an extent that is newer than the pass", async () => {
    const pg = await Fixture.start();
    pg.beforeRead = () => pg.cluster.sleep(500);
    await pg.cluster.until("the pass", () => pg.reads.length > 0);
    await pg.cluster.put("new", DATA);
    await pg.damage("extents", -1, OTHER);
    await pg.untilScrubbed();
    expect(pg.repairCount).toBe(1);
  });

  test("does not cover a damaged copy, even if the primary has not heard of it", async () => {
    const pg = await Fixture.start();
    pg.cluster.shouldDrop = ({ type }) => type === "scrubWanted";
    await pg.damage("extents", 0, OTHER);
    await pg.untilScrubbed();
    expect(pg.repairCount).toBe(1);
  });

  test("leaves erasure-coded pools to their own deep scrubs", async () => {
    const pg = await Fixture.start({ erasure: { k: 2, m: 1 } });
    await pg.cluster.put("large", DATA.repeat(2));
    await pg.damage("extents", -1, OTHER);
    await pg.untilScrubbed();
    expect(pg.repairCount).toBe(1);
  });

  test("resumes after a restart", async () => {
    const pg = await Fixture.start({ osds: 2, size: 2 });
    await pg.setOmap(GROUP_NUMBERS);
    pg.beforeRead = async (extent) => {
      if (extent === 1) await pg.cluster.sleep(SAVE_INTERVAL_MS);
      if (extent === GROUP_NUMBERS) await new Promise(() => {});
    };
    await pg.cluster.until("the second group", () => pg.reads.at(-1) === GROUP_NUMBERS);
    pg.beforeRead = async () => {};
    pg.reads.length = 0;
    await pg.restart();
    await pg.cluster.until("the rest", () => pg.reads.length >= 2);
    expect(pg.reads.slice(0, 2)).toEqual([GROUP_NUMBERS, GROUP_NUMBERS + 1]);
  });

  test.each(["a corrupt record", "a clock that was ahead"])(
    "starts over after %s",
    async (cause) => {
      const pg = await Fixture.start();
      if (cause.includes("clock")) pg.cluster.osd(pg.osd).incarnation.wallOffsetMs = 1e10;
      await pg.untilScrubbed();
      await pg.damage("extents", 0, OTHER);
      const key = callerKey(utf8("verification"));
      if (cause.includes("record")) await pg.disk.meta.damage({ type: "put", key, value: OTHER });
      await pg.restart();
      await pg.untilScrubbed();
      expect(pg.repairCount).toBe(1);
    },
  );

  test.each(["noscrub", "nodeep-scrub"] as const)("pauses for %s", async (flag) => {
    const pg = await Fixture.start();
    await pg.setOmap(5);
    pg.beforeRead = () => pg.cluster.sleep(100);
    await pg.cluster.until("the pass", () => pg.reads.length > 0);
    pg.cluster.publish((map) => ({ ...map, flags: new Set([flag]) }));
    await pg.cluster.advance(2 * INTERVAL_MS);
    expect(pg.reads).toEqual([1]);
    pg.cluster.publish((map) => ({ ...map, flags: new Set() }));
    await pg.untilScrubbed();
  });
});

test("writes neither wait for a deep scrub's reads nor count as damage", async () => {
  const pg = await Fixture.start({ settings: {} });
  const { cluster } = pg;
  await pg.setOmap(300);
  await cluster.put("other", DATA);
  await pg.overwrite("ddd");
  pg.beforeRead = (extent) => cluster.sleep(extent === 1 ? 500 : 8);
  // The replica sees only the retry of each unblocked request, by which time the omap has changed.
  const seen = new Set<number>();
  cluster.shouldDrop = (message, _, to) => {
    if (message.type !== "scrub" || to !== pg.osd) return false;
    const isBlockingRecheck = message.usesChecksums && message.maxAgeMs === undefined;
    if (isBlockingRecheck) return false;
    return seen.size < seen.add(message.sequence).size;
  };
  await cluster.runCommand("deep-scrub");
  while (cluster.primary?.scrubScheduler?.isRequested) {
    const startMs = cluster.scheduler.nowMs;
    await pg.setOmap(1, `${startMs}`);
    await cluster.put("other", `${startMs}`);
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(100);
    await cluster.advance(300);
  }
  expect(new Set(pg.reads).size).toBeGreaterThanOrEqual(300);
  expect([pg.repairCount, pgStatus(cluster).scrubErrors]).toEqual([0, 0]);
});
