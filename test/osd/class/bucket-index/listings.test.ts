import fc from "fast-check";
import { expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../../cluster/base/bytes.ts";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import type { TypeOf } from "../../../../cluster/wire/codec.ts";
import { AUTHORIZED, BUCKET, IndexWorld, listObjects, NO_DETAILS } from "./index-world.ts";

/** "a/" is a group, "a@2" the second version of a key, "a+u" an upload. */
type Listed = readonly string[];
type Method = keyof typeof ASK;
const ASK = {
  list: (world: IndexWorld, page: Page) => listObjects(world, page),
  listVersions: (world: IndexWorld, page: Page) => world.call(indexClass.listVersions, page),
  listUploads: (world: IndexWorld, page: Page) => world.call(indexClass.listUploads, page),
};
type Page = TypeOf<typeof indexClass.list.input>;

async function listAll(
  world: IndexWorld,
  method: Method,
  { prefix = "", delimiter = "", limit = 1000 } = {},
): Promise<Listed> {
  const listed: string[] = [];
  let from = EMPTY_BYTES;
  for (let pages = 0; pages < 200; pages++) {
    const page = await ASK[method](world, { bucket: BUCKET, from, prefix, delimiter, limit });
    if (typeof page === "string") throw new Error(page);
    for (const item of page.items) {
      if (item.type === "group") listed.push(item.prefix);
      else if (item.type === "object") listed.push(item.key);
      else if (item.type === "upload") listed.push(`${item.key}+${item.upload}`);
      else listed.push(`${item.key}@${item.version.sequence}${item.isCurrent ? "!" : ""}`);
    }
    if (page.end === undefined) return listed;
    expect(page.items.length).toBeLessThanOrEqual(limit);
    from = page.end;
  }
  throw new Error("it does not end");
}

test("whatever the pages, a listing has every key once, and groups in its place", async () => {
  const unit = fc.constantFrom("a", "b", "/", "-");
  await fc.assert(
    fc.asyncProperty(
      fc.uniqueArray(fc.string({ unit, minLength: 1, maxLength: 5 }), { maxLength: 30 }),
      fc.record({
        prefix: fc.string({ unit, maxLength: 2 }),
        delimiter: fc.constantFrom("", "/", "-a"),
        limit: fc.integer({ min: 1, max: 7 }),
      }),
      async (keys, query) => {
        const world = await IndexWorld.start();
        for (const key of keys) await world.put(key, "x");
        const { prefix, delimiter } = query;
        const groups = keys
          .filter((key) => key.startsWith(prefix))
          .map((key) => {
            const at = delimiter === "" ? -1 : key.indexOf(delimiter, prefix.length);
            return at < 0 ? key : key.slice(0, at + delimiter.length);
          });
        const expected = [...new Set(groups)].sort();
        expect(await listAll(world, "list", query)).toEqual(expected);
      },
    ),
    { numRuns: 60 },
  );
});

test("versions come from new to old, and delete markers hide objects", async () => {
  const world = await IndexWorld.start({ versioning: "enabled" });
  for (const key of ["a", "b", "a", "a/c", "a"]) await world.put(key, "x");
  await world.remove("b");
  const expected = ["a@5!", "a@3", "a@1", "a/c@4!", "b@6!", "b@2"];
  for (const limit of [1, 2, 3, 4, 100]) {
    expect(await listAll(world, "listVersions", { limit })).toEqual(expected);
    expect(await listAll(world, "list", { limit })).toEqual(["a", "a/c"]);
  }
  expect(await listAll(world, "listVersions", { delimiter: "/", limit: 2 })).toEqual([
    ...["a@5!", "a@3", "a@1", "a/", "b@6!", "b@2"],
  ]);
});

test("whoever removes each page before the next one is asked for removes all versions", async () => {
  for (const limit of [1, 2, 3, 4]) {
    const world = await IndexWorld.start({ versioning: "enabled" });
    for (const key of ["a", "a", "a", "b", "b", "b", "b", "c"]) await world.put(key, "x");
    for (let from: Uint8Array | undefined = EMPTY_BYTES; from !== undefined; ) {
      const asked: Page = { bucket: BUCKET, from, prefix: "", delimiter: "", limit };
      const page: Awaited<ReturnType<typeof ASK.listVersions>> = await ASK.listVersions(
        world,
        asked,
      );
      if (typeof page === "string") throw new Error(page);
      for (const item of page.items) {
        if (item.type === "group") throw new Error("a group");
        const { sequence } = item.version;
        await world.remove(item.key, { type: "sequence", sequence });
      }
      from = page.end;
    }
    expect(await listAll(world, "listVersions")).toEqual([]);
  }
});

test("uploads of a key come by their ids", async () => {
  const world = await IndexWorld.start();
  for (const [key, upload] of [
    ["b", "1"],
    ["a", "2"],
    ["a", "1"],
    ["c/d", "3"],
  ] as const) {
    const input = { owner: "alice", storageClass: "", details: NO_DETAILS };
    await world.call(indexClass.beginUpload, {
      ...AUTHORIZED,
      bucket: BUCKET,
      key,
      upload,
      ...input,
    });
  }
  for (const limit of [1, 2, 10]) {
    const listed = await listAll(world, "listUploads", { delimiter: "/", limit });
    expect(listed).toEqual(["a+1", "a+2", "b+1", "c/"]);
  }
});

test("a page ends where a shard does, and says who goes on", async () => {
  const world = await IndexWorld.start({ to: utf8("c"), next: "second" });
  for (const key of ["a", "b/1", "b/2"]) await world.put(key, "x");
  const asked = { bucket: BUCKET, from: EMPTY_BYTES, prefix: "", limit: 9 };
  const page = await listObjects(world, { ...asked, delimiter: "/" });
  expect(page).toMatchObject({ end: undefined, to: utf8("c"), next: "second" });
  expect(page).toMatchObject({ items: [{ key: "a" }, { prefix: "b/" }] });
});
