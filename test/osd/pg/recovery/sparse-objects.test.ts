/** Copies of sparse objects (invariant O7). */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import type { ObjectStep } from "../../../../cluster/message/osd-op.ts";
import { PgCluster, pgStatus, primaryPg, type ThreeOsds } from "../pg-cluster.ts";

const BLOCK = 4 << 10;
const CHUNK = 256 << 10;
const MIB = 1 << 20;
const NAME = "sparse";

type Writer = (cluster: PgCluster) => Promise<unknown>;

const listOffsets = (count: number, step: number) =>
  Array.from({ length: count }, (_, index) => index * step);

/** Writes `text` at each offset, after the steps in `first`. */
async function scatter(
  cluster: PgCluster,
  offsets: readonly number[],
  { text = "x".repeat(BLOCK), first = [] as ObjectStep[] } = {},
): Promise<void> {
  const writes = offsets.map((offset) => ({ type: "write", offset, length: text.length }) as const);
  while (writes.length > 0) {
    const steps = writes.splice(0, 32);
    const data = text.repeat(steps.length);
    expect((await cluster.execute(NAME, [...first, ...steps], { data })).type).toBe(
      "operationResult",
    );
  }
}

const resize = (cluster: PgCluster, size: number) =>
  cluster.execute(NAME, [
    { type: "create", isExclusive: false },
    { type: "truncate", size },
  ]);

/** Gives each chunk as many separate extents as the store allows. */
const writeMostExtents: Writer = (cluster) =>
  scatter(
    cluster,
    listOffsets(20, CHUNK).flatMap((start) => listOffsets(17, 15_000).map((at) => start + at)),
    { text: "xyz" },
  );

const writeForks: Writer = async (cluster) => {
  await scatter(cluster, listOffsets(40, 6 * BLOCK));
  for (const id of [1, 2]) {
    const first: ObjectStep[] = [{ type: "createFork", id, source: id - 1 }];
    await scatter(cluster, listOffsets(8, 12 * BLOCK), { text: `${id}`.repeat(BLOCK), first });
  }
  await cluster.execute(NAME, [{ type: "useFork", id: 1 }, { type: "remove" }]);
};

async function countExtentBytes(cluster: PgCluster, osd: OsdId): Promise<number> {
  await cluster.flushJournal(osd);
  await cluster.waitFor(cluster.osd(osd).store.sweep());
  let bytes = 0;
  for await (const [, value] of cluster.diskOf(osd).extents.iterate({})) bytes += value.length;
  return bytes;
}

async function expectSparseCopy(cluster: PgCluster, source: OsdId, copy: OsdId): Promise<void> {
  const [expected, copied] = await cluster.copiesOf(NAME, [source, copy]);
  expect(copied === assertDefined(expected, "the source's data")).toBe(true);
  const sourceBytes = await countExtentBytes(cluster, source);
  expect(await countExtentBytes(cluster, copy)).toBeLessThanOrEqual(sourceBytes);
}

/** Runs a deep scrub, and returns how many objects it has repaired on each member. */
async function countRepairs(cluster: PgCluster): Promise<number[]> {
  const scrubbedAtMs = () => primaryPg(cluster).local.info.lastScrub.deepMs;
  const beforeMs = scrubbedAtMs();
  await cluster.runCommand("deep-scrub");
  await cluster.until("a deep scrub", () => scrubbedAtMs() > beforeMs);
  await cluster.untilClean();
  expect(pgStatus(cluster).scrubErrors).toBe(0);
  return cluster.acting.map((osd) => cluster.osd(osd).repairs.count);
}

async function backfill(cluster: PgCluster): Promise<void> {
  const [source, , replaced] = cluster.acting as ThreeOsds;
  const target = [...cluster.osds.keys()].find((osd) => !cluster.acting.includes(osd));
  cluster.setWeight(replaced, 0);
  await cluster.untilClean();
  await expectSparseCopy(cluster, source, assertDefined(target, "the target"));
}

describe("backfill makes an equal copy that is no larger than its source", () => {
  test.each<[string, Writer]>([
    ["with small holes", (cluster) => scatter(cluster, listOffsets(12, 2 * BLOCK))],
    ["with holes of one byte", (cluster) => scatter(cluster, listOffsets(9, BLOCK + 1))],
    ["in several pushes", (cluster) => scatter(cluster, listOffsets(300, 7 * BLOCK))],
    ["with the most extents", writeMostExtents],
    [
      "with a small trailing hole",
      (cluster) => scatter(cluster, [0]).then(() => resize(cluster, 9_000)),
    ],
    [
      "with a large trailing hole",
      (cluster) => scatter(cluster, [0]).then(() => resize(cluster, 9 * MIB + 1)),
    ],
    ["with only a size", (cluster) => resize(cluster, 4 * MIB + BLOCK)],
    [
      "with written zeros",
      (cluster) => scatter(cluster, [0, 3 * BLOCK], { text: "\0".repeat(BLOCK) }),
    ],
    ["with forks and free slots", writeForks],
  ])("%s", async (_, write) => {
    const cluster = await PgCluster.start({ osds: 4 });
    await write(cluster);
    await backfill(cluster);
    expect(await countRepairs(cluster)).toEqual([0, 0, 0]);
  });
});

test("a push has no more writes than the oldest build accepts", async () => {
  const cluster = await PgCluster.start({ osds: 4 });
  await writeMostExtents(cluster);
  const counts: number[] = [];
  cluster.shouldDrop = (message) => {
    if (message.type === "push") counts.push(message.chunk.change.writes.length);
    return false;
  };
  await backfill(cluster);
  expect(counts).toEqual([256, 16, 68]);
});

test.each([
  ["a primary", 0],
  ["a replica", 2],
])("recovery of %s keeps holes", async (_, rank) => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [source, absent] = [cluster.acting[1], cluster.acting[rank]] as [OsdId, OsdId];
  cluster.stop(absent);
  await writeMostExtents(cluster);
  await cluster.restart(absent);
  await cluster.untilClean();
  await expectSparseCopy(cluster, source, absent);
});

test("a scrub's repair keeps holes", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [source, , damaged] = cluster.acting as ThreeOsds;
  await scatter(cluster, listOffsets(12, 2 * BLOCK));
  await cluster.corruptExtents(damaged);
  expect(await countRepairs(cluster)).toEqual([0, 0, 1]);
  await expectSparseCopy(cluster, source, damaged);
});
