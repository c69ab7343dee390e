import { expect, test, vi } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { Quotas } from "../../../gateway/store/quotas.ts";
import type { User } from "../../../gateway/users/user.ts";
import { startBucket } from "../s3/handlers/gateway-fixture.ts";

const EXCEEDED = { code: "QUOTA_EXCEEDED" };

test("adds this gateway's writes to the cached usage until the cache expires", async () => {
  const fixture = await startBucket("four");
  const quotas = new Quotas(fixture.gateway.buckets, fixture.clock);
  const alice = { id: "alice", quota: { bytesMax: 10, objectsMax: 3 } };
  const write = (user: Pick<User, "id" | "quota">, bytes: number) =>
    quotas.withReservation(
      () => user,
      1,
      (reserve) => reserve(bytes),
    );
  expect(await quotas.totalUsage("alice")).toEqual({ objects: 1, bytes: 4 });
  await expect(write(alice, 7)).rejects.toMatchObject(EXCEEDED);
  await write(alice, 6);
  await expect(write(alice, 1)).rejects.toMatchObject(EXCEEDED);
  await write(alice, 0);
  await expect(write(alice, 0)).rejects.toMatchObject(EXCEEDED);
  fixture.clock.advance(5_000);
  await write(alice, 6);
  await write({ ...alice, quota: {} }, Number.MAX_SAFE_INTEGER);
});

test("a bucket that is deleted while usage is being summed counts as empty", async () => {
  const fixture = await startBucket("four");
  const alice = fixture.caller();
  await alice.put("/bucket2");
  await alice.delete("/bucket2");
  const { buckets } = fixture.gateway;
  const quotas = new Quotas(
    {
      async *listOwnedBy(owner) {
        yield* buckets.listOwnedBy(owner);
        yield { tenant: "", name: "bucket2", id: "gone", createdMs: 0, state: "confirmed" };
      },
      get: (name) => buckets.get(name),
      usage: (bucket) => buckets.usage(bucket),
    },
    fixture.clock,
  );
  expect(await quotas.totalUsage("alice")).toEqual({ objects: 1, bytes: 4 });
});

test("enforces the quota from the last known usage while a shard is unavailable", async () => {
  const { gateway, clock } = await startBucket("four");
  const quotas = new Quotas(gateway.buckets, clock);
  const alice = { id: "alice", quota: { bytesMax: 10 } };
  const writeLater = () => {
    clock.advance(5_000);
    return quotas.withReservation(
      () => alice,
      1,
      (reserve) => reserve(2),
    );
  };
  await writeLater();
  vi.spyOn(gateway.buckets, "usage")
    .mockRejectedValueOnce(new ClusterError("TIMEOUT", "the PG is not active"))
    .mockReturnValue(new Promise(() => {}));
  await writeLater();
  await writeLater();
  await expect(writeLater()).rejects.toMatchObject(EXCEEDED);
});
