/** Purges during which the bucket is replaced, or the caller loses its access. */
import { randomUUID } from "node:crypto";
import { S3 } from "@aws-sdk/client-s3";
import { expect, onTestFinished, test, vi } from "vitest";
import { type CallerAccount, OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { createManagedUser, removeManagedBucket } from "../../../admin/s3/rgw-admin.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { FaultyProxy } from "../../cli/commands/s3/faulty-proxy.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";

const cluster = useLocalCluster("--single");

function asManager<T>(
  body: (context: OperationContext) => Promise<T>,
  watch: CallerAccount["watch"] = () => () => {},
): Promise<T> {
  const account = { watch, readUser: () => undefined, charge: async () => {} };
  const caller = { role: "rgwAdmin", userId: "cloud", author: "cloud", account } as const;
  return withContext({ dir: cluster.directory }, ({ session }) =>
    body(new OperationContext(session, caller)),
  );
}

const PURGES = {
  "RGW's admin API": (bucket: string, url: string) => {
    const input = { bucket, purgesObjects: true, signedAtMs: Date.now() };
    return asManager((context) => runOperation(context, removeManagedBucket, input, new URL(url)));
  },
  "kelp bucket rm": (bucket: string, url: string) =>
    cluster.kelp("bucket", "rm", bucket, "--force", "--yes", "--endpoint", url),
};

async function createOwner(uid: string) {
  const { keys } = await asManager((context) => runOperation(context, createManagedUser, { uid }));
  const { access_key: accessKeyId = "", secret_key: secretAccessKey = "" } = keys[0] ?? {};
  const [{ endpoint }, credentials] = [cluster.info.s3, { accessKeyId, secretAccessKey }];
  const s3 = new S3({ endpoint, credentials, region: "us-east-1", forcePathStyle: true });
  await expect.poll(() => s3.createBucket({ Bucket: uid })).toBeDefined();
  return { s3, endpoint, ...credentials };
}

test.each([0, 1])("a purge stops when its manager loses access, with %i uploads", async (count) => {
  const Bucket = randomUUID();
  const { s3, endpoint } = await createOwner(Bucket);
  await s3.putObject({ Bucket, Key: "a", Body: "data" });
  if (count > 0) await s3.createMultipartUpload({ Bucket, Key: "b" });
  const input = { bucket: Bucket, purgesObjects: true, signedAtMs: Date.now() };
  const proxy = new FaultyProxy();
  onTestFinished(() => proxy.close());
  const url = new URL(await proxy.listen(new URL(endpoint).host));
  const purge = asManager(
    (context) => runOperation(context, removeManagedBucket, input, url),
    (onRevoked) => {
      proxy.inject(/^GET .*uploads/, ({ forward }) => {
        onRevoked(new OperationError("DENIED", "revoked"));
        return forward();
      });
      return () => {};
    },
  );
  await expect(purge).rejects.toMatchObject({ code: "DENIED" });
  await s3.headObject({ Bucket, Key: "a" });
  expect((await s3.listMultipartUploads({ Bucket })).Uploads ?? []).toHaveLength(count);
});

for (const [name, purge] of Object.entries(PURGES)) {
  test.each([
    ["lists uploads", /^GET .*uploads/],
    ["deletes objects", /^POST .*delete/],
  ])(`${name} spares a bucket that is recreated before it %s`, async (_, stalledRequest) => {
    const Bucket = randomUUID();
    const { s3, endpoint, accessKeyId, secretAccessKey } = await createOwner(Bucket);
    const proxy = new FaultyProxy();
    vi.stubEnv("AWS_ACCESS_KEY_ID", accessKeyId).stubEnv("AWS_SECRET_ACCESS_KEY", secretAccessKey);
    onTestFinished(() => {
      vi.unstubAllEnvs();
      proxy.close();
    });
    await s3.putObject({ Bucket, Key: "a", Body: "old" });
    proxy.inject(stalledRequest, async ({ forward }) => {
      await s3.deleteObject({ Bucket, Key: "a" });
      await s3.deleteBucket({ Bucket });
      await s3.createBucket({ Bucket });
      await s3.putObject({ Bucket, Key: "a", Body: "new" });
      await s3.createMultipartUpload({ Bucket, Key: "b" });
      return await forward();
    });
    const outcome = await purge(Bucket, await proxy.listen(new URL(endpoint).host)).catch(String);
    const { Body } = await s3.getObject({ Bucket, Key: "a" });
    expect(await Body?.transformToString()).toBe("new");
    expect((await s3.listMultipartUploads({ Bucket })).Uploads).toHaveLength(1);
    expect(outcome).toContain("BucketReplaced");
  });
}
