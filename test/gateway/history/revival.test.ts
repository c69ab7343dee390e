/** Pauses one gateway after each of its operations, while another acts on the same deleted bucket. */
import { expect, test } from "vitest";
import {
  changeHistory,
  findLive,
  type HistoryStore,
  listDeleted,
  reviveBucket,
} from "../../../gateway/history/retention.ts";
import { readHistory } from "../../../gateway/store/bucket-history.ts";
import { DAY_MS } from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL, INDEX_POOL } from "../store/fake-cluster.ts";
import { PERIOD_MS, startHistory } from "./history-fixture.ts";

const LARGE = "x".repeat(20_000);

async function startEmptied() {
  const history = await startHistory();
  const { fixture, alice, open, mark, restore } = history;
  const bucket = await open();
  await alice.put("/bucket/a", LARGE);
  const atMs = mark();
  await alice.delete("/bucket/a");
  return {
    ...history,
    bucket,
    atMs,
    revive: (store: HistoryStore = history.store) => reviveBucket(store, bucket, 10),
    async expectRestorable() {
      await restore(atMs, { source: await history.store.buckets.reload(bucket) });
      expect((await alice.get("/bucket/a")).text).toBe(LARGE);
      expect((await alice.get("/")).all("Name")).toEqual(["bucket"]);
      expect(fixture.damaged).toEqual(new Set());
    },
  };
}
type Emptied = Awaited<ReturnType<typeof startEmptied>>;

/** Each `resume` returns the error of `act`, if it fails. */
async function* pauseAtEachStep(
  act: (history: Emptied, store: HistoryStore) => Promise<unknown>,
  { isDeleted = true, ageMs = 0 } = {},
) {
  for (let [steps, isPaused] = [0, true]; isPaused; steps++) {
    const history = await startEmptied();
    if (isDeleted) await history.alice.delete("/bucket");
    history.fixture.clock.advance(ageMs);
    const slow = { ...history.fixture.startGateway(), pool: INDEX_POOL };
    const paused = slow.client.pauseAfter(steps);
    const done = act(history, slow).then(
      () => undefined,
      (error: unknown) => error,
    );
    isPaused = await Promise.race([paused.then(() => true), done.then(() => false)]);
    const resume = () => {
      slow.client.resume();
      return done;
    };
    yield { ...history, resume };
  }
}

test("a deletion that stops at any step loses no history", async () => {
  const remove = async ({ bucket }: Emptied, { buckets }: HistoryStore) =>
    buckets.remove(await buckets.get(bucket));
  for await (const history of pauseAtEachStep(remove, { isDeleted: false })) {
    await history.expireAfter(DAY_MS);
    await history.resume();
    expect(await history.expireAfter(DAY_MS)).toEqual([]);
    await history.revive();
    await history.expectRestorable();
  }
});

test("a slow revival reopens a bucket that was revived and deleted again", async () => {
  for await (const history of pauseAtEachStep(({ revive }, store) => revive(store))) {
    await history.revive();
    expect((await history.alice.delete("/bucket")).status).toBe(204);
    await history.resume();
    await history.revive();
    await history.expectRestorable();
  }
});

test.each(["revival", "change"])(
  "a revival keeps a concurrent change of the period: slow %s",
  async (slow) => {
    const revive = (history: Emptied, store: HistoryStore) => history.revive(store);
    const change = ({ bucket }: Emptied, store: HistoryStore) =>
      changeHistory(store, bucket, () => ({ periodMs: 2 * PERIOD_MS }));
    const [first, second] = slow === "revival" ? [revive, change] : [change, revive];
    for await (const history of pauseAtEachStep(first)) {
      await second(history, history.store);
      expect(await history.resume()).toBeUndefined();
      expect(readHistory(await history.store.buckets.reload(history.bucket)).periodMs).toBe(
        2 * PERIOD_MS,
      );
    }
  },
);

test("either the revival or the expiry of a bucket succeeds", async () => {
  const outcomes = new Set<boolean>();
  for await (const history of pauseAtEachStep(({ revive }, store) => revive(store), {
    ageMs: 2 * PERIOD_MS,
  })) {
    const { fixture, store, bucket } = history;
    await history.expireAfter(0);
    const isRevived = (await history.resume()) === undefined;
    outcomes.add(isRevived);
    expect((await findLive(store, bucket)) !== undefined).toBe(isRevived);
    if (isRevived) expect((await history.alice.put("/bucket/b", "new")).status).toBe(200);
    else
      expect(
        fixture.cluster.namesIn(INDEX_POOL).filter((name) => name.includes(bucket.id)),
      ).toEqual([]);
  }
  expect(outcomes.size).toBe(2);
});

test("a bucket whose history has ended cannot be revived", async () => {
  const { store, alice, bucket, revive } = await startEmptied();
  await alice.delete("/bucket");
  await changeHistory(store, bucket, () => ({ periodMs: 0 }));
  await expect(revive()).rejects.toMatchObject({ code: "BUCKET_NOT_FOUND" });
});

test("a deleted bucket outlasts a jump of the OSDs' clocks", async () => {
  const { fixture, store, alice, bucket, expireAfter } = await startEmptied();
  await alice.delete("/bucket");
  fixture.cluster.skewMs = 365 * DAY_MS;
  await expireAfter(0);
  expect((await listDeleted(store).next()).value?.id).toBe(bucket.id);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(1);
});

test("the next owner of the name gets no history, and a revival brings back no policy", async () => {
  const { fixture, alice, atMs, enable, restore, revive, expectRestorable } = await startEmptied();
  const bob = fixture.caller("bob");
  const statement = {
    Effect: "Allow",
    Principal: "*",
    Action: "s3:ListBucket",
    Resource: "arn:aws:s3:::bucket",
  };
  await alice.put(
    "/bucket?policy",
    JSON.stringify({ Version: "2012-10-17", Statement: [statement] }),
  );
  expect((await bob.get("/bucket")).status).toBe(200);
  await alice.delete("/bucket");
  await bob.put("/bucket");
  await enable("bucket");
  await expect(restore(atMs)).rejects.toMatchObject({ reason: "BEFORE_HISTORY" });
  await expect(revive()).rejects.toMatchObject({ code: "BUCKET_EXISTS" });
  await bob.delete("/bucket");
  await revive();
  await expectRestorable();
  expect((await bob.get("/bucket")).status).toBe(403);
});

test("a change of the deleted record also reaches a bucket that is already reopening", async () => {
  const { fixture, store, alice, bucket, revive } = await startEmptied();
  await alice.delete("/bucket");
  const slow = { ...fixture.startGateway(), pool: INDEX_POOL };
  const held = slow.client.pauseFrom("configureHistory", 0);
  const revived = revive(slow);
  await held;
  store.client.before("setRowEvenIfFull", () => {
    slow.client.resume();
    return slow.client.pauseFrom("configure", 0);
  });
  await changeHistory(store, bucket, () => ({ periodMs: 2 * PERIOD_MS }));
  slow.client.resume();
  expect(readHistory(await revived).periodMs).toBe(2 * PERIOD_MS);
});

test("a bucket that is deleted and revived during a lookup is not reported as lost", async () => {
  const { fixture, alice, bucket, revive } = await startEmptied();
  const remove = () => alice.delete("/bucket");
  const slow = { ...fixture.startGateway(), pool: INDEX_POOL };
  await remove();
  void slow.client.pauseAfter(0);
  const lookup = findLive(slow, bucket);
  for (const act of [revive, remove, revive]) {
    await slow.client.pauseAfter(1);
    await act();
  }
  slow.client.resume();
  await lookup;
  expect(fixture.damaged).toEqual(new Set());
});
