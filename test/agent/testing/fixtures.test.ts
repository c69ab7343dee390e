import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { listFixtures } from "../../../agent/testing/fixtures.ts";
import { startCluster } from "../../../agent/testing/index.ts";
import { connectSdk } from "./sdk-client.ts";

async function createTree(files: Readonly<Record<string, string | Buffer>>): Promise<string> {
  const root = await mkdtemp(join(tmpdir(), "kelp-fixtures-"));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const [path, content] of Object.entries(files)) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), content);
  }
  return root;
}

test("loads the fixtures at the start and after a reset", { timeout: 120_000 }, async () => {
  const fixtures = await createTree({
    README: "ignored",
    ".git/config": "ignored",
    "photos/2027/a ü+%.json": "{}",
    "photos/empty": "",
    "photos/large": Buffer.alloc(9 << 20),
  });
  await using cluster = await startCluster({ osds: 1, fixtures });
  const s3 = connectSdk(cluster);
  const Bucket = "photos";
  const list = async () =>
    (await s3.listObjectsV2({ Bucket })).Contents?.map(({ Key, Size }) => [Key, Size]);
  const expected = [
    ["2027/a ü+%.json", 2],
    ["empty", 0],
    ["large", 9 << 20],
  ];
  expect(cluster.listRequests()).toEqual([]);
  expect((await s3.listBuckets()).Buckets).toMatchObject([{ Name: Bucket }]);
  expect(await list()).toEqual(expected);
  const head = await s3.headObject({ Bucket, Key: "2027/a ü+%.json" });
  expect(head.ContentType).toBe("application/json");

  await s3.deleteObject({ Bucket, Key: "large" });
  const fault = cluster.injectFault({ type: "late-write" });
  await expect(s3.putObject({ Bucket, Key: "empty", Body: "stale" })).rejects.toThrow();
  await Promise.all([cluster.reset(), cluster.reset()]);
  // This would execute a late write that had survived the reset.
  await fault.remove();
  expect(await list()).toEqual(expected);
  await s3.deleteObject({ Bucket, Key: "empty" });
  expect(cluster.listRequests()).toMatchObject([
    { operation: "ListObjectsV2", ordinal: 1, status: 200 },
    { operation: "DeleteObject", ordinal: 1, key: "empty", status: 204 },
  ]);
});

test("refuses a bad bucket name, a missing directory and a link to a directory", async () => {
  const cyclic = await createTree({ "photos/a": "" });
  await symlink("..", join(cyclic, "photos/up"));
  for (const root of [await createTree({ "Bad_Name/a": "" }), join(cyclic, "missing"), cyclic])
    await expect(listFixtures(root)).rejects.toMatchObject({ code: "CONFIG_INVALID" });
});
