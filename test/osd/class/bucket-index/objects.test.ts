import { beforeEach, describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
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

const sequence = (value: number) => ({ type: "sequence", sequence: value }) as const;

test("without versioning, the last write wins", async () => {
  expect(await fixture.put("a", "one")).toMatchObject({ isNull: true });
  await fixture.put("a", "three");
  expect(await fixture.etag("a")).toBe("three");
  expect(await fixture.header()).toMatchObject({ counts: { keys: 1, objects: 1, bytes: 5 } });
  await fixture.remove("a");
  expect(await fixture.etag("a")).toBe("NO_KEY");
  expect(await fixture.remove("a")).toBeUndefined();
  expect(await fixture.header()).toEqual({ ...HEADER, sequence: expect.any(Number) });
});

test("the ACL and tags can be replaced independently", async () => {
  await fixture.setVersioning("enabled");
  await fixture.put("a", "one");
  await fixture.put("a", "two");
  for (const number of [2, 1]) {
    const which = sequence(number);
    const target = {
      ...AUTHORIZED,
      bucket: BUCKET,
      key: "a",
      sequence: number,
      expected: NO_DETAILS,
    };
    const [acl, tags] = [utf8("acl"), utf8("tags")];
    await fixture.call(indexClass.amend, { ...target, tags });
    expect(await fixture.call(indexClass.amend, { ...target, acl })).toBe("CONFLICT");
    await fixture.call(indexClass.amend, { ...target, expected: { ...NO_DETAILS, tags }, acl });
    const found = await fixture.call(indexClass.get, { bucket: BUCKET, key: "a", which });
    expect(found).toMatchObject({ stored: { details: { acl: utf8("acl"), tags: utf8("tags") } } });
  }
  await fixture.remove("a", sequence(1));
  await fixture.remove("a", sequence(2));
  expect(await fixture.header()).toMatchObject({ counts: { rows: 0, rowBytes: 0 } });
});

describe("preconditions are checked atomically", () => {
  const any = {};
  const is = (...etags: string[]) => ({ etags });

  test("on a write", async () => {
    expect(await fixture.put("a", "one", { condition: { ifMatch: any } })).toBe("NO_KEY");
    expect(await fixture.put("a", "one", { condition: { ifNoneMatch: any } })).toBeTypeOf("object");
    expect(await fixture.put("a", "two", { condition: { ifNoneMatch: any } })).toBe("PRECONDITION");
    expect(await fixture.put("a", "two", { condition: { ifMatch: is("x") } })).toBe("PRECONDITION");
    expect(await fixture.put("a", "two", { condition: { ifMatch: is("x", "one") } })).toBeTypeOf(
      "object",
    );
    await fixture.setVersioning("enabled");
    await fixture.remove("a");
    expect(await fixture.put("a", "3", { condition: { ifNoneMatch: any } })).toBeTypeOf("object");
  });

  test("on a delete", async () => {
    await fixture.put("a", "one");
    expect(await fixture.remove("a", CURRENT, { ifMatch: is("x") })).toBe("PRECONDITION");
    expect(await fixture.remove("a", CURRENT, { size: 4 })).toBe("PRECONDITION");
    const modifiedMs = fixture.wallMs + 999;
    expect(await fixture.remove("a", CURRENT, { ifMatch: any, size: 3, modifiedMs })).toBeTypeOf(
      "object",
    );
    expect(await fixture.remove("a", CURRENT, { ifMatch: is("x") })).toBeUndefined();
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
      details: { metadata: utf8(""), acl: utf8(""), tags: utf8("") },
      data: { type: "inline", bytes: utf8("") },
    });
  expect(await put({ bucket: "b2" })).toBe("GONE");
  fixture = await IndexFixture.start({ from: utf8("c"), to: utf8("n"), next: "shard" });
  expect(await Promise.all([put({}, "b"), put({}, "n")])).toEqual(["ELSEWHERE", "ELSEWHERE"]);
  expect(await put({}, "c")).toBeTypeOf("object");
});
