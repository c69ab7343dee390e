import { beforeEach, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { AUTHORIZED, BUCKET, HEADER, IndexWorld, NO_DETAILS } from "./index-world.ts";

let world: IndexWorld;
beforeEach(async () => {
  world = await IndexWorld.start();
});

const sequence = (value: number) => ({ type: "sequence", sequence: value }) as const;

test("without versions, an object is what was put last", async () => {
  expect(await world.put("a", "one")).toMatchObject({ isNull: true });
  await world.put("a", "three");
  expect(await world.etag("a")).toBe("three");
  expect(await world.header()).toMatchObject({ counts: { keys: 1, objects: 1, bytes: 5 } });
  await world.remove("a");
  expect(await world.etag("a")).toBe("NO_KEY");
  expect(await world.remove("a")).toBeUndefined();
  expect(await world.header()).toEqual({ ...HEADER, sequence: expect.any(Number) });
});

test("tags and the access list are replaced each by itself", async () => {
  await world.version("enabled");
  await world.put("a", "one");
  await world.put("a", "two");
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
    await world.call(indexClass.amend, { ...target, tags });
    expect(await world.call(indexClass.amend, { ...target, acl })).toBe("CONFLICT");
    await world.call(indexClass.amend, { ...target, expected: { ...NO_DETAILS, tags }, acl });
    const found = await world.call(indexClass.get, { bucket: BUCKET, key: "a", which });
    expect(found).toMatchObject({ stored: { details: { acl: utf8("acl"), tags: utf8("tags") } } });
  }
  await world.remove("a", sequence(1));
  await world.remove("a", sequence(2));
  expect(await world.header()).toMatchObject({ counts: { rows: 0, rowBytes: 0 } });
});
