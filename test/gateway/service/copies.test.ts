/** Copied versions and the replication queue, through the object service and the real index class. */
import { describe, expect, test } from "vitest";
import type {
  CopiedVersion,
  PendingVersion,
} from "../../../client/class/bucket-index/index-class.ts";
import {
  type ObjectLock,
  replicationStatus,
} from "../../../client/class/bucket-index/index-values.ts";
import { createVersionId, startOfTerm } from "../../../client/class/bucket-index/version-id.ts";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { privateAcl } from "../../../gateway/s3/access/acl.ts";
import { storedAcl } from "../../../gateway/s3/handlers/stored-settings.ts";
import { storedTags } from "../../../gateway/s3/protocol/tagging.ts";
import { CopyReader } from "../../../gateway/service/object-data.ts";
import {
  shardReplicationOf,
  storedReplication,
  storedSite,
} from "../../../gateway/store/bucket-replication.ts";
import {
  listPending,
  readBacklog,
  settlePending,
} from "../../../gateway/store/pending-versions.ts";
import { UNLIMITED_TICKET } from "../../../gateway/ticket.ts";
import { DAY_MS, ENABLE_VERSIONING, startFixture } from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL } from "../store/fake-cluster.ts";

const NAME = { tenant: "", name: "bucket" };
const REJECTED = { code: "COPY_REJECTED" };
const TAGGING = "<Tagging><TagSet><Tag><Key>tag</Key><Value>local</Value></Tag></TagSet></Tagging>";
const EXPIRE_NONCURRENT = `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>
  <NoncurrentVersionExpiration><NoncurrentDays>2</NoncurrentDays></NoncurrentVersionExpiration>
</Rule></LifecycleConfiguration>`;

const replica = (sequence: number, suffix = "a") => ({
  id: createVersionId(sequence, suffix),
  sequence,
  modifiedAtMs: 1_000,
  revision: 0,
});
const imported = (modifiedAtMs: number) => ({
  id: `foreign-version-${modifiedAtMs}`,
  modifiedAtMs,
});

async function start({ isVersioned = true } = {}) {
  const fixture = startFixture();
  const alice = fixture.caller();
  const { buckets, objects } = fixture.gateway;
  await alice.put("/bucket", "", { "x-amz-bucket-object-lock-enabled": String(isVersioned) });
  const load = () => buckets.get(NAME);
  const guard = { boundBucket: await load(), ticket: UNLIMITED_TICKET, reauthorize() {} };
  const read = (id: string, query = "") => alice.get(`/bucket/k?versionId=${id}${query}`);
  const listQueue = async () => {
    const items: PendingVersion[] = [];
    for (let from: Uint8Array | undefined = EMPTY_BYTES; from !== undefined;) {
      const page = await listPending(await load(), { from, limit: 90 });
      items.push(...page.items);
      from = page.end ?? page.to;
    }
    return items;
  };
  return {
    fixture,
    alice,
    load,
    read,
    listQueue,
    async copy(text: string, copy: CopiedVersion, value = "", lock?: ObjectLock) {
      const body = { source: new CopyReader(utf8(text), []), size: text.length };
      await objects.put(guard, { key: "k", storageClass: "STANDARD" }, body, () => ({
        copy,
        size: text.length,
        etag: text.slice(0, 8),
        metadata: { headers: new Map() },
        tags: encode(storedTags, [{ key: "tag", value }]),
        extras: { lock },
        condition: undefined,
        resolveAcl: () => ({ owner: "alice", acl: encode(storedAcl, privateAcl("alice")) }),
      }));
    },
    /** Reads each listed version by its ID, newest first. */
    async history() {
      const ids = (await alice.get("/bucket?versions")).all("VersionId");
      return await Promise.all(ids.map(async (id) => (await read(id)).text));
    },
    async setTerm(term: number) {
      const site = { lineage: "first", term, role: "source", tokens: [] } as const;
      await buckets.set(await load(), "site", encode(storedSite, site));
    },
    async setEpoch(epoch: number | undefined, through = buckets) {
      const target = { remote: { id: "id", name: "remote" }, bucket: "copy", isByOperator: true };
      const value =
        epoch === undefined
          ? undefined
          : encode(storedReplication, { epoch, rules: [], document: EMPTY_BYTES, ...target });
      await through.set(await through.get(NAME), "replication", value);
    },
    async settle(state: "completed" | "failed", items?: PendingVersion[]) {
      const outcomes = (items ?? (await listQueue())).map((item) => ({ ...item, state }));
      await settlePending(await load(), outcomes);
    },
    async status() {
      const found = await objects.lookUp(await load(), "k", { type: "current" });
      return found && replicationStatus(found.version, shardReplicationOf(await load())?.epoch);
    },
  };
}

describe("a copied version", () => {
  test("takes its place in any order of arrival, below the writes of a later term", async () => {
    const { alice, copy, history, setTerm } = await start();
    await copy("second", replica(20));
    await setTerm(1);
    await alice.put("/bucket/k", "local");
    await copy("third", replica(startOfTerm(1) - 1));
    await copy("first", replica(10));
    await copy("collision", { ...replica(20, "b"), modifiedAtMs: Date.UTC(2100, 0) });
    expect(await history()).toEqual(["local", "collision", "third", "second", "first"]);
  });

  test("is stored once, and the stripes of a repeated copy are collected", async () => {
    const { fixture, copy, history } = await start();
    const text = "x".repeat(20_000);
    for (let attempt = 0; attempt < 3; attempt++) await copy(text, replica(1));
    await fixture.collectAfter(DAY_MS, 2);
    expect(await history()).toEqual([text]);
    expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(1);
  });

  test.each<[string, CopiedVersion]>([
    ["the ID of other content", replica(1)],
    ["an invalid ID", { ...replica(2), id: "<not a version ID>" }],
    ["a future term", replica(startOfTerm(1))],
    ["a future revision", { ...replica(2), revision: startOfTerm(1) }],
    ["a date that cannot be listed", { ...replica(2), modifiedAtMs: Number.MAX_SAFE_INTEGER }],
  ])("is rejected if it has %s", async (_, version) => {
    const { copy, history } = await start();
    await copy("kept", replica(1));
    await expect(copy("other", version)).rejects.toMatchObject(REJECTED);
    expect(await history()).toEqual(["kept"]);
  });

  test("replaces a null version only if that was imported and versioning is off", async () => {
    const { alice, copy, history } = await start({ isVersioned: false });
    // AWS dates a multipart object by the start of its upload, so a successor can be older.
    for (const modifiedAtMs of [1, 3, 2])
      await copy(`at ${modifiedAtMs}`, { id: "null", modifiedAtMs });
    const remote = { ...replica(9_000), id: "null" };
    await expect(copy("remote", remote)).rejects.toMatchObject(REJECTED);
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    await copy("remote", remote);
    await copy("remote", remote);
    expect(await history()).toEqual(["remote", "at 2"]);
  });

  test("from an import keeps its ID through a split, and stays below newer writes", async () => {
    const { alice, load, copy, history } = await start();
    await copy("2", imported(2));
    await alice.put("/bucket/k", "local");
    for (const time of [1, 2, 3, 4]) await copy(String(time), imported(time));
    const { versionId } = await alice.put("/bucket/a", "other");
    const { index } = await load();
    await index.split("a");
    await alice.delete(`/bucket/a?versionId=${versionId}`);
    expect(await history()).toEqual(["local", "4", "3", "2", "1"]);
    const page = await alice.get(
      `/bucket?versions&key-marker=k&version-id-marker=${imported(2).id}`,
    );
    expect(page.all("VersionId")).toEqual([imported(1).id]);
    for (const id of (await alice.get("/bucket?versions")).all("VersionId"))
      await alice.delete(`/bucket/k?versionId=${id}`);
    for await (const { header } of index.shards())
      expect(header.counts).toMatchObject({ entries: 0, entryBytes: 0 });
  });

  test("whose ID has a misleading hint can be deleted during a listing", async () => {
    const { alice, copy } = await start();
    const [older, newer] = [createVersionId(1, "a"), createVersionId(2, "a")];
    for (const id of [older, newer]) await copy("data", { id, modifiedAtMs: 1 });
    await alice.put("/bucket/k", "local");
    await alice.delete(`/bucket/k?versionId=${newer}`);
    const page = await alice.get(`/bucket?versions&key-marker=k&version-id-marker=${newer}`);
    expect(page.all("VersionId")).toEqual([older]);
  });

  test("that ends a page can be deleted without a version being repeated or skipped", async () => {
    const { alice, copy } = await start();
    for (const time of [1, 2, 3]) await copy("data", imported(time));
    const marker = (await alice.get("/bucket?versions&max-keys=2")).one("NextVersionIdMarker");
    await alice.delete(`/bucket/k?versionId=${imported(2).id}`);
    const page = await alice.get(`/bucket?versions&key-marker=k&version-id-marker=${marker}`);
    expect(page.all("VersionId")).toEqual([imported(1).id]);
  });

  test("that is restored after a failover still takes the new source's tags", async () => {
    const { alice, copy, read, setTerm } = await start();
    for (const sequence of [1, 2]) await copy("data", replica(sequence));
    await setTerm(1);
    await alice.delete(`/bucket/k?versionId=${replica(2).id}`);
    await copy("data", { ...replica(1), revision: startOfTerm(1) + 1 }, "new");
    expect((await read(replica(1).id, "&tagging")).one("Value")).toBe("new");
  });

  test("keeps its newest tags and its longest retention", async () => {
    const { fixture, copy, read } = await start();
    const dateAfter = (days: number) => fixture.clock.wallMs() + days * DAY_MS;
    const send = (revision: number, mode: "GOVERNANCE" | "COMPLIANCE", days: number) =>
      copy("data", { ...replica(1), revision }, `r${revision}`, {
        retention: { mode, untilMs: dateAfter(days) },
      });
    await send(1, "COMPLIANCE", 5);
    await send(4, "GOVERNANCE", 7);
    await send(5, "COMPLIANCE", 1);
    await send(3, "COMPLIANCE", 6);
    expect((await read(replica(1).id, "&tagging")).one("Value")).toBe("r5");
    const retention = await read(replica(1).id, "&retention");
    expect(retention.one("Mode")).toBe("COMPLIANCE");
    expect(Date.parse(retention.one("RetainUntilDate"))).toBe(dateAfter(7));
  });

  test("that arrives late is kept for the whole noncurrent period", async () => {
    const { fixture, alice, copy, history, setTerm } = await start();
    await alice.put("/bucket?lifecycle", EXPIRE_NONCURRENT);
    await setTerm(1);
    await alice.put("/bucket/k", "local");
    fixture.clock.advance(4 * DAY_MS);
    await copy("unsent", replica(1));
    await fixture.runLifecycle();
    expect(await history()).toEqual(["local", "unsent"]);
    fixture.clock.advance(4 * DAY_MS);
    await fixture.runLifecycle();
    expect(await history()).toEqual(["local"]);
  });

  test("that is backdated does not expire its predecessor early", async () => {
    const { fixture, alice, copy, history } = await start();
    await alice.put("/bucket?lifecycle", EXPIRE_NONCURRENT);
    await copy("real", replica(1));
    await copy("forged", replica(2));
    await fixture.runLifecycle();
    expect(await history()).toEqual(["forged", "real"]);
    fixture.clock.advance(4 * DAY_MS);
    await fixture.runLifecycle();
    expect(await history()).toEqual(["forged"]);
  });
});

describe("the replication queue", () => {
  test("includes existing versions, although a split interrupts the backfill", async () => {
    const { fixture, alice, load, setEpoch, listQueue, settle } = await start();
    const keys = Array.from({ length: 210 }, (_, index) => `k${Math.floor(index / 30)}`);
    for (const key of keys) await alice.put(`/bucket/${key}`, "xx");
    await setEpoch(1);
    const { client } = fixture.gateway;
    const { index } = await load();
    client.before("backfillPending", async () =>
      client.before("listPending", () => index.split("k0")),
    );
    expect((await listQueue()).map(({ key }) => key)).toEqual(keys);
    await settle("failed", (await listQueue()).slice(5));
    expect(await readBacklog(await load())).toEqual({
      versions: 210,
      bytes: 420,
      failed: 205,
      isBackfilling: false,
    });
    await setEpoch(undefined);
    expect(await listQueue()).toEqual([]);
    expect(await readBacklog(await load())).toMatchObject({ versions: 0, isBackfilling: false });
  });

  test("ignores the outcome for an earlier revision or epoch", async () => {
    const { alice, load, setEpoch, listQueue, settle, status } = await start();
    await setEpoch(1);
    const { versionId } = await alice.put("/bucket/k", "data");
    const sent = await listQueue();
    await alice.put("/bucket/k?tagging", TAGGING);
    await settle("completed", sent);
    expect(await status()).toBe("PENDING");
    await settle("completed");
    expect(await status()).toBe("COMPLETED");
    const before = await load();
    await setEpoch(2);
    expect(await status()).toBe("PENDING");
    await settlePending(
      before,
      (await listQueue()).map((item) => ({ ...item, state: "completed" })),
    );
    expect(await listQueue()).toHaveLength(1);
    await alice.delete(`/bucket/k?versionId=${versionId}`);
    expect(await listQueue()).toMatchObject([{ isDeleteMarker: true }]);
  });

  test("holds off lifecycle, even in a shard that a crashed gateway did not configure", async () => {
    const { fixture, alice, history, setEpoch, settle } = await start();
    await alice.put("/bucket?lifecycle", EXPIRE_NONCURRENT);
    for (const text of ["old", "new"]) await alice.put("/bucket/k", text);
    const crashing = fixture.startGateway();
    await Promise.race([crashing.client.pauseFrom("configure", 0), setEpoch(1, crashing.buckets)]);
    fixture.clock.advance(4 * DAY_MS);
    for (const state of ["failed", "completed"] as const) {
      await fixture.runLifecycle();
      expect(await history()).toEqual(["new", "old"]);
      await settle(state);
    }
    await fixture.runLifecycle();
    expect(await history()).toEqual(["new"]);
  });
});
