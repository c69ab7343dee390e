import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { holdHistory, purgeHistory } from "../../../gateway/history/retention.ts";
import { runExpiry } from "../../../gateway/jobs/lifecycle-run.ts";
import { checkBinding } from "../../../gateway/service/encryption.ts";
import { DAY_MS, setQuota } from "../s3/handlers/gateway-fixture.ts";
import { startOnePartUpload } from "../s3/handlers/s3-caller.ts";
import { DATA_POOL } from "../store/fake-cluster.ts";
import { logIn } from "../swift/swift-caller.ts";
import { PERIOD_MS, startHistory } from "./history-fixture.ts";
import { lifecycleXml, putTwoParts, SSE_C, taggingXml, versioningXml } from "./requests.ts";

const LARGE = "x".repeat(20_000);
const PATH = "/bucket/a";
const BEFORE_HISTORY = { reason: "BEFORE_HISTORY" };

type History = Awaited<ReturnType<typeof startHistory>>;

const CHANGES: Record<string, (history: History, versionId: string) => Promise<unknown>> = {
  "an overwrite": ({ alice }) => alice.put(PATH, "new"),
  "a delete": ({ alice }) => alice.delete(PATH),
  "a version's removal": ({ alice }, id) => alice.delete(`${PATH}?versionId=${id}`),
  "new tags": ({ alice }) => alice.put(`${PATH}?tagging`, taggingXml("new")),
  "a Swift POST": async ({ store }) =>
    (await logIn(store, "alice")).post(PATH, "", { "x-object-meta-note": "new" }),
  async "a multipart upload"({ alice }) {
    const { path, completion } = await startOnePartUpload(alice, PATH);
    await alice.post(path, completion);
  },
  async "a lifecycle rule"({ alice, fixture }) {
    await alice.put("/bucket?lifecycle", lifecycleXml("a"));
    for (let run = 0; run < 2; run++) {
      fixture.clock.advance(2 * DAY_MS);
      await fixture.runLifecycle();
    }
  },
};

describe.each(["off", "Enabled", "Suspended"])("with versioning %s", (status) => {
  async function start() {
    const history = await startHistory();
    if (status !== "off") await history.alice.put("/bucket?versioning", versioningXml(status));
    return history;
  }

  test.each(Object.entries(CHANGES))("a restore undoes %s", async (_, change) => {
    const history = await start();
    const { alice, mark, restore, expireAfter } = history;
    const { versionId } = await alice.put(PATH, LARGE, {
      "x-amz-meta-note": "old",
      "x-amz-tagging": "tag=old",
    });
    const atMs = mark();
    await change(history, versionId || "null");
    await expireAfter(DAY_MS);
    expect(await restore(atMs)).toEqual({ a: "restored" });
    expect(await expireAfter(2 * PERIOD_MS)).toEqual([]);
    const { text, headers } = await alice.get(PATH);
    const tag = (await alice.get(`${PATH}?tagging`)).one("Value");
    expect([text, headers["x-amz-meta-note"], tag]).toEqual([LARGE, "old", "old"]);
  });

  test("a restore drops an elapsed expiry time", async () => {
    const { fixture, store, alice, mark, restore } = await start();
    await (await logIn(store, "alice")).put(PATH, "old", { "x-delete-after": "60" });
    const beforeMs = mark();
    fixture.clock.advance(DAY_MS);
    const afterMs = mark();
    const options = {
      ...store,
      gateway: store,
      alerts: new JobAlerts(),
      hasClockSkew: async () => false,
    };
    await runExpiry(options, new AbortController().signal);
    expect(await restore(afterMs)).toEqual({});
    await restore(beforeMs);
    expect((await alice.get(PATH)).text).toBe("old");
  });
});

test("S3 clients can neither see nor remove a retained version", async () => {
  const { alice, mark, restore } = await startHistory();
  await alice.put("/bucket?versioning", versioningXml("Enabled"));
  const path = `${PATH}?versionId=${(await alice.put(PATH, "old")).versionId}`;
  const atMs = mark();
  for (let attempt = 0; attempt < 2; attempt++) await alice.delete(path);
  expect((await alice.get("/bucket?versions")).all("Key")).toEqual([]);
  expect(await restore(atMs)).toEqual({ a: "restored" });
  expect((await alice.get(path)).status).toBe(404);
});

test("follows a version through several pages of changes", async () => {
  const { alice, mark, restore } = await startHistory();
  await alice.put(PATH, "old", { "x-amz-tagging": "tag=old" });
  const atMs = mark();
  for (let at = 0; at < 110; at++) await alice.put(`${PATH}?tagging`, taggingXml(`${at}`));
  await alice.put(PATH, "new");
  await restore(atMs, { path: "a" });
  expect((await alice.get(`${PATH}?tagging`)).one("Value")).toBe("old");
});

describe("missing history", () => {
  test("leaves a purged key alone, and refuses a time before the bucket's purge", async () => {
    const { alice, open, mark, restore } = await startHistory();
    const purge = async (path: string) => {
      const bucket = await open();
      const count = async () =>
        (await bucket.index.locate(new Uint8Array())).header.retained?.objects ?? 0;
      const before = await count();
      await purgeHistory(bucket, path);
      expect(await count()).toBe(before - 1);
    };
    for (const key of ["a", "ab"]) await alice.put(`/bucket/${key}`, "old");
    const atMs = mark();
    for (const key of ["a", "ab"]) await alice.put(`/bucket/${key}`, "new");
    await purge("a");
    expect(await restore(atMs, { deletesNewer: true })).toEqual({ ab: "restored" });
    await purge("");
    await expect(restore(atMs)).rejects.toMatchObject(BEFORE_HISTORY);
  });

  test.each(["clusterTime", "readPast"])(
    "is not taken for an unchanged key if expiry runs before %s",
    async (method) => {
      const { fixture, store, alice, mark, restore, expireAfter } = await startHistory();
      await alice.put(PATH, "data");
      const atMs = mark();
      await alice.put(`${PATH}?tagging`, taggingXml("new"));
      fixture.clock.advance(2 * PERIOD_MS);
      store.client.before(method, () => expireAfter(0));
      // The first method precedes the restore's hold, and the second follows it.
      const expected = method === "clusterTime" ? BEFORE_HISTORY : { a: "restored" };
      expect(await restore(atMs).catch((error: unknown) => error)).toMatchObject(expected);
    },
  );

  test("a hold lapses unless it is renewed", async () => {
    const { fixture, store, alice, open, enable, mark, expireAfter } = await startHistory();
    await enable("bucket", 0);
    await alice.put(PATH, LARGE);
    await holdHistory(store, await open(), "test", mark());
    await alice.delete(PATH);
    await expireAfter(0);
    expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(1);
    await expireAfter(DAY_MS);
    expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
  });
});

describe("a restore elsewhere", () => {
  test("needs a target that keeps what it replaces, and obeys the quota", async () => {
    const { fixture, alice, open, enable, mark, restore } = await startHistory();
    await alice.put(PATH, LARGE);
    await alice.put("/other");
    await expect(restore(mark(), { target: await open("other") })).rejects.toMatchObject({
      code: "REJECTED",
    });
    setQuota(fixture, { bytesMax: 1.5 * LARGE.length });
    await expect(restore(mark(), { target: await enable("other") })).rejects.toMatchObject({
      code: "QUOTA_EXCEEDED",
    });
    expect((await alice.get("/other")).all("Key")).toEqual([]);
  });

  test("applies the target's default retention", async () => {
    const { alice, open, mark, restore } = await startHistory();
    await alice.put(PATH, "old");
    await alice.put("/other", "", { "x-amz-bucket-object-lock-enabled": "true" });
    await alice.put(
      "/other?object-lock",
      `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>
      <Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>
      </ObjectLockConfiguration>`,
    );
    await restore(mark(), { target: await open("other") });
    const { versionId } = await alice.head("/other/a");
    expect((await alice.delete(`/other/a?versionId=${versionId}`)).status).toBe(403);
  });

  test("binds ciphertext to its new name only", async () => {
    const { store, alice, open, mark, restore } = await startHistory();
    await alice.put(PATH, "secret", SSE_C);
    await restore(mark(), { path: "a", targetPath: "b" });
    const bucket = await open();
    const found = await store.objects.lookUp(bucket, "b", { type: "current" });
    const envelope = assertDefined(found?.content?.metadata.envelope, "the envelope");
    expect(() => checkBinding(store.keys, envelope, bucket, "c")).toThrow(
      expect.objectContaining({ code: "DECRYPTION_FAILED" }),
    );
  });

  test.each([
    ["aborts", "DELETE", ""],
    ["replaces a part of", "PUT", "&partNumber=1"],
  ])("fails only one key if a client %s its upload", async (_, method, query) => {
    const { fixture, store, alice, open, mark, restore, expireAfter } = await startHistory();
    await putTwoParts(store, await open(), {
      key: "a",
      text: "parts",
      encryption: { mode: "SSE-S3" },
    });
    await alice.put("/bucket/b", "small");
    const atMs = mark();
    store.client.before("completeUpload", async () => {
      const id = (await alice.get("/bucket?uploads")).one("UploadId");
      await alice.send(method, `/bucket/old/a?uploadId=${id}${query}`);
    });
    expect(await restore(atMs, { targetPath: "old/" })).toEqual({
      "old/a": "failed",
      "old/b": "restored",
    });
    await restore(atMs, { targetPath: "old/" });
    await expireAfter(DAY_MS);
    expect((await alice.get("/bucket/old/a")).text).toBe("parts");
    expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(4);
  });
});
