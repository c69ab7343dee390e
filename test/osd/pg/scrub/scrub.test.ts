import { describe, expect, test, vi } from "vitest";
import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import { type OsdId, osdId } from "../../../../cluster/base/ids.ts";
import type { PgCommand } from "../../../../cluster/message/osd-op.ts";
import { messageSize } from "../../../../cluster/net/transport.ts";
import { osdRegistry, type ScrubbedObject } from "../../../../osd/pg/message/peer-messages.ts";
import {
  buildScrubMap,
  compareCopies,
  SCRUB_SLICE_MS,
  scrubObject,
} from "../../../../osd/pg/scrub/scrub.ts";
import { LocalPg } from "../../../../osd/pg/state/local-pg.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { hashOf, v } from "../entries.ts";
import { PgCluster, pgStatus, primaryPg, type ThreeOsds } from "../pg-cluster.ts";
import {
  changeOf,
  corruptStore,
  keyOf,
  type ObjectSpec,
  POOL,
  putObject,
} from "../stored-objects.ts";

/** Changes an object's data but keeps its version and valid checksums, as a software bug could. */
async function tamper(cluster: PgCluster, osd: OsdId, name: string, data: string): Promise<void> {
  const { store } = cluster.osd(osd);
  const object = await cluster.waitFor(store.open(cluster.keyOf(name)));
  const payload = Buffer.from(data);
  const change = changeOf({ data: payload, ...(object.head && { version: object.head.version }) });
  await cluster.waitFor(
    store.commit({ sequencer: "tamper", changes: [{ object, change, payload }] }),
  );
  object.close();
}

async function scrub(cluster: PgCluster, command: PgCommand) {
  const countRepairs = () =>
    cluster.acting.reduce((sum, osd) => sum + cluster.osd(osd).repairs.count, 0);
  const before = countRepairs();
  await cluster.runCommand(command);
  await cluster.until("a scrub", () => cluster.primary?.scrubScheduler?.isRequested === false);
  return {
    repaired: countRepairs() - before,
    inconsistent: primaryPg(cluster).local.damage.scrubErrors.listed,
    inconsistentCount: pgStatus(cluster).scrubErrors,
  };
}

test("a scrub map fits in a message even with many long names", async () => {
  const store = await createMemoryObjectStore();
  const names = Array.from({ length: 2_500 }, (_, index) => `${index}`.padEnd(2_000, "x"));
  await Promise.all(names.map((name) => putObject(store, name, {})));
  const all = { from: EMPTY_BYTES, until: undefined, isDeep: false };
  const host = { store, findVerifiedEnd: () => 0 };
  const objects = await buildScrubMap(host, new LocalPg({ pool: POOL, seed: 0 }), all);
  const message = { type: "scrubbed", objects } as const;
  expect(messageSize(osdRegistry, { message })).toBeGreaterThan(2_000_000);
});

describe("a scrub", () => {
  test("compares every object", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    for (let index = 0; index < 40; index++) await cluster.put(`o${index}`, "one");
    expect(await scrub(cluster, "deep-scrub")).toMatchObject({ repaired: 0, inconsistentCount: 0 });
    const [first] = cluster.acting as ThreeOsds;
    for (let index = 0; index < 40; index++) await tamper(cluster, first, `o${index}`, "bad");
    expect(await scrub(cluster, "deep-scrub-no-repair")).toMatchObject({ inconsistentCount: 40 });
  });

  test("repairs a copy that differs from the majority, even on the primary", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first, second] = cluster.acting as ThreeOsds;
    for (const name of ["a", "b"]) await cluster.put(name, "one");
    await tamper(cluster, first, "a", "bad");
    await tamper(cluster, second, "b", "bad");
    // Only a deep scrub reads data.
    expect(await scrub(cluster, "scrub")).toMatchObject({ repaired: 0, inconsistentCount: 0 });
    expect(await scrub(cluster, "deep-scrub")).toMatchObject({ repaired: 2, inconsistentCount: 0 });
    expect(await cluster.dataOn(first, "a")).toBe("one");
    expect(await cluster.dataOn(second, "b")).toBe("one");
  });

  test.each<PgCommand>(["scrub", "deep-scrub"])(
    "repairs on-disk corruption of cached objects (%s)",
    async (command) => {
      const cluster = await PgCluster.start({ osds: 3 });
      const [first, second] = cluster.acting as ThreeOsds;
      for (const name of ["a", "b"]) await cluster.put(name, "one");
      for (const [osd, name] of [
        [first, "a"],
        [second, "b"],
      ] as const) {
        await cluster.flushJournal(osd);
        await cluster.corruptMetadata(osd, name);
        expect(await cluster.dataOn(osd, name)).toBe("one");
      }
      expect(await scrub(cluster, command)).toMatchObject({ repaired: 2, inconsistentCount: 0 });
      expect(await scrub(cluster, command)).toMatchObject({ repaired: 0, inconsistentCount: 0 });
    },
  );

  test("without repair reports a bad copy and leaves it in place", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, second] = cluster.acting as ThreeOsds;
    await cluster.put("a", "one");
    await tamper(cluster, second, "a", "bad");
    const found = await scrub(cluster, "deep-scrub-no-repair");
    expect(found).toMatchObject({ repaired: 0, inconsistentCount: 1 });
    expect(pgStatus(cluster).states).toContain("inconsistent");
    expect(await cluster.dataOn(second, "a")).toBe("bad");
  });

  test("reports a tie as inconsistent until an operator runs repair", async () => {
    const cluster = await PgCluster.start({ osds: 2, size: 2 });
    const [first, second] = cluster.acting as ThreeOsds;
    await cluster.put("a", "one");
    await tamper(cluster, second, "a", "bad");
    const found = await scrub(cluster, "deep-scrub");
    expect(found.inconsistent.map(({ object }) => object)).toEqual(["a"]);
    expect(pgStatus(cluster).states).toContain("inconsistent");
    expect(await scrub(cluster, "repair")).toMatchObject({ repaired: 1, inconsistentCount: 0 });
    expect(await cluster.copiesOf("a", [first, second])).toEqual(["one", "one"]);
  });
});

/** Creates objects that each fill a chunk of a deep scrub. */
async function putOmapObjects(cluster: PgCluster, count: number): Promise<string[]> {
  const names = Array.from({ length: count }, (_, index) => `o${index}`);
  const entries = [{ key: Uint8Array.of(1), value: new Uint8Array(1_000) }];
  for (const name of names) await cluster.execute(name, [{ type: "setOmapValues", entries }]);
  return names;
}

describe("an interrupted deep scrub", () => {
  /** Runs a scrub until it has saved its progress, with two chunks left. */
  async function interrupt(cluster: PgCluster, objectCount: number): Promise<void> {
    let chunkCount = 0;
    cluster.admit = () => {
      chunkCount += 1;
      return cluster.sleep(chunkCount < objectCount - 1 ? 0 : SCRUB_SLICE_MS);
    };
    await cluster.runCommand("deep-scrub");
    await cluster.until("the second slice", () => chunkCount === objectCount);
    cluster.admit = async () => {};
  }

  /** Restarts all OSDs, and returns the number of chunks that they then scrub. */
  async function resume(cluster: PgCluster, emptyOsd?: OsdId): Promise<number> {
    const osds = cluster.acting;
    cluster.stopAtOnce(osds);
    const chunks = new Set<number>();
    cluster.shouldDrop = (message) => {
      if (message.type === "scrub") chunks.add(message.sequence);
      return false;
    };
    for (const osd of osds) await cluster.restart(osd, { isEmpty: osd === emptyOsd });
    await cluster.untilClean();
    await cluster.advance(3_000);
    return chunks.size;
  }

  test.each([4, 16])("of %i objects scrubs only the rest, and tells all members", async (count) => {
    const cluster = await PgCluster.start({ osds: 3 });
    await putOmapObjects(cluster, count);
    await interrupt(cluster, count);
    expect(await resume(cluster)).toBe(2);
    for (const osd of cluster.acting)
      expect(cluster.pgOn(osd)?.local.info.lastScrub.deepMs).toBeGreaterThan(SCRUB_SLICE_MS);
  });

  test("does not verify a copy that had a fault after the start (O13)", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    await putOmapObjects(cluster, 4);
    await interrupt(cluster, 4);
    cluster.pgOn(cluster.acting[1] as OsdId)?.replica?.recordDamage(true);
    await cluster.advance(50);
    expect(await resume(cluster)).toBe(2 + 5);
    expect(pgStatus(cluster).states).toBe("active+clean");
  });

  test("starts over if a member was not part of it (O13)", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, second, third] = cluster.acting as ThreeOsds;
    await putOmapObjects(cluster, 4);
    await interrupt(cluster, 4);
    cluster.pgOn(second)?.replica?.recordDamage(true);
    await cluster.advance(50);
    expect(await resume(cluster, third)).toBe(5);
  });

  test("keeps the errors that it has found (O13)", async () => {
    const cluster = await PgCluster.start({ osds: 2, size: 2 });
    for (const name of await putOmapObjects(cluster, 4))
      await tamper(cluster, cluster.acting[1] as OsdId, name, "bad");
    // An inconsistent object takes four turns, so this stops after two objects.
    await interrupt(cluster, 9);
    await resume(cluster);
    expect(pgStatus(cluster).scrubErrors).toBe(4);
  });
});

test("a replica reads an omap once, even if that outlasts the request's timeout", async () => {
  const cluster = await PgCluster.start({ osds: 2, size: 2 });
  await putOmapObjects(cluster, 1);
  const { meta } = cluster.diskOf(cluster.acting[1] as OsdId);
  const getRange = meta.getRange.bind(meta);
  const reads = vi
    .spyOn(meta, "getRange")
    .mockImplementation((...args) => cluster.sleep(20_000).then(() => getRange(...args)));
  expect(await scrub(cluster, "deep-scrub")).toMatchObject({ inconsistentCount: 0 });
  expect(reads).toHaveBeenCalledTimes(1);
});

test.each([1, 8])("a deep scrub is charged for %i omaps and as many seeks", async (count) => {
  const cluster = await PgCluster.start({ osds: 3 });
  for (const name of await putOmapObjects(cluster, count))
    await cluster.put(`${name}.data`, "x".repeat(2_000));
  await scrub(cluster, "deep-scrub");
  const { chargedBytes } = cluster.osd(cluster.acting[0] as OsdId);
  expect(chargedBytes).toBe(count * 2 * (64 << 10));
});

const OBJECT: ObjectSpec = {
  data: Buffer.from("abc"),
  attributes: { x: "1", y: "2" },
  omapEntries: { k: "1", l: "2" },
};
const LISTED = { key: keyOf("o"), version: v("1'1") };

test.each<readonly [string, ObjectSpec, boolean, boolean]>([
  ["identical objects", OBJECT, true, true],
  ["reordered attributes", { ...OBJECT, attributes: { y: "2", x: "1" } }, true, true],
  ["a different attribute", { ...OBJECT, attributes: { x: "1", y: "3" } }, false, false],
  ["a different omap entry", { ...OBJECT, omapEntries: { k: "1", l: "3" } }, true, false],
  ["a missing omap entry", { ...OBJECT, omapEntries: { k: "1" } }, true, false],
  ["different data", { ...OBJECT, data: Buffer.from("abd") }, true, false],
  ["a different version", { ...OBJECT, version: v("1'2") }, false, false],
])("shallow and deep digests for %s", async (_, other, isSame, isSameDeep) => {
  const [left, right] = [await createMemoryObjectStore(), await createMemoryObjectStore()];
  await putObject(left, "o", OBJECT);
  await putObject(right, "o", other);
  for (const [isDeep, isEqual] of [
    [false, isSame],
    [true, isSameDeep],
  ] as const) {
    const [first, second] = await Promise.all(
      [left, right].map((store) => scrubObject(store, LISTED, isDeep)),
    );
    const hasSameContent =
      `${first?.metadataDigest} ${first?.dataDigest} ${first?.version.number}` ===
      `${second?.metadataDigest} ${second?.dataDigest} ${second?.version.number}`;
    expect(hasSameContent).toBe(isEqual);
  }
});

test("a large omap is read in pages of bounded size, and all of it is compared", async () => {
  const digestOf = async (lastValue: string) => {
    const store = await createMemoryObjectStore();
    const large = "x".repeat(1_000_000);
    const omapEntries = {
      a: large,
      b: large,
      c: large,
      d: large,
      e: large,
      f: large,
      g: lastValue,
    };
    await putObject(store, "o", { omapEntries });
    const getRange = vi.spyOn(store, "getRange");
    const { metadataDigest } = await scrubObject(store, LISTED, true);
    expect(getRange.mock.settledResults.map(({ value }) => value.length)).toEqual([5, 2]);
    return metadataDigest;
  };
  expect(await digestOf("1")).not.toBe(await digestOf("2"));
});

test("an unreadable object is reported as corrupt", async () => {
  expect(await scrubObject(corruptStore(), LISTED, true)).toMatchObject({ isCorrupt: true });
});

/** One letter per member: "-" is absent, "x" is corrupt, and any other letter is the content. */
function copies(letters: string): Parameters<typeof compareCopies>[0] {
  const content = (letter: string): ScrubbedObject | undefined => {
    if (letter === "-") return undefined;
    const metadataDigest = BigInt(letter.charCodeAt(0));
    const object = { name: "o", hash: hashOf("o"), version: v("1'1"), size: 1 };
    return { ...object, metadataDigest, dataDigest: undefined, isCorrupt: letter === "x" };
  };
  return new Map(Array.from(letters, (letter, osd) => [osdId(osd), content(letter)]));
}

test.each([
  ["aaa", "consistent", []],
  ["---", "consistent", []],
  ["aab", "repairable", [0, 1]],
  ["a--", "repairable", [1, 2]],
  ["axx", "repairable", [0]],
  ["ax", "repairable", [0]],
  ["-xx", "inconsistent", []],
  ["--x", "repairable", [0, 1]],
  ["ab", "inconsistent", []],
  ["abx", "inconsistent", []],
  ["aaxb", "inconsistent", []],
  ["abc", "inconsistent", []],
  ["xxx", "inconsistent", []],
])("copies %s are %s", (letters, type, authoritative) => {
  const verdict = compareCopies(copies(letters));
  expect(verdict.type).toBe(type);
  expect(verdict.type === "repairable" ? verdict.authoritative : []).toEqual(authoritative);
});
