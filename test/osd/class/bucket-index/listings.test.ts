import * as fc from "fast-check";
import { expect, test } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import {
  noncurrentSuffix,
  omapKey,
  positionAfterVersion,
  positionOfKey,
} from "../../../../client/class/bucket-index/index-keys.ts";
import { versionSummary } from "../../../../client/class/bucket-index/index-values.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { EMPTY_BYTES, toHex, utf8 } from "../../../../cluster/base/bytes.ts";
import { encode, record, type TypeOf, u53 } from "../../../../cluster/wire/codec.ts";
import { entryCodec } from "../../../../osd/class/bucket-index/key-versions.ts";
import { isDeleteMarker, sliceListedFields } from "../../../../osd/class/bucket-index/listings.ts";
import { unicodeString } from "../../../harness/unicode-string.ts";
import { AUTHORIZED, BUCKET, IndexFixture, listObjects, NO_DETAILS } from "./index-fixture.ts";

/** "a/" is a common prefix, "a@2" a version ("!" if current), and "a+u" an upload. */
type Listed = readonly string[];
type Method = keyof typeof LISTERS;
const LISTERS = {
  list: (fixture: IndexFixture, page: Page) => listObjects(fixture, page),
  listVersions: (fixture: IndexFixture, page: Page) =>
    fixture.callOk(indexClass.listVersions, page),
  listUploads: (fixture: IndexFixture, page: Page) => fixture.callOk(indexClass.listUploads, page),
};
type Page = TypeOf<typeof indexClass.list.input>;

async function listAll(
  fixture: IndexFixture,
  method: Method,
  { prefix = "", delimiter = "", limit = 1000 } = {},
): Promise<Listed> {
  const listed: string[] = [];
  let from = EMPTY_BYTES;
  for (let pages = 0; pages < 200; pages++) {
    const page = await LISTERS[method](fixture, { bucket: BUCKET, from, prefix, delimiter, limit });
    for (const item of page.items) {
      if (item.type === "commonPrefix") listed.push(item.prefix);
      else if (item.type === "object") listed.push(item.key);
      else if (item.type === "upload") listed.push(`${item.key}+${item.upload}`);
      else listed.push(`${item.key}@${item.version.sequence}${item.isCurrent ? "!" : ""}`);
    }
    if (page.end === undefined) return listed;
    expect(page.items.length).toBeLessThanOrEqual(limit);
    from = page.end;
  }
  throw new Error("the listing did not end");
}

test("a listing has each key or common prefix once, for any page size", async () => {
  const unit = fc.constantFrom("a", "b", "/", "-");
  await fc.assert(
    fc.property(
      fc.uniqueArray(fc.string({ unit, minLength: 1, maxLength: 5 }), { maxLength: 30 }),
      fc.record({
        prefix: fc.string({ unit, maxLength: 2 }),
        delimiter: fc.constantFrom("", "/", "-a"),
        limit: fc.integer({ min: 1, max: 7 }),
      }),
      async (keys, query) => {
        const fixture = await IndexFixture.start();
        for (const key of keys) await fixture.put(key, "x");
        const { prefix, delimiter } = query;
        const groups = keys
          .filter((key) => key.startsWith(prefix))
          .map((key) => {
            const at = delimiter === "" ? -1 : key.indexOf(delimiter, prefix.length);
            return at < 0 ? key : key.slice(0, at + delimiter.length);
          });
        const expected = [...new Set(groups)].sort();
        expect(await listAll(fixture, "list", query)).toEqual(expected);
      },
    ),
    { numRuns: 60 },
  );
});

test("versions are listed newest first, and delete markers hide objects", async () => {
  const fixture = await IndexFixture.start({ versioning: "enabled" });
  for (const key of ["a", "b", "a", "a/c", "a"]) await fixture.put(key, "x");
  await fixture.remove("b");
  const expected = ["a@5!", "a@3", "a@1", "a/c@4!", "b@6!", "b@2"];
  for (const limit of [1, 2, 3, 4, 100]) {
    expect(await listAll(fixture, "listVersions", { limit })).toEqual(expected);
    expect(await listAll(fixture, "list", { limit })).toEqual(["a", "a/c"]);
  }
  const rolledUp = ["a@5!", "a@3", "a@1", "a/", "b@6!", "b@2"];
  expect(await listAll(fixture, "listVersions", { delimiter: "/", limit: 2 })).toEqual(rolledUp);
});

test("deleting each page before requesting the next deletes all versions", async () => {
  for (const limit of [1, 2, 3, 4]) {
    const fixture = await IndexFixture.start({ versioning: "enabled" });
    for (const key of ["a", "a", "a", "b", "b", "b", "b", "c"]) await fixture.put(key, "x");
    for (let from: Uint8Array | undefined = EMPTY_BYTES; from !== undefined;) {
      const query: Page = { bucket: BUCKET, from, prefix: "", delimiter: "", limit };
      const page = await LISTERS.listVersions(fixture, query);
      for (const item of page.items) {
        if (item.type === "commonPrefix") throw new Error("unexpected common prefix");
        const { sequence } = item.version;
        await fixture.remove(item.key, { type: "sequence", sequence });
      }
      from = page.end;
    }
    expect(await listAll(fixture, "listVersions")).toEqual([]);
  }
});

test("resuming within a key outside the prefix does not reveal its versions", async () => {
  const fixture = await IndexFixture.start({ versioning: "enabled" });
  for (const etag of ["1", "2"]) await fixture.put("a", etag);
  const query = { bucket: BUCKET, from: positionAfterVersion("a", 2), delimiter: "", limit: 10 };
  expect((await LISTERS.listVersions(fixture, { ...query, prefix: "" })).items).toHaveLength(1);
  expect((await LISTERS.listVersions(fixture, { ...query, prefix: "b" })).items).toEqual([]);
});

test("the uploads of a key are listed in ID order", async () => {
  const fixture = await IndexFixture.start();
  const request = { ...AUTHORIZED, bucket: BUCKET, owner: "alice", storageClass: "" };
  for (const name of ["b+1", "a+2", "a+1", "c/d+3"]) {
    const [key = "", upload = ""] = name.split("+");
    await fixture.call(indexClass.beginUpload, { ...request, key, upload, details: NO_DETAILS });
  }
  for (const limit of [1, 2, 10]) {
    const listed = await listAll(fixture, "listUploads", { delimiter: "/", limit });
    expect(listed).toEqual(["a+1", "a+2", "b+1", "c/"]);
  }
});

test("a page stops at the shard's end and names the next shard", async () => {
  const fixture = await IndexFixture.start({ to: utf8("c"), next: "second" });
  for (const key of ["a", "b/1", "b/2"]) await fixture.put(key, "x");
  const query = { bucket: BUCKET, from: EMPTY_BYTES, prefix: "", limit: 9 };
  const page = await listObjects(fixture, { ...query, delimiter: "/" });
  expect(page).toMatchObject({ end: undefined, to: utf8("c"), next: "second" });
  expect(page).toMatchObject({ items: [{ key: "a" }, { prefix: "b/" }] });
});

const text = unicodeString(300);
const number = fc.maxSafeNat();
const anyVersion = fc.record({
  summary: fc.record({ size: number, etag: text, owner: text, storageClass: text, checksum: text }),
  sequence: number,
  modifiedAtMs: number,
  isNull: fc.boolean(),
  isDeleteMarker: fc.boolean(),
  isStriped: fc.boolean(),
  detailsSize: fc.nat(),
});
const listed = record({ summary: versionSummary, sequence: u53, modifiedAtMs: u53 });

test("the fields needed for a listing can be sliced from an index entry without decoding it", async () => {
  await fc.assert(
    fc.property(anyVersion, number, (version, noncurrentCount) => {
      const entry = encode(entryCodec, { version, noncurrentCount, nullSequence: undefined });
      expect(Buffer.compare(sliceListedFields(entry), encode(listed, version))).toBe(0);
      expect(isDeleteMarker(entry)).toBe(version.isDeleteMarker);
    }),
  );
});

test("a listing rolls up a large common prefix and skips many delete markers", async () => {
  const fixture = await IndexFixture.start({ versioning: "enabled" });
  for (let index = 0; index < 1_500; index++) await fixture.remove(`hidden/${index}`);
  await fixture.put("z", "x");
  const query = { bucket: BUCKET, from: EMPTY_BYTES, prefix: "", limit: 10 };
  const grouped = await fixture.call(indexClass.listVersions, { ...query, delimiter: "/" });
  expect(grouped).toMatchObject({ items: [{ prefix: "hidden/" }, { key: "z" }] });
  const listed = await listObjects(fixture, { ...query, delimiter: "" });
  expect(listed).toMatchObject({ items: [{ key: "z" }], end: undefined });
});

test("each common prefix is listed once, whatever its size and the page size", async () => {
  const fixture = await IndexFixture.start();
  const sizes = [1, 40, 2, 1, 9, 33, 1, 1, 70, 8, 3, 1];
  const groups = sizes.map((_, group) => `${String.fromCharCode(97 + group)}/`);
  for (const [group, size] of sizes.entries()) {
    for (let index = 0; index < size; index++) await fixture.put(`${groups[group]}${index}`, "x");
    await fixture.put(`${groups[group]?.[0]}0`, "x");
  }
  const expected = groups.flatMap((group) => [group, `${group[0]}0`]);
  for (const limit of [1, 5, 100]) {
    expect(await listAll(fixture, "list", { delimiter: "/", limit })).toEqual(expected);
  }
});

test("a version listing that hits the scan limit resumes without duplicates", async () => {
  const fixture = await IndexFixture.start({ versioning: "enabled" });
  for (const etag of ["old", "new"]) await fixture.put("a", etag);
  const object = assertDefined(fixture.object, "the shard");
  const entryOf = (key: string) => toHex(omapKey("e", positionOfKey(key)));
  const olderOf = (key: string) => toHex(omapKey("v", positionOfKey(key), noncurrentSuffix(1)));
  const entry = assertDefined(object.omapEntries.get(entryOf("a")), "the current version's entry");
  const older = assertDefined(
    object.omapEntries.get(olderOf("a")),
    "the noncurrent version's entry",
  );
  const entries = new Map<string, Uint8Array>();
  for (let index = 10_000; index < 20_200; index++) {
    entries.set(entryOf(`${Math.floor(index / 30)}/${index}`), entry);
  }
  for (let index = 0; index < 400; index++) {
    entries.set(entryOf(`key${index}`), entry).set(olderOf(`key${index}`), older);
  }
  fixture.object = { ...object, omapEntries: entries };
  const listed = await listAll(fixture, "listVersions", { delimiter: "/" });
  const found = listed.map((item) => item.replace("!", ""));
  const count = 341 + 2 * 400;
  expect([found.length, new Set(found).size]).toEqual([count, count]);
});
