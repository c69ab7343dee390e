import { beforeEach, expect, test } from "vitest";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { IndexWorld } from "./index-world.ts";

let world: IndexWorld;
beforeEach(async () => {
  world = await IndexWorld.start();
});

const NULL = { type: "null" } as const;
const sequence = (value: number) => ({ type: "sequence", sequence: value }) as const;

test("a version that is removed makes way for the one before", async () => {
  await world.put("a", "null");
  await world.version("enabled");
  const [one, two] = [await world.put("a", "one"), await world.put("a", "two")];
  if (typeof one === "string" || typeof two === "string") throw new Error("refused");
  expect(await world.remove("a")).toMatchObject({ isDeleteMarker: true });
  expect(await world.etag("a")).toBe("delete marker");
  expect(await world.etag("a", sequence(one.sequence))).toBe("one");
  expect(await world.etag("a", NULL)).toBe("null");
  const marker = (await world.header()).sequence;
  await world.remove("a", sequence(marker));
  await world.remove("a", sequence(one.sequence));
  expect(await world.etag("a")).toBe("two");
  await world.remove("a", sequence(two.sequence));
  expect(await world.etag("a")).toBe("null");
  expect(await world.etag("a", sequence(two.sequence))).toBe("NO_VERSION");
});

test("while versions are suspended, the null version is replaced, wherever it is", async () => {
  await world.put("a", "first");
  await world.version("enabled");
  const kept = await world.put("a", "kept");
  await world.version("suspended");
  await world.put("a", "second");
  await world.put("a", "third");
  expect(await world.header()).toMatchObject({ counts: { keys: 1, objects: 2 } });
  expect(await world.etag("a", NULL)).toBe("third");
  expect(await world.remove("a")).toMatchObject({ isNull: true, isDeleteMarker: true });
  expect(await world.header()).toMatchObject({ counts: { keys: 1, objects: 1 } });
  await world.remove("a", NULL);
  expect(kept).toMatchObject({ isNull: false });
  expect(await world.etag("a")).toBe("kept");
});

test("deleting a noncurrent version leaves the null version addressable", async () => {
  await world.put("a", "null");
  await world.version("enabled");
  await world.put("a", "one");
  const noncurrent = sequence((await world.header()).sequence);
  await world.put("a", "two");
  await world.remove("a", noncurrent);
  expect(await world.etag("a", NULL)).toBe("null");
});

test("a delayed settings update does not suspend versioning again", async () => {
  await world.version("suspended");
  const { bucket, generation, versioning } = await world.header();
  await world.version("enabled");
  await world.call(indexClass.configure, { bucket, generation, versioning });
  for (const etag of ["one", "two"]) await world.put("a", etag);
  expect(await world.header()).toMatchObject({ counts: { objects: 2 } });
});

test("a shard that DeleteBucket has closed refuses new versions", async () => {
  const { bucket, generation } = await world.header();
  await world.call(indexClass.close, { bucket, generation: generation + 1 });
  expect(await world.put("a", "late")).toBe("CLOSING");
});
