import fc from "fast-check";
import { expect, test } from "vitest";
import { STRIPE_BYTES } from "../../../cluster/client/class/bucket-index/index-rows.ts";
import {
  mapToStripes,
  readStripes,
  removeStripes,
  writeStripe,
} from "../../../gateway/store/stripes.ts";
import { DATA_POOL, FakeClient, FakeClock, FakeCluster } from "./fake-cluster.ts";

test("maps a byte range to consecutive ranges that each lie in one stripe", () => {
  const size = fc.oneof(
    fc.integer({ min: 0, max: 20 }),
    fc.integer({ min: 0, max: 3 * STRIPE_BYTES }),
  );
  fc.assert(
    fc.property(fc.array(size, { maxLength: 5 }), fc.nat(), fc.nat(), (sizes, one, other) => {
      const total = sizes.reduce((sum, each) => sum + each, 0);
      const [offset, end] = [one % (total + 1), other % (total + 1)].sort((a, b) => a - b) as [
        number,
        number,
      ];
      const segments = sizes.map((each, index) => ({ stripes: `${index}`, size: each, part: 0 }));
      let next = offset;
      for (const chunk of mapToStripes(segments, { offset, length: end - offset })) {
        const [segment = 0, stripe = 0] = chunk.object.split(".").map(Number);
        const before = sizes.slice(0, segment).reduce((sum, each) => sum + each, 0);
        expect(before + stripe * STRIPE_BYTES + chunk.offset).toBe(next);
        expect(chunk.length).toBeGreaterThan(0);
        expect(chunk.offset + chunk.length).toBeLessThanOrEqual(STRIPE_BYTES);
        next += chunk.length;
      }
      expect(next).toBe(end);
    }),
  );
});

test("a missing or short stripe fails the read", async () => {
  const client = new FakeClient(new FakeCluster(new FakeClock()));
  const pool = { client, pool: DATA_POOL };
  await writeStripe(pool, { id: "a", index: 0, offset: 0 }, [Buffer.from("fo")]);
  await writeStripe(pool, { id: "a", index: 0, offset: 2 }, [Buffer.from("ur")]);
  const read = async (size: number) => {
    const found: string[] = [];
    const segments = [{ stripes: "a", size, part: 0 }];
    for await (const chunk of readStripes(pool, segments, { offset: 0, length: size })) {
      found.push(Buffer.from(chunk).toString());
    }
    return found;
  };
  expect(await read(4)).toEqual(["four"]);
  await expect(read(5)).rejects.toThrow("shorter than expected");
  await removeStripes(pool, { id: "a", count: 2 });
  await expect(read(4)).rejects.toThrow("NOT_FOUND");
});
