import { describe, expect, test } from "vitest";
import { PgCluster, type ThreeOsds } from "../pg/pg-cluster.ts";

test("a restarted OSD reconstructs every interval that it missed", async () => {
  const cluster = await PgCluster.start({ osds: 4, minSize: 1 });
  const [first, second, third] = cluster.acting as ThreeOsds;
  cluster.stop(third);
  await cluster.put("a", "one");
  cluster.stop(second);
  await cluster.put("a", "two");
  await cluster.restart(second);
  await cluster.put("a", "three");
  const known = cluster.osds.get(first)?.pgs.get(cluster.pg)?.local.info.pastIntervals ?? [];
  expect(known.length).toBeGreaterThanOrEqual(3);
  cluster.shouldDrop = ({ type }) => type === "activate";
  await cluster.restart(third);
  await cluster.advance(100);
  const found = cluster.osds.get(third)?.pgs.get(cluster.pg)?.local.info.pastIntervals ?? [];
  expect(found.map(({ acting }) => acting)).toEqual(
    expect.arrayContaining(known.map(({ acting }) => acting)),
  );
});

describe("a PG that its primary does not have", () => {
  test("is recovered from a stray OSD and never created empty (C7)", async () => {
    const cluster = await PgCluster.start({ osds: 4, size: 2, minSize: 1 });
    await cluster.put("a", "one");
    const [first, second] = cluster.acting as ThreeOsds;
    cluster.stop(first);
    cluster.stop(second);
    for (const osd of [first, second]) cluster.setWeight(osd, 0);
    await cluster.advance(5_000);
    expect(cluster.acting).toHaveLength(2);
    expect(cluster.primary).toBeUndefined();
    await cluster.restart(first);
    expect(await cluster.get("a")).toBe("one");
    await cluster.untilClean();
    expect(cluster.acting).not.toContain(first);
  });

  test("is created on all its OSDs while the map lists it as creating", async () => {
    const cluster = await PgCluster.start({ osds: 4, pgNum: 16 });
    const names = Array.from({ length: 32 }, (_, index) => `o${index}`);
    for (const name of names) await cluster.put(name, name);
    const counts = [...cluster.osds.values()].map(({ pgs }) => [...pgs].length);
    expect(counts.reduce((sum, count) => sum + count)).toBe(48);
  });
});
