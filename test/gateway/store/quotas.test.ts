import { expect, test } from "vitest";
import { Quotas } from "../../../gateway/store/quotas.ts";
import type { User } from "../../../gateway/users/user.ts";
import { startBucket } from "../s3/handlers/gateway-fixture.ts";

const REFUSED = { code: "QuotaExceeded" };

test("what was stored since the sum was made counts, and what was deleted does when it is made anew", async () => {
  const world = await startBucket("four");
  const quotas = new Quotas(world.gateway.buckets, world.clock);
  const alice = { id: "alice", quota: { bytesMax: 10, objectsMax: 3 } };
  const write = (user: Pick<User, "id" | "quota">, bytes: number) =>
    quotas.withReservation(
      () => user,
      1,
      (reserve) => reserve(bytes),
    );
  expect(await quotas.sumOf("alice")).toEqual({ objects: 1, bytes: 4 });
  await expect(write(alice, 7)).rejects.toMatchObject(REFUSED);
  await write(alice, 6);
  await expect(write(alice, 1)).rejects.toMatchObject(REFUSED);
  await write(alice, 0);
  await expect(write(alice, 0)).rejects.toMatchObject(REFUSED);
  world.clock.pass(5_000);
  await write(alice, 6);
  await write({ ...alice, quota: {} }, Number.MAX_SAFE_INTEGER);
});

test("a bucket that is deleted while its owner's are summed up counts for nothing", async () => {
  const world = await startBucket("four");
  const alice = world.caller();
  await alice.put("/bucket2");
  await alice.delete("/bucket2");
  const { buckets } = world.gateway;
  const quotas = new Quotas(
    {
      async *ownedBy(owner) {
        yield* buckets.ownedBy(owner);
        yield { tenant: "", name: "bucket2", id: "gone", createdMs: 0, state: "there" };
      },
      get: (name) => buckets.get(name),
      usage: (bucket) => buckets.usage(bucket),
    },
    world.clock,
  );
  expect(await quotas.sumOf("alice")).toEqual({ objects: 1, bytes: 4 });
});
