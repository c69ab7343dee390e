/** Listings that race with recovery and repair (invariant O17). */
import { expect, test, vi } from "vitest";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { encodeMark, MARK_XATTRS, type Mark } from "../../../cluster/message/object-mark.ts";
import { kindRange } from "../../../osd/store/meta-keys.ts";
import { PgCluster, primaryPg, READ, type ThreeOsds, type TwoOsds } from "./pg-cluster.ts";

async function list(cluster: PgCluster, mark?: Mark): Promise<string[]> {
  const listing = primaryPg(cluster).primary.list({ from: EMPTY_BYTES, until: undefined }, 9, mark);
  return (await listing).objects.map(({ name }) => name);
}

/** Runs `action` after each of the primary's next scans, before the scan returns its result. */
function afterScans(cluster: PgCluster, action: () => Promise<unknown>) {
  const [primary] = cluster.acting as TwoOsds;
  const { store } = cluster.osd(primary);
  const scan = store.list.bind(store);
  return vi.spyOn(store, "list").mockImplementation((range) => scan(range).finally(action));
}

/** Leaves "a" unfound, and backfill paused. Only the stopped OSD `holder` has the object. */
async function startWithUnfoundObject() {
  const cluster = await PgCluster.start({ osds: 3, size: 2, minSize: 1 });
  const [holder, other] = cluster.acting as TwoOsds;
  cluster.stop(other);
  await cluster.put("a", "one");
  await cluster.restartWithoutRecovery([other]);
  cluster.publish((map) => ({ ...map, flags: new Set(["nobackfill"]) }));
  cluster.stop(holder);
  cluster.setWeight(holder, 0);
  cluster.shouldDrop = () => false;
  await cluster.untilUnfound(1);
  await cluster.advance(5_000);
  return { cluster, holder };
}

/** Leaves "a" in place and "gone" deleted. `resurface` brings back the primary's head of "gone". */
async function startWithDeletedObject() {
  const cluster = await PgCluster.start({ osds: 3 });
  const [primary] = cluster.acting as ThreeOsds;
  const { meta } = cluster.diskOf(primary);
  await cluster.put("gone", "one");
  await cluster.flushJournal(primary);
  const heads = await meta.getRange(kindRange("o"));
  await cluster.execute("gone", [{ type: "remove" }]);
  await cluster.put("a", "one");
  await cluster.flushJournal(primary);
  const resurface = async () => {
    for (const [key, value] of heads) await meta.damage({ type: "put", key, value });
  };
  return { cluster, primary, resurface };
}

test.each([undefined, "deletes"] as const)(
  "includes a recovered object whose transaction is not durable yet, with mark %s",
  async (mark) => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [primary] = cluster.acting as ThreeOsds;
    cluster.stop(primary);
    const attributes = new Map([[MARK_XATTRS.deletes, encodeMark(5)]]);
    await cluster.execute("a", [{ type: "setAttributes", attributes }]);
    cluster.admit = () => cluster.sleep(100);
    await cluster.restart(primary);
    const isMissing = () => cluster.pgOn(primary)?.local.missing.has("a") === true;
    await cluster.until("a missing object", isMissing);
    await cluster.until("its recovery", () => !isMissing());
    expect(await cluster.waitFor(list(cluster, mark))).toEqual(["a"]);
  },
);

test("includes a lost object whose replacement is not durable yet", async () => {
  const { cluster, holder } = await startWithUnfoundObject();
  cluster.markLost(holder);
  await cluster.advance(5_000);
  const write = cluster.operate("a", [{ type: "writeFull", length: 3 }], { data: "two" });
  await cluster.until("the write", () => !primaryPg(cluster).local.missing.has("a"));
  expect(await cluster.waitFor(list(cluster))).toEqual(["a"]);
  await cluster.waitFor(write);
});

test("includes an unfound object that is recovered during the scan", async () => {
  const { cluster, holder } = await startWithUnfoundObject();
  const scans = afterScans(cluster, () => cluster.sleep(10_000));
  const listing = list(cluster);
  await cluster.until("a scan", () => scans.mock.calls.length > 0);
  await cluster.restart(holder);
  expect(await cluster.waitFor(listing)).toEqual(["a"]);
});

test("backfill copies a recovered object whose transaction is not durable yet", async () => {
  const { cluster, holder } = await startWithUnfoundObject();
  const [primary] = cluster.acting as TwoOsds;
  let startBackfill = (): void => {};
  const admitted = new Promise<void>((resolve) => (startBackfill = resolve));
  const isBackfilling = () => cluster.primary?.recoveryState === "backfill";
  cluster.admit = () => (isBackfilling() ? admitted : Promise.resolve());
  cluster.publish((map) => ({ ...map, flags: new Set() }));
  await cluster.until("backfill", isBackfilling);
  await cluster.restart(holder);
  await cluster.advance(1_000);
  const { journal } = cluster.diskOf(primary);
  const write = journal.batch.bind(journal);
  vi.spyOn(journal, "batch").mockImplementation((writes) =>
    cluster.sleep(50).then(() => write(writes)),
  );
  void cluster.operate("a", READ);
  await cluster.until("recovery for the read", () => !primaryPg(cluster).local.missing.has("a"));
  startBackfill();
  await cluster.untilClean();
  expect(await cluster.copiesOf("a")).toEqual(["one", "one"]);
});

test("omits a deleted object whose head resurfaces during the repair of another", async () => {
  const { cluster, primary, resurface } = await startWithDeletedObject();
  await cluster.corruptMetadata(primary, "a");
  const scans = afterScans(cluster, async () => {
    scans.mockRestore();
    await resurface();
  });
  expect(await cluster.waitFor(list(cluster))).toEqual(["a"]);
});

test("ends if a head stays corrupt after its repair", async () => {
  const { cluster, primary } = await startWithDeletedObject();
  const { meta } = cluster.diskOf(primary);
  const iterate = meta.iterate.bind(meta);
  vi.spyOn(meta, "iterate").mockImplementation((range) => iterate({ ...range, limit: 0 }));
  expect(await cluster.waitFor(list(cluster))).toEqual(["a"]);
});
