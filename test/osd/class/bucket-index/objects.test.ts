import { beforeEach, describe, expect, test } from "vitest";
import { indexClass, type VersionRole } from "../../../../client/class/bucket-index/index-class.ts";
import { shardReplication } from "../../../../client/class/bucket-index/index-values.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { encode, tryDecode } from "../../../../cluster/wire/codec.ts";
import {
  AUTHORIZED,
  BUCKET,
  CURRENT,
  HEADER,
  IndexFixture,
  NO_DETAILS,
  summaryOf,
} from "./index-fixture.ts";

let fixture: IndexFixture;
beforeEach(async () => {
  fixture = await IndexFixture.start();
});

const NULL = { type: "null" } as const;
const KEY_A = { ...AUTHORIZED, bucket: BUCKET, key: "a" };
const sequence = (value: number) => ({ type: "sequence", sequence: value }) as const;

test("without versioning, the last write wins", async () => {
  expect(await fixture.put("a", "one")).toMatchObject({ isNull: true });
  await fixture.put("a", "three");
  expect(await fixture.etag("a")).toBe("three");
  expect(await fixture.header()).toMatchObject({ counts: { keys: 1, objects: 1, bytes: 5 } });
  await fixture.remove("a");
  expect(await fixture.etag("a")).toBe("NO_KEY");
  expect(await fixture.remove("a")).toBeUndefined();
  expect(await fixture.header()).toEqual({
    ...HEADER,
    stamp: expect.anything(),
    sequence: expect.any(Number),
  });
});

test("the ACL and tags can be replaced independently", async () => {
  await fixture.setVersioning("enabled");
  await fixture.put("a", "one");
  await fixture.put("a", "two");
  for (const number of [2, 1]) {
    const selector = sequence(number);
    const target = { ...KEY_A, sequence: number, expected: NO_DETAILS };
    const [acl, tags] = [utf8("acl"), utf8("tags")];
    await fixture.call(indexClass.amend, { ...target, tags });
    expect(await fixture.call(indexClass.amend, { ...target, acl })).toBe("CONFLICT");
    await fixture.call(indexClass.amend, { ...target, expected: { ...NO_DETAILS, tags }, acl });
    const found = await fixture.call(indexClass.get, { bucket: BUCKET, key: "a", selector });
    expect(found).toMatchObject({ stored: { details: { acl: utf8("acl"), tags: utf8("tags") } } });
  }
  await fixture.remove("a", sequence(1));
  await fixture.remove("a", sequence(2));
  expect(await fixture.header()).toMatchObject({ counts: { entries: 0, entryBytes: 0 } });
});

describe("preconditions are checked atomically", () => {
  const anyEtag = {};
  const oneOf = (...etags: string[]) => ({ etags });

  test("on a write", async () => {
    expect(await fixture.put("a", "one", { condition: { ifMatch: anyEtag } })).toBe("NO_KEY");
    expect(await fixture.put("a", "one", { condition: { ifNoneMatch: anyEtag } })).toBeTypeOf(
      "object",
    );
    expect(await fixture.put("a", "two", { condition: { ifNoneMatch: anyEtag } })).toBe(
      "PRECONDITION",
    );
    expect(await fixture.put("a", "two", { condition: { ifMatch: oneOf("x") } })).toBe(
      "PRECONDITION",
    );
    expect(await fixture.put("a", "two", { condition: { ifMatch: oneOf("x", "one") } })).toBeTypeOf(
      "object",
    );
    await fixture.setVersioning("enabled");
    await fixture.remove("a");
    expect(await fixture.put("a", "3", { condition: { ifNoneMatch: anyEtag } })).toBeTypeOf(
      "object",
    );
  });

  test("on a delete", async () => {
    await fixture.put("a", "one");
    expect(await fixture.remove("a", CURRENT, { ifMatch: oneOf("x") })).toBe("PRECONDITION");
    expect(await fixture.remove("a", CURRENT, { size: 4 })).toBe("PRECONDITION");
    const modifiedAtMs = fixture.wallMs + 999;
    expect(
      await fixture.remove("a", CURRENT, { ifMatch: anyEtag, size: 3, modifiedAtMs }),
    ).toBeTypeOf("object");
    expect(await fixture.remove("a", CURRENT, { ifMatch: oneOf("x") })).toBeUndefined();
  });
});

test("a shard rejects writes for another bucket or key range", async () => {
  const put = (changes: object, key = "m") =>
    fixture.call(indexClass.put, {
      ...AUTHORIZED,
      bucket: BUCKET,
      ...changes,
      key,
      summary: summaryOf("x"),
      details: NO_DETAILS,
      data: { type: "inline", bytes: utf8("") },
    });
  expect(await put({ bucket: "b2" })).toBe("GONE");
  fixture = await IndexFixture.start({ from: utf8("c"), to: utf8("n"), next: "shard" });
  expect(await Promise.all([put({}, "b"), put({}, "n")])).toEqual(["ELSEWHERE", "ELSEWHERE"]);
  expect(await put({}, "c")).toBeTypeOf("object");
});

test("deleting the current version makes the previous one current", async () => {
  await fixture.put("a", "null");
  await fixture.setVersioning("enabled");
  const [one, two] = [await fixture.put("a", "one"), await fixture.put("a", "two")];
  if (typeof one === "string" || typeof two === "string") throw new Error("the call was rejected");
  expect(await fixture.remove("a")).toMatchObject({ isDeleteMarker: true });
  expect(await fixture.etag("a")).toBe("delete marker");
  expect(await fixture.etag("a", sequence(one.sequence))).toBe("one");
  expect(await fixture.etag("a", NULL)).toBe("null");
  const marker = (await fixture.header()).sequence;
  await fixture.remove("a", sequence(marker));
  await fixture.remove("a", sequence(one.sequence));
  expect(await fixture.etag("a")).toBe("two");
  await fixture.remove("a", sequence(two.sequence));
  expect(await fixture.etag("a")).toBe("null");
  expect(await fixture.etag("a", sequence(two.sequence))).toBe("NO_VERSION");
});

test("with versioning suspended, a write replaces the null version even if it is noncurrent", async () => {
  await fixture.put("a", "first");
  await fixture.setVersioning("enabled");
  const kept = await fixture.put("a", "kept");
  await fixture.setVersioning("suspended");
  await fixture.put("a", "second");
  await fixture.put("a", "third");
  expect(await fixture.header()).toMatchObject({ counts: { keys: 1, objects: 2 } });
  expect(await fixture.etag("a", NULL)).toBe("third");
  expect(await fixture.remove("a")).toMatchObject({ isNull: true, isDeleteMarker: true });
  expect(await fixture.header()).toMatchObject({ counts: { keys: 1, objects: 1 } });
  await fixture.remove("a", NULL);
  expect(kept).toMatchObject({ isNull: false });
  expect(await fixture.etag("a")).toBe("kept");
});

test("deleting a noncurrent version leaves the null version addressable", async () => {
  await fixture.put("a", "null");
  await fixture.setVersioning("enabled");
  await fixture.put("a", "one");
  const noncurrent = sequence((await fixture.header()).sequence);
  await fixture.put("a", "two");
  await fixture.remove("a", noncurrent);
  expect(await fixture.etag("a", NULL)).toBe("null");
});

test("a delayed settings update does not suspend versioning again", async () => {
  await fixture.setVersioning("suspended");
  const { bucket, generation, versioning } = await fixture.header();
  await fixture.setVersioning("enabled");
  await fixture.call(indexClass.configure, { bucket, generation, versioning });
  for (const etag of ["one", "two"]) await fixture.put("a", etag);
  expect(await fixture.header()).toMatchObject({ counts: { objects: 2 } });
});

test("a shard that DeleteBucket has closed refuses new versions", async () => {
  const { bucket, generation } = await fixture.header();
  await fixture.call(indexClass.close, { bucket, generation: generation + 1 });
  expect(await fixture.put("a", "late")).toBe("CLOSING");
});

test.each<[number, VersionRole, unknown]>([
  [1, { type: "noncurrent", successor: 2, newerCount: 1 }, {}],
  [1, { type: "noncurrent", successor: 2, newerCount: 2 }, "PRECONDITION"],
  [2, { type: "noncurrent", successor: 3, newerCount: 1 }, "PRECONDITION"],
  [3, { type: "noncurrent", successor: 4, newerCount: 0 }, "PRECONDITION"],
  [2, { type: "current" }, "PRECONDITION"],
  [3, { type: "loneMarker" }, "PRECONDITION"],
  [4, { type: "current" }, "NO_VERSION"],
])(
  "with two versions and a delete marker, expiring version %i in the role %j returns %j",
  async (sequence, role, result) => {
    fixture = await IndexFixture.start({ versioning: "enabled" });
    await fixture.put("a", "one");
    await fixture.put("a", "two");
    await fixture.remove("a");
    const target = { ...KEY_A, gatewayTimeMs: fixture.wallMs };
    const input = { ...target, sequence, role, owner: "alice" };
    expect(await fixture.call(indexClass.expireVersion, input)).toEqual(result);
  },
);

test("rejects a term that has no sequence numbers", () => {
  const bytes = encode(shardReplication, { term: 1 }).fill(0xff, 0, 2);
  expect(tryDecode(shardReplication, bytes)).toBeUndefined();
});
