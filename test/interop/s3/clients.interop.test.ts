/** Runs real S3 clients, set up as in docs/how-to/s3-clients.md, against one shared cluster. */

import { createHash } from "node:crypto";
import { closeSync, createReadStream, openSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import {
  CreateBucketCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import { Client as MinioClient } from "minio";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { interopTool } from "../../harness/interop.ts";
import { BOTO3, PYTHON, S3Cluster } from "./s3-cluster.ts";

/** Generous, because it only delays a failure on a busy machine. */
const TIMEOUT_MS = 180_000;

vi.setConfig({ testTimeout: TIMEOUT_MS, hookTimeout: TIMEOUT_MS });

const FUSE = "/dev/fuse";

let cluster: S3Cluster;

describe.concurrent("S3", () => {
  beforeAll(async () => {
    cluster = await S3Cluster.start();
  });
  afterAll(() => cluster?.close());

  interopTool({ command: "aws", debianPackage: "awscli" })("aws CLI", awsCli);
  interopTool({ command: "s3cmd", debianPackage: "s3cmd" })("s3cmd", s3cmd);
  interopTool({ command: "rclone", debianPackage: "rclone" })("rclone", rclone);
  interopTool({ command: "restic", debianPackage: "restic" })("restic", restic);
  interopTool({ command: "curl", debianPackage: "curl" })("curl", curl);
  const reason = checkFuse();
  if (reason !== undefined) describe.skip(`s3fs (${reason})`, s3fs);
  else interopTool({ command: "s3fs", debianPackage: "s3fs" })("s3fs", s3fs);
  interopTool(BOTO3)("boto3", boto3);
  describe("AWS SDK for JavaScript", awsJavaScript);
  describe("minio for JavaScript", minio);
});

function awsCli(): void {
  test("syncs a directory in both directions and removes the bucket", async () => {
    const listing = await cluster.shell(
      "aws CLI",
      `aws s3 mb s3://aws-folder
      aws s3 sync --quiet tree s3://aws-folder/tree
      aws s3 sync --quiet s3://aws-folder/tree back
      diff -r tree back
      aws s3 ls --recursive s3://aws-folder/tree/with
      aws s3 rb --force s3://aws-folder`,
    );
    expect(listing).toMatch(/ 21 tree\/with space\/naïve \+ 100%\.txt\n/);
  });

  test("assumes a role as in docs/how-to/users.md", async () => {
    const guide = await readFile(new URL("../../../docs/how-to/users.md", import.meta.url), "utf8");
    const blocks = guide.split("```");
    const find = (start: string) =>
      assertDefined(
        blocks.find((block) => block.startsWith(start)),
        start,
      )
        .replace(/^\w+/, "")
        .trim();
    const assume = find("sh\naws sts").replace("http://localhost:9000", cluster.endpoint);
    await createBucket("backups");
    const out = await cluster.shell(
      "aws CLI",
      `echo '${find("json")}' > backups.json
      ${assume} --output text --query 'Credentials.[AccessKeyId,SecretAccessKey,SessionToken]' > keys
      read AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN < keys
      export AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN
      aws s3 cp --quiet tree/greeting.txt s3://backups/web/a
      aws s3 cp tree/greeting.txt s3://backups/db/a 2>&1 || true`,
    );
    expect(out).toContain("Access Denied: s3:PutObject on backups/db/a");
  });

  test("does a multipart upload and presigns a URL", async () => {
    await createBucket("aws-large");
    const out = await cluster.shell(
      "aws CLI",
      `aws s3 cp --quiet big s3://aws-large/big
      aws s3 cp --quiet s3://aws-large/big back
      cmp big back
      aws s3 presign s3://aws-large/big`,
    );
    const link = await fetch(out.trimEnd());
    expect(link.headers.get("etag")).toMatch(/-3"$/);
    await cluster.expectBig(await link.arrayBuffer());
  });

  test("uploads and verifies a SHA-256 checksum", async () => {
    await createBucket("aws-sums");
    const out = await cluster.shell(
      "aws CLI",
      `aws s3api put-object --bucket aws-sums --key big --body big --checksum-algorithm SHA256
      aws s3api get-object --bucket aws-sums --key big --checksum-mode ENABLED back > /dev/null
      cmp big back`,
    );
    const digest = createHash("sha256").update(await readFile(cluster.big));
    expect(JSON.parse(out).ChecksumSHA256).toBe(digest.digest("base64"));
  });
}

function s3cmd(): void {
  test("puts, gets, syncs and deletes", async () => {
    const out = await cluster.shell(
      "s3cmd",
      `s3cmd mb s3://s3cmd
      s3cmd --quiet put --multipart-chunk-size-mb=5 big s3://s3cmd/big
      s3cmd --quiet get s3://s3cmd/big back
      cmp big back
      s3cmd --quiet sync tree/ s3://s3cmd/tree/
      s3cmd --quiet sync s3://s3cmd/tree/ tree-back/
      diff -r tree tree-back
      s3cmd del s3://s3cmd/big
      s3cmd --signature-v2 ls --recursive s3://s3cmd
      s3cmd --quiet del --recursive --force s3://s3cmd
      s3cmd rb s3://s3cmd`,
    );
    expect(out).toContain("21  s3://s3cmd/tree/with space/naïve + 100%.txt\n");
    expect(out).not.toMatch(/\d {2}s3:\/\/s3cmd\/big/);
  });
}

function rclone(): void {
  test("syncs both ways, checks, copies and deletes", async () => {
    const out = await cluster.shell(
      "rclone",
      `rclone sync tree kelp:rclone/tree
      rclone check --download tree kelp:rclone/tree
      rclone sync kelp:rclone/tree back
      diff -r tree back
      rm tree/empty
      rclone sync tree kelp:rclone/tree
      rclone copyto --s3-upload-cutoff 5M --s3-chunk-size 5M big kelp:rclone/big
      rclone copyto kelp:rclone/big kelp:rclone/copy
      rclone deletefile kelp:rclone/big
      rclone cat kelp:rclone/copy | cmp - big
      rclone lsf --recursive --files-only kelp:rclone
      rclone purge kelp:rclone
      ! rclone --retries 1 lsf kelp:rclone`,
    );
    const tree = ["below/it/random", "greeting.txt", "with space/naïve + 100%.txt"];
    const remaining = ["copy", ...tree.map((name) => `tree/${name}`)];
    expect(out.trimEnd().split("\n").toSorted()).toEqual(remaining);
  });

  test("the backup procedure in docs/how-to/manage-backups.md keeps object metadata", async () => {
    const manual = await readFile("docs/how-to/manage-backups.md", "utf8");
    const [backUp, check, restore] = (manual.match(/^rclone .*kelp:photos.*$/gm) ?? []).map(
      (line) => line.replace("/backup/", "backup/").replace("kelp:photos", "kelp:backed-up"),
    );
    const metadata = {
      "content-type": "image/png",
      "cache-control": "max-age=60",
      "content-disposition": "attachment",
      "content-encoding": "gzip",
      "content-language": "de",
      camera: "pinhole",
    };
    const flags = Object.entries(metadata).map(([key, value]) => `--metadata-set ${key}=${value}`);
    const out = await cluster.shell(
      "rclone",
      `gzip < tree/greeting.txt > pic
      rclone copy --metadata ${flags.join(" ")} pic kelp:backed-up
      ${backUp}
      ${check}
      rclone purge kelp:backed-up
      ${restore}
      rclone cat kelp:backed-up/pic | cmp - pic
      rclone lsjson --metadata kelp:backed-up`,
    );
    expect(JSON.parse(out)).toMatchObject([{ Path: "pic", Metadata: metadata }]);
  });
}

function restic(): void {
  test("backs up, restores, prunes and checks", async () => {
    await cluster.shell(
      "restic",
      `restic backup tree big
      restic restore latest --target back
      diff -r tree back/tree
      cmp big back/big
      rm big
      restic backup tree
      restic forget --keep-last 1 --group-by host --prune
      restic check --read-data`,
    );
  });
}

function curl(): void {
  test("signs uploads and downloads", async () => {
    const unsigned = '-H "x-amz-content-sha256: UNSIGNED-PAYLOAD"';
    const listing = await cluster.shell(
      "curl",
      `bucket=${cluster.endpoint}/curl
      s3curl -X PUT $bucket
      s3curl ${unsigned} -T big $bucket/with%20space%2B
      s3curl $bucket/with%20space%2B | cmp - big
      s3curl "$bucket?list-type=2&prefix=with"
      s3curl -X DELETE $bucket/with%20space%2B
      s3curl -X DELETE $bucket`,
    );
    expect(listing).toContain("<Key>with space+</Key>");
  });
}

function s3fs(): void {
  test("mounts a bucket as a directory", async () => {
    await createBucket("photos");
    await cluster.shell(
      "s3fs",
      `trap 'fusermount -uz photos' EXIT
      cp -r tree big photos
      mv photos/big photos/moved
      diff -r tree photos/tree
      cmp big photos/moved
      rm -r photos/tree
      test "$(ls photos)" = moved`,
    );
  });
}

/** Containers often have the device but no permission to open it. */
function checkFuse(): string | undefined {
  try {
    closeSync(openSync(FUSE, "r+"));
    return undefined;
  } catch (error) {
    return `needs ${FUSE}: ${error instanceof Error ? error.message : error}`;
  }
}

async function createBucket(name: string): Promise<void> {
  await awsSdk().send(new CreateBucketCommand({ Bucket: name }));
}

function awsSdk(): S3Client {
  return evaluate(cluster.setup("AWS SDK for JavaScript"), { S3Client });
}

function minioSdk(): MinioClient {
  return evaluate(cluster.setup("minio for JavaScript"), { Client: MinioClient });
}

function boto3(): void {
  test("does multipart uploads, presigns, lists and deletes with signature versions 2 and 4", async () => {
    const scenario = await readFile(new URL("boto3-scenario.py", import.meta.url), "utf8");
    await cluster.run(PYTHON, ["-c", `${cluster.setup("boto3")}\n${scenario}`]);
  });
}

function awsJavaScript(): void {
  test("uploads a stream with a trailing checksum", async () => {
    const s3 = awsSdk();
    const target = { Bucket: "sdk-stream", Key: "naïve + 100%" };
    await s3.send(new CreateBucketCommand(target));
    const { length } = await readFile(cluster.big);
    const Body = createReadStream(cluster.big);
    const put = await s3.send(new PutObjectCommand({ ...target, Body, ContentLength: length }));
    // The SDK verifies the download against the stored checksum.
    const download = await s3.send(new GetObjectCommand(target));
    expect(download.ChecksumCRC32).toBe(assertDefined(put.ChecksumCRC32, "a checksum by default"));
    await cluster.expectBig(await assertDefined(download.Body, "a body").transformToByteArray());
  });

  test("does a multipart upload, presigns a URL and lists", async () => {
    const s3 = awsSdk();
    const target = { Bucket: "sdk-upload", Key: "folder/big" };
    await s3.send(new CreateBucketCommand(target));
    const Body = createReadStream(cluster.big);
    const done = await new Upload({ client: s3, params: { ...target, Body } }).done();
    expect(done.ETag).toMatch(/-4"$/);
    const link = await fetch(await getSignedUrl(s3, new GetObjectCommand(target)));
    await cluster.expectBig(await link.arrayBuffer());
    const top = await s3.send(new ListObjectsV2Command({ Bucket: target.Bucket, Delimiter: "/" }));
    expect(top.CommonPrefixes).toEqual([{ Prefix: "folder/" }]);
  });
}

function minio(): void {
  test("does a multipart upload and a POST upload, lists and deletes", async () => {
    const s3 = minioSdk();
    const bucket = "minio";
    await s3.makeBucket(bucket);
    await s3.putObject(bucket, "folder/naïve + 100%", createReadStream(cluster.big));
    const back = join(await cluster.home(), "back");
    await s3.fGetObject(bucket, "folder/naïve + 100%", back);
    await cluster.expectBig(await readFile(back));

    const policy = s3.newPostPolicy();
    policy.setBucket(bucket);
    policy.setKey("form");
    policy.setExpires(new Date(Date.now() + 60_000));
    const { postURL, formData } = await s3.presignedPostPolicy(policy);
    const form = new FormData();
    for (const [name, value] of Object.entries(formData)) form.append(name, value);
    form.append("file", new Blob(["hello"]));
    expect((await fetch(postURL, { method: "POST", body: form })).ok).toBe(true);

    const names: string[] = [];
    for await (const { name } of s3.listObjectsV2(bucket, "", true)) names.push(name);
    expect(names).toEqual(["folder/naïve + 100%", "form"]);
    await s3.removeObjects(bucket, names);
    await s3.removeBucket(bucket);
  });

  test("sets, gets and removes bucket tags", async () => {
    const s3 = minioSdk();
    await s3.makeBucket("minio-tags");
    await s3.setBucketTagging("minio-tags", { team: "storage" });
    expect(await s3.getBucketTagging("minio-tags")).toEqual([{ Key: "team", Value: "storage" }]);
    await s3.removeBucketTagging("minio-tags");
    await expect(s3.getBucketTagging("minio-tags")).rejects.toMatchObject({ code: "NoSuchTagSet" });
  });
}

/** Evaluates a documented snippet that defines `s3`, supplying its imports. */
function evaluate<Client>(block: string, imported: Readonly<Record<string, unknown>>): Client {
  const body = `${block.replace(/^import .*$/gm, "")}\nreturn s3;`;
  return new Function(...Object.keys(imported), body)(...Object.values(imported));
}
