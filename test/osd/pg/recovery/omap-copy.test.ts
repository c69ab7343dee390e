import { expect, test, vi } from "vitest";
import type { ObjectStep } from "../../../../cluster/message/osd-op.ts";
import type { OsdMessage } from "../../../../osd/pg/message/peer-messages.ts";
import { APPEND, type PgCluster } from "../pg-cluster.ts";
import { moveOmaps, setKeys } from "./omap-fixture.ts";

/** Runs the backfill up to one request of the copy, which is dropped until the next call. */
async function holdAt(cluster: PgCluster, sequence: number): Promise<void> {
  let isHeld = false;
  cluster.shouldDrop = (message) => {
    const isDropped = message.type === "pushOmap" && message.sequence === sequence;
    isHeld ||= isDropped;
    return isDropped;
  };
  await cluster.until(`request ${sequence}`, () => isHeld);
}

/** Lets all messages pass, and returns the set that collects their types. */
function resume(cluster: PgCluster): ReadonlySet<OsdMessage["type"]> {
  const types = new Set<OsdMessage["type"]>();
  cluster.shouldDrop = ({ type }) => {
    types.add(type);
    return false;
  };
  return types;
}

test.each([2, 5])("writes continue during page %i, and reach the target", async (sequence) => {
  const { cluster, expectCopied } = await moveOmaps(["shard"]);
  await holdAt(cluster, sequence);
  const steps: ObjectStep[] = [
    setKeys([1, 5, 99, 200], 7),
    { type: "removeOmapKeys", keys: [Uint8Array.of(2), Uint8Array.of(98)] },
    { type: "removeRange", from: Uint8Array.of(4), until: Uint8Array.of(50) },
    setKeys([6], 8),
    { type: "removeAttributes", names: ["old"] },
  ];
  for (const step of steps) await cluster.execute("shard", [step]);
  const sent = resume(cluster);
  await expectCopied();
  expect(sent).not.toContain("push");
});

test("sends the writes that arrive just before the chunk is blocked", async () => {
  const { cluster, expectCopied } = await moveOmaps(["shard"]);
  for (const sequence of [5, 6]) {
    await holdAt(cluster, sequence);
    await cluster.execute("shard", [setKeys([sequence], 7)]);
  }
  resume(cluster);
  await expectCopied();
});

test("applies no request twice, and no late one", async () => {
  const { cluster, expectCopied } = await moveOmaps(["shard"]);
  const { mock } = vi.spyOn(cluster, "request");
  await holdAt(cluster, 4);
  const [first, , third] = mock.calls.filter(([, , { message }]) => message.type === "pushOmap");
  const results = [];
  for (const call of [third, first])
    results.push(call && (await cluster.waitFor(cluster.request(...call)))?.message);
  expect(results).toMatchObject([{ result: "more" }, { result: "unexpected" }]);
  const sent = resume(cluster);
  await expectCopied();
  expect(sent).not.toContain("push");
});

test("pushes the whole object if it gains data", async () => {
  const { cluster, target, expectCopied } = await moveOmaps(["shard"]);
  await holdAt(cluster, 2);
  await cluster.execute("shard", APPEND, { data: "x" });
  resume(cluster);
  await expectCopied();
  expect(await cluster.dataOn(target, "shard")).toBe("x");
});

test("does not take a corrupt page for the end of the omap", async () => {
  const { cluster, primary, expectCopied } = await moveOmaps(["shard"]);
  await holdAt(cluster, 2);
  await cluster.corruptExtents(primary);
  resume(cluster);
  await expectCopied();
  expect(cluster.osd(primary).repairs.count).toBe(1);
});

test("keeps its pages small on a slow disk, even without clients", async () => {
  const { cluster, primary, expectCopied } = await moveOmaps(["shard"]);
  await cluster.flushJournal(primary);
  const { extents } = cluster.diskOf(primary);
  const get = extents.get.bind(extents);
  extents.get = (key) => cluster.sleep(100).then(() => get(key));
  cluster.osd(primary).hasClients = false;
  await holdAt(cluster, 6);
  resume(cluster);
  await expectCopied();
});
