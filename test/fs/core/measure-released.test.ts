/** Measures history beside a snapshot that a purge keeps (invariant H19). */
import { expect, test } from "vitest";
import { measureReleased } from "../../../fs/core/snapshot-changes.ts";
import { OBJECT_SIZE } from "../../../fs/store/schema.ts";
import { ROOT } from "./fixture.ts";
import { at, BLOCK, ForkFixture } from "./fork-fixture.ts";

test("many small changes do not hide later large ones from a measurement", async () => {
  const f = await ForkFixture.create();
  const kept = await f.take();
  const { value: ino } = await f.fs.create(ROOT, at("b"), { type: "file", attributes: {} });
  const lengths = Array.from({ length: 1_100 }, (_, index) => (index < 1_000 ? 1 : BLOCK));
  for (const [index, length] of lengths.entries())
    await f.fs.write(ROOT, ino, index * OBJECT_SIZE, Buffer.alloc(length));
  const { source } = await f.fs.snapshots.open((await f.take()).id);
  await f.fs.deallocate(ROOT, ino, { offset: 0, length: lengths.length * OBJECT_SIZE });
  expect((await measureReleased(source, [kept], Infinity)) / (100 * BLOCK)).toBeCloseTo(1, 1);
  const cancelled = measureReleased(source, [kept], Infinity, AbortSignal.abort("stop"));
  await expect(cancelled).rejects.toBe("stop");
});
