import { hash, randomBytes } from "node:crypto";
import { expect, test, vi } from "vitest";
import { savedBucketHeader, savedVersion } from "../../../../admin/backup/buckets/format.ts";
import { readBucketHeader } from "../../../../admin/backup/buckets/provider.ts";
import { listBackupCopies } from "../../../../admin/backup/buckets/reader.ts";
import { TreeReader } from "../../../../admin/repository/tree.ts";
import type { SourceItem, TreeSource } from "../../../../admin/repository/tree-writer.ts";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../../../client/class/bucket-index/index-values.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { poolId } from "../../../../cluster/base/ids.ts";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import { lockConfiguration } from "../../../../gateway/service/object-lock.ts";
import { ensureSource } from "../../../../gateway/service/sites.ts";
import { readHistory } from "../../../../gateway/store/bucket-history.ts";
import { storedSite } from "../../../../gateway/store/bucket-replication.ts";
import { storedNotification } from "../../../../gateway/store/notification-rules.ts";
import {
  ENABLE_VERSIONING,
  startShardedBucket,
} from "../../../gateway/s3/handlers/gateway-fixture.ts";
import { DATA_POOL } from "../../../gateway/store/fake-cluster.ts";
import { EVERYTHING, type Site, startSite } from "./site-fixture.ts";

const MEDIUM = randomBytes(50_000).toString("hex");
const LARGE = randomBytes(2_700_001).toString("hex");
const CURRENT = { selector: { type: "current" } } as const;
const LOCK =
  "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
const KEY = Buffer.alloc(32, 1);
const SSE = "x-amz-server-side-encryption";
const SSE_C = {
  [`${SSE}-customer-algorithm`]: "AES256",
  [`${SSE}-customer-key`]: KEY.toString("base64"),
  [`${SSE}-customer-key-md5`]: hash("md5", KEY, "base64"),
};
const tagging = (value: unknown) =>
  `<Tagging><TagSet><Tag><Key>k</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;

async function put({ alice }: Site, path: string, body: string, headers = {}) {
  const response = await alice.put(`/bucket${path}`, body, {
    "content-md5": hash("md5", body, "base64"),
    ...headers,
  });
  expect(response.status, response.text).toBe(200);
  return response.headers;
}

async function putParts(site: Site, key: string, parts: string[], headers = {}) {
  const id = /<UploadId>([^<]*)/.exec(
    (await site.alice.post(`/bucket/${key}?uploads`, "", headers)).text,
  )?.[1];
  let xml = "";
  for (const [at, part] of parts.entries()) {
    const { etag } = await put(site, `/${key}?uploadId=${id}&partNumber=${at + 1}`, part, headers);
    xml += `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag></Part>`;
  }
  const body = `<CompleteMultipartUpload>${xml}</CompleteMultipartUpload>`;
  expect((await site.alice.post(`/bucket/${key}?uploadId=${id}`, body, headers)).status).toBe(200);
}

/** Writes the index entry of `key` under other names, without an S3 request. */
async function clone({ open, gateway }: Site, key: string, names: string[]): Promise<void> {
  const bucket = await open();
  const { version, stored } = await bucket.index.callByKey(indexClass.get, key, CURRENT);
  const input = { summary: version.summary, ...assertDefined(stored, key) };
  await Promise.all(
    names.map((name) => gateway.buckets.mutate(bucket, indexClass.put, name, input)),
  );
}

function forge(
  source: TreeSource,
  change: (item: SourceItem) => SourceItem | SourceItem[],
): TreeSource {
  async function* listItems() {
    for await (const batch of source.listItems("")) yield batch.flatMap(change);
  }
  return { header: source.header, scope: randomBytes(8).toString("hex"), listItems };
}

const editBlob = (edit: (blob: Buffer) => Uint8Array) => (item: SourceItem) => ({
  ...item,
  read: async () => edit(Buffer.from(assertDefined(await item.read?.(), "the blob"))),
});

test("a rebuild returns every version as it was, and can be repeated", async () => {
  const [old, fresh] = [await startSite(false), await startSite()];
  await put(old, "/a", "the null version");
  await put(old, "?versioning", ENABLE_VERSIONING);
  for (const site of [old, fresh]) await put(site, "?object-lock", LOCK);
  old.fixture.cluster.skewMs = 5_000;
  await put(old, "/a", MEDIUM, {
    "x-amz-meta-colour": "red",
    "x-amz-tagging": "k=v",
    "x-amz-acl": "public-read",
  });
  old.fixture.cluster.skewMs = 0;
  await old.alice.delete("/bucket/a");
  await put(old, "/%C3%A9%F0%9F%8C%BF", "", {
    "x-amz-object-lock-mode": "COMPLIANCE",
    "x-amz-object-lock-retain-until-date": "2040-01-01T00:00:00Z",
    "x-amz-object-lock-legal-hold": "ON",
  });
  await putParts(old, "parts", [LARGE, "end"]);
  await putParts(old, "part", ["only"]);
  old.fixture.clock.advance(5_000);
  const backup = await old.backUp(undefined, 3);
  const rule = {
    id: "all",
    arn: "",
    webhook: { id: "id", name: "hook" },
    events: ["ObjectCreated:*", "ObjectRemoved:*"],
  };
  await fresh.gateway.buckets.set(
    await fresh.open(),
    "notification",
    encode(storedNotification, [rule]),
  );
  const deliver = vi.spyOn(fresh.gateway.notifier, "deliver");
  const keys = ["a", "a", "a", "part", "parts", "é🌿"];
  expect(await fresh.rebuild(backup, { isDryRun: true })).toEqual({ restored: keys });
  expect(await fresh.rebuild(backup)).toEqual({ restored: keys });
  const stripes = fresh.fixture.cluster.namesIn(DATA_POOL);
  expect(await fresh.rebuild(backup)).toEqual({ unchanged: keys });
  expect(fresh.fixture.cluster.namesIn(DATA_POOL)).toEqual(stripes);
  expect(await fresh.dump()).toHaveLength(1 + 5 * keys.length);
  expect(await fresh.dump()).toEqual(await old.dump());
  expect(deliver).not.toHaveBeenCalled();
  expect(readHistory(await old.open()).holds.size).toBe(0);
});

test("a dry run reports a locked version that the bucket would refuse", async () => {
  const [old, fresh] = [await startSite(), await startSite()];
  await put(old, "?object-lock", LOCK);
  await put(old, "/locked", "", { "x-amz-object-lock-legal-hold": "ON" });
  const backup = await old.backUp();
  for (const isDryRun of [true, false])
    expect(await fresh.rebuild(backup, { isDryRun })).toEqual({ failed: ["locked"] });
});

test("a rebuild returns the objects below a deleted key", async () => {
  const [old, fresh] = [await startSite(), await startSite()];
  await put(old, "/reports", "a file");
  await old.alice.delete("/bucket/reports");
  for (let number = 0; number < 50; number++) await put(old, `/reports/${number}`, `${number}`);
  const backup = await old.backUp();
  old.remote.list = async () => [];
  expect((await fresh.rebuild(backup)).restored).toHaveLength(52);
  expect(await fresh.dump()).toEqual(await old.dump());
});

test("a rebuild continues after a crash at any step", async () => {
  const old = await startSite();
  for (const body of ["small", MEDIUM]) await put(old, "/a", body);
  await old.alice.delete("/bucket/a");
  await putParts(old, "a", [LARGE, "end"]);
  const backup = await old.backUp();
  const expected = (await old.alice.get("/bucket?versions")).text;
  for (let [steps, isDone] = [0, false]; !isDone; steps++) {
    const fresh = await startSite();
    const { client } = fresh.gateway;
    const operate = client.operate.bind(client);
    let left = steps;
    client.operate = (...args) =>
      left-- > 0 ? operate(...args) : Promise.reject(new Error("crashed"));
    isDone = await fresh.rebuild(backup).then(
      () => true,
      () => false,
    );
    left = Infinity;
    await fresh.rebuild(backup);
    expect((await fresh.alice.get("/bucket?versions")).text).toBe(expected);
    expect((await fresh.alice.get("/bucket/a")).text === `${LARGE}end`).toBe(true);
    expect((await fresh.alice.get("/bucket?uploads")).text).not.toContain("<Upload>");
  }
});

test.each(["off", "enabled", "suspended", "replicated"])(
  "a backup ignores concurrent writes: %s",
  async (mode) => {
    const old = await startSite(mode !== "off", await startShardedBucket("c", "e"));
    if (mode === "replicated") await ensureSource(old.gateway, await old.open());
    const writer = old.fixture.newGatewayCaller();
    let count = 0;
    const write = async () => {
      old.fixture.clock.advance(1);
      const [action = 0, name = 0, pick = 0] = hash("md5", `${mode} ${++count}`, "buffer");
      const key = "abcdefg"[name % 7];
      const ids = [
        ...(await writer.get(`/bucket?versions&prefix=${key}`)).text.matchAll(
          /<VersionId>([^<]*)/g,
        ),
      ];
      const version = `/bucket/${key}?versionId=${ids[pick % 3]?.[1] ?? ids[0]?.[1] ?? "null"}`;
      if (action < 100) await writer.put(`/bucket/${key}`, `${count}`.padEnd(pick * 100));
      else if (action < 120) await writer.delete(`/bucket/${key}`);
      else if (action < 220) await writer.delete(version);
      else await writer.put(`${version}&tagging`, tagging(count));
    };
    for (const key of "abcdeabcdeabc") await put(old, `/${key}`, `${++count}`);
    if (mode === "suspended")
      await put(old, "?versioning", ENABLE_VERSIONING.replace("Enabled", "Suspended"));
    const { client } = old.gateway;
    const operate = client.operate.bind(client);
    for (let round = 0; round < 3; round++) {
      const [expected, fresh] = [await old.dump(), await startSite(mode !== "off")];
      const backup = await old.backUp(async () => {
        for (let number = 0; number < 20; number++) await write();
        client.operate = (...args) => write().then(() => operate(...args));
      });
      client.operate = operate;
      await fresh.rebuild(backup);
      expect(await fresh.dump()).toEqual(expected);
    }
  },
);

test("a backup keeps a bucket that is deleted during the run, but fails without its hold", async () => {
  const [old, fresh] = [await startSite(false), await startSite(false)];
  await put(old, "/a", MEDIUM);
  const release = async () => (await old.getSubject()).release();
  await expect(old.backUp(release)).rejects.toMatchObject({ reason: "BEFORE_HISTORY" });
  const backup = await old.backUp(async () => {
    for (const path of ["/bucket/a", "/bucket"])
      expect((await old.alice.delete(path)).status).toBe(204);
    await old.fixture.collectAfter(20 * 60_000, 2);
  });
  await fresh.rebuild(backup);
  expect((await fresh.alice.get("/bucket/a")).text).toBe(MEDIUM);
});

test("a backup reads only changes, including those of an ACL", async () => {
  const [old, fresh] = [await startSite(), await startSite()];
  await put(old, "/large", LARGE, { "x-amz-acl": "public-read" });
  await put(old, "/a", MEDIUM);
  await old.backUp();
  await old.withSource(async (source) => {
    const operate = vi.spyOn(old.gateway.client, "operate");
    expect((await old.write(source)).newBytes).toBeLessThan(1_000);
    // The stamp, the versions and the changes.
    expect(operate).toHaveBeenCalledTimes(3);
  });
  await put(old, "/large?acl", "", { "x-amz-acl": "authenticated-read" });
  const backup = await old.backUp();
  expect(backup.newBytes).toBeLessThan(2_000);
  await fresh.rebuild(backup);
  expect(await fresh.dump()).toEqual(await old.dump());
});

test("encrypted objects stay readable through two clusters with other keys", async () => {
  let site = await startSite();
  await site.gateway.keys.create("own");
  const modes = {
    c: SSE_C,
    s3: { [SSE]: "AES256" },
    kms: { [SSE]: "aws:kms", [`${SSE}-aws-kms-key-id`]: "own" },
  };
  const bodies = new Map([["c-parts", `${LARGE}end`]]);
  await putParts(site, "c-parts", [LARGE, "end"], SSE_C);
  for (const generation of [1, 2]) {
    for (const [mode, headers] of Object.entries(modes)) {
      for (const body of ["", MEDIUM]) {
        bodies.set(`${mode}-${generation}-${body.length}`, body);
        await put(site, `/${mode}-${generation}-${body.length}`, body, headers);
      }
    }
    const [backup, { keys }] = [await site.backUp(), site.gateway];
    site = await startSite();
    for (let round = 0; round < generation; round++) {
      await site.alice.delete("/bucket");
      await put(site, "", "");
    }
    await put(site, "?versioning", ENABLE_VERSIONING);
    expect((await site.rebuild(backup)).failed).toHaveLength(4 * generation);
    for (const { name } of await keys.list())
      await site.gateway.keys.import(await keys.export(name));
    expect((await site.rebuild(backup)).failed).toBeUndefined();
    for (const [key, body] of bodies)
      expect(
        (await site.alice.get(`/bucket/${key}`, key.startsWith("c") ? SSE_C : {})).text === body,
        key,
      ).toBe(true);
  }
});

test("a backup does not make a moved envelope valid", async () => {
  const [old, fresh] = [await startSite(), await startSite()];
  await put(old, "/secret", "secret", SSE_C);
  await clone(old, "secret", ["moved"]);
  expect(await fresh.rebuild(await old.backUp())).toEqual({
    restored: ["secret"],
    failed: ["moved"],
  });
});

test("a rebuild gives no rights to a namesake, or without the bucket's policy", async () => {
  const old = await startSite();
  await put(old, "/a", "a", { "x-amz-grant-read": "id=bob" });
  const backup = await old.backUp();
  const renamed = { mapUserId: (id: string) => (id === "bob" ? "bob-restored" : id) };
  for (const [options, status] of [
    [{}, 200],
    [renamed, 403],
    [{ keepsAcls: false }, 403],
  ] as const) {
    const fresh = await startSite();
    await fresh.rebuild(backup, options);
    expect((await fresh.fixture.caller("bob").get("/bucket/a")).status).toBe(status);
  }
});

test("a rebuild replaces nothing, and stores a missing class in the default pool", async () => {
  const [old, fresh] = [await startSite(false), await startSite(false)];
  old.fixture.classPools.set("COLD", poolId(7)).set("GONE", poolId(8));
  fresh.fixture.classPools.set("COLD", poolId(9));
  await put(old, "/a", "first");
  const first = await old.backUp();
  await put(old, "/a", "second");
  for (const name of ["COLD", "GONE"])
    await put(old, `/${name}`, MEDIUM, { "x-amz-storage-class": name });
  await fresh.rebuild(await old.backUp());
  expect(await fresh.rebuild(first)).toEqual({ unchanged: ["a"] });
  expect([2, 7, 8, 9].map((id) => fresh.fixture.cluster.namesIn(poolId(id)).length)).toEqual([
    1, 0, 0, 1,
  ]);
  expect((await fresh.alice.get("/bucket/GONE")).text).toBe(MEDIUM);
});

test("a key's versions can span pages, and a rebuild splits shards", async () => {
  const [old, fresh] = [await startSite(), await startSite()];
  await put(old, "/a", "x".repeat(16_000));
  await clone(
    old,
    "a",
    Array.from({ length: 1_200 }, (_, at) => `key-${at % 7}`),
  );
  const backup = await old.withSource(async (source) => {
    await clone(old, "a", ["key-5", "key-5", "key-6"]);
    return await old.write(source);
  });
  expect((await fresh.rebuild(backup)).restored).toHaveLength(1_201);
  expect((await (await fresh.open()).index.shards().next()).value.header.to).toBeDefined();
});

test("a restore of a path adds private versions, and fetches only their data", async () => {
  const site = await startSite();
  await put(site, "/d/a", "older");
  for (const key of ["a", "b", "gone"])
    await put(site, `/d/${key}`, MEDIUM, { "x-amz-acl": "public-read" });
  await site.alice.delete("/bucket/d/gone");
  await put(site, "/large", LARGE, SSE_C);
  const backup = await site.withSource(site.write);
  for (const key of ["a", "gone"]) await put(site, `/d/${key}`, "new");
  const get = vi.spyOn(site.remote, "get");
  expect(await site.restore(backup, "d/", { deletesNewer: true })).toEqual({
    restored: ["d/a"],
    unchanged: ["d/b"],
    deleted: ["d/gone"],
  });
  // The index, the leaf and one pack.
  expect(get).toHaveBeenCalledTimes(3);
  expect((await site.alice.get("/bucket/d/a")).text).toBe(MEDIUM);
  expect((await site.fixture.caller("").get("/bucket/d/a")).status).toBe(403);
  for (const outcome of ["restored", "unchanged"])
    expect(await site.restore(backup, "large", { targetPath: "copy" })).toEqual({
      [outcome]: ["copy"],
    });
  expect((await site.alice.get("/bucket/copy", SSE_C)).text === LARGE).toBe(true);
});

test.each(["rebuild", "path"])(
  "a restore downloads later parts while it writes: %s",
  async (mode) => {
    const [old, fresh] = [await startSite(), await startSite()];
    await putParts(old, "a", [LARGE, LARGE, LARGE, "end"]);
    const backup = await old.withSource(old.write);
    let [bytes, bytesBeforeWrite] = [0, 0];
    const onData = (_: string, length: number) => {
      bytes += length;
    };
    fresh.gateway.client.before("intend", async () => {
      bytesBeforeWrite = bytes;
    });
    const restore =
      mode === "path" ? fresh.restore(backup, "a", { onData }) : fresh.rebuild(backup, { onData });
    expect(await restore).toEqual({ restored: ["a"] });
    expect([bytesBeforeWrite, bytes]).toEqual([
      2 * LARGE.length + STRIPE_BYTES,
      3 * LARGE.length + 3,
    ]);
    expect((await fresh.alice.get("/bucket/a")).text === `${LARGE.repeat(3)}end`).toBe(true);
  },
);

test("a gap in the backup neither deletes a key nor restores an older version", async () => {
  const site = await startSite();
  for (const key of "abbc") await put(site, `/${key}`, key);
  let count = 0;
  const toGap = (item: SourceItem) => {
    if (++count === 1)
      return { key: item.key, value: new Uint8Array(), read: async () => undefined };
    return count === 2 ? [] : item;
  };
  const backup = await site.withSource((source) => site.write(forge(source, toGap)));
  expect(await site.restore(backup, "", { deletesNewer: true })).toEqual({
    failed: ["a", "b"],
    unchanged: ["c"],
  });
});

test("a rebuild names what any lost chunk held", async () => {
  const old = await startSite();
  await put(old, "/large", LARGE);
  await put(old, "/small", "small");
  await old.backUp();
  const manifest = assertDefined(await old.series.readManifest(1), "the manifest");
  const failures: unknown[] = [];
  for (const name of old.remote.find("-chunk-")) {
    const backup = new TreeReader(old.series, manifest);
    const object = assertDefined(old.remote.objects.get(name), name);
    old.remote.objects.delete(name);
    failures.push((await (await startSite()).rebuild(backup)).failed?.join());
    old.remote.objects.set(name, object);
  }
  expect(failures.sort()).toEqual(["", "large", "large", "large", "large,small"]);
});

test("damage in the cluster is recorded, and an earlier backup has the stored bytes", async () => {
  const site = await startSite();
  await put(site, "/a", MEDIUM);
  await put(site, "/a", MEDIUM.toUpperCase());
  await site.backUp();
  for (const object of site.fixture.cluster.namesIn(DATA_POOL))
    await site.gateway.client.operate({ pool: DATA_POOL, object }, [{ type: "remove" }]);
  await put(site, "/a?tagging", tagging("changed"));
  expect((await site.backUp()).tree.missingCount).toBe(1);
  const { stored } = await (await site.open()).index.callByKey(indexClass.get, "a", CURRENT);
  const segments = stored?.data.type === "striped" ? stored.data.segments : [];
  const range = { offset: 65_536, length: MEDIUM.length - 65_536 };
  const copies: string[] = [];
  for await (const read of listBackupCopies(site.series, "a", segments))
    for (const segment of segments) copies.push(Buffer.from(await read(segment, range)).toString());
  expect(copies).toEqual([MEDIUM.toUpperCase().slice(range.offset)]);
});

test("the proof detects an omitted object, other data and other metadata", async () => {
  const site = await startSite();
  await put(site, "/a", MEDIUM, { "x-amz-meta-a": "metadata" });
  await put(site, "/b", "inline");
  const replace = (text: string) =>
    editBlob((blob) =>
      Buffer.from(blob.toString("latin1").replace(text, "x".repeat(text.length)), "latin1"),
    );
  await site.withSource(async (source) => {
    for (const change of [() => [], ...[MEDIUM.slice(-9), "metadata", "inline"].map(replace)])
      await expect(
        source.prove(await site.write(forge(source, change)), EVERYTHING),
      ).rejects.toMatchObject({ code: "IO" });
  });
});

test("a forged record is refused, or restores an object that can be read", async () => {
  const [old, fresh] = [await startSite(), await startSite()];
  await put(old, "/a", "x".repeat(17_000), { "content-type": "text/plain" });
  await old.withSource(async (source) => {
    const truncate = editBlob((blob) =>
      encode(savedVersion, { ...decode(savedVersion, blob), embedded: [KEY] }),
    );
    expect(await fresh.rebuild(await old.write(forge(source, truncate)))).toEqual({
      failed: ["a"],
    });
    const mutate = (item: SourceItem) =>
      Array.from({ length: 800 }, (_, at) => ({
        ...editBlob((blob) => blob.fill(at % 2 ? 1 : 0xff, at >> 1, (at >> 1) + 1))(item),
        key: `${1_000 + at}${item.key}`,
      }));
    const { restored = [], failed = [] } = await fresh.rebuild(
      await old.write(forge(source, mutate)),
    );
    expect(Math.min(restored.length, failed.length)).toBeGreaterThan(50);
    for (const key of restored) {
      const { status, bytes, headers } = await fresh.alice.get(`/bucket/${key}`);
      expect([key, status, bytes.length]).toEqual([key, 200, 17_000]);
      expect(Object.entries(headers).join()).not.toContain("\x01");
    }
  });
});

test("forged dates and retentions beyond the calendar are refused", async () => {
  const site = await startSite();
  await put(site, "?object-lock", LOCK);
  await put(site, "/a", "a");
  await site.withSource(async (source) => {
    const { saved } = decode(savedBucketHeader, source.header);
    const defaultRetention = { mode: "GOVERNANCE", unit: "Years", count: 2 ** 31 } as const;
    const settings = new Map(saved.settings).set(
      "objectLock",
      encode(lockConfiguration, { defaultRetention }),
    );
    for (const change of [{ settings }, { record: { ...saved.record, createdMs: 2 ** 53 - 1 } }]) {
      const header = encode(savedBucketHeader, {
        saved: { ...saved, ...change },
        hasPolicy: false,
      });
      const reader = await site.write({ header, scope: "", listItems: () => [] });
      expect(() => readBucketHeader(reader)).toThrow(expect.objectContaining({ code: "IO" }));
    }
    const prolong = editBlob((blob) => {
      const { version, ...rest } = decode(savedVersion, blob);
      const extras = { lock: { retention: { mode: "GOVERNANCE", untilMs: 2 ** 53 - 1 } } } as const;
      return encode(savedVersion, { ...rest, version: { ...version, extras } });
    });
    const fresh = await startSite();
    await put(fresh, "?object-lock", LOCK);
    expect(await fresh.rebuild(await site.write(forge(source, prolong)))).toEqual({
      failed: ["a"],
    });
  });
});

test("only a replica, an empty bucket, or one with nothing but repositories, is excluded", async () => {
  const site = await startSite();
  const isExcluded = async () => (await (await site.getSubject()).findExclusion?.()) !== undefined;
  expect(await isExcluded()).toBe(true);
  for (const prefix of ["", "/sites/b"])
    await put(site, `${prefix}/kelp-0123456789abcdef/inventory`, "x");
  await put(site, "/kelp-probe/1", "x");
  expect(await isExcluded()).toBe(true);
  await put(site, "/sites/data", "x");
  await site.alice.delete("/bucket/sites/data");
  expect(await isExcluded()).toBe(false);
  for (const lineage of [(await site.open()).id, "other"]) {
    await site.gateway.buckets.set(
      await site.open(),
      "site",
      encode(storedSite, { lineage, term: 1, role: "replica", tokens: [] }),
    );
    expect(await isExcluded()).toBe(lineage === "other");
  }
});

test("P30: a bucket's size counts its empty objects", async () => {
  const site = await startSite(false);
  const measure = async () => await (await site.getSubject()).measure();
  await put(site, "/a", "");
  const one = await measure();
  expect(one).toBeGreaterThan(0);
  await put(site, "/b", "");
  expect(await measure()).toBe(2 * one);
  await put(site, "/c", MEDIUM);
  expect(await measure()).toBe(MEDIUM.length);
});
