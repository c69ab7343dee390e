import { beforeEach, expect, test } from "vitest";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { IndexFixture } from "./index-fixture.ts";

let fixture: IndexFixture;
beforeEach(async () => {
  fixture = await IndexFixture.start();
});

const NULL = { type: "null" } as const;
const sequence = (value: number) => ({ type: "sequence", sequence: value }) as const;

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
