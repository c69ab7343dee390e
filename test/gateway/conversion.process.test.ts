/** The commands of the storage class guide, on real daemons. */
import { randomBytes } from "node:crypto";
import { S3 } from "@aws-sdk/client-s3";
import { expect, test } from "vitest";
import { useCleanup } from "../harness/cleanup.ts";
import { TestCluster } from "../harness/cluster/test-cluster.ts";

const cleanUp = useCleanup();

test("converts a replicated bucket to erasure coding without a restart", async () => {
  const cluster = await TestCluster.start({ osds: 3 });
  cleanUp(() => cluster.close());
  const kelp = (line: string) => cluster.kelp(...line.split(" "));
  const { port } = await cluster.addGateway();
  const { accessKey: accessKeyId, secretKey: secretAccessKey } = await cluster.createUser("alice");
  const s3 = new S3({
    endpoint: `http://127.0.0.1:${port}`,
    region: "us-east-1",
    forcePathStyle: true,
    credentials: { accessKeyId, secretAccessKey },
  });
  cleanUp(() => s3.destroy());
  const [name, Body] = [{ Bucket: "photos", Key: "a" }, randomBytes(17_000_001)];
  await s3.createBucket(name);
  await s3.putObject({ ...name, Body });

  await kelp("pool create s3-erasure 8 --erasure 2+1");
  await expect(kelp("bucket convert photos --class ERASURE")).rejects.toThrow();
  await kelp("gateway class set ERASURE s3-erasure");
  expect(JSON.parse(await kelp("bucket convert --all --class ERASURE --json"))).toMatchObject([
    {
      bucket: "photos",
      conversion: { state: "done", scanned: { objects: 1, bytes: Body.length } },
    },
  ]);
  expect(JSON.parse(await kelp("gateway gc --now --json"))).toMatchObject({
    collectedBytes: Body.length,
  });
  const read = await s3.getObject(name);
  expect(read.StorageClass).toBe("ERASURE");
  expect(Body.equals((await read.Body?.transformToByteArray()) ?? Buffer.of())).toBe(true);
  await expect(kelp("gateway class rm ERASURE")).rejects.toThrow();
  await kelp("bucket set photos --class STANDARD");
  await kelp("gateway class rm ERASURE");
});
