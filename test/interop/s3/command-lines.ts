/**
 * Tests of command-line S3 clients. Downloads are compared byte for byte with `cmp` and `diff -r`.
 */
import { createHash } from "node:crypto";
import { closeSync, openSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { describe, expect, test } from "vitest";
import { interopTool } from "../../support/interop.ts";
import { createBucket } from "./libraries.ts";
import type { S3Cluster } from "./s3-cluster.ts";

const FUSE = "/dev/fuse";

export function describeCommandLineClients(cluster: () => S3Cluster): void {
  interopTool({ command: "aws", debianPackage: "awscli" })("aws CLI", () => awsCli(cluster));
  interopTool({ command: "s3cmd", debianPackage: "s3cmd" })("s3cmd", () => s3cmd(cluster));
  interopTool({ command: "rclone", debianPackage: "rclone" })("rclone", () => rclone(cluster));
  interopTool({ command: "restic", debianPackage: "restic" })("restic", () => restic(cluster));
  interopTool({ command: "curl", debianPackage: "curl" })("curl", () => curl(cluster));
  const reason = checkFuse();
  if (reason !== undefined) describe.skip(`s3fs (${reason})`, () => s3fs(cluster));
  else interopTool({ command: "s3fs", debianPackage: "s3fs" })("s3fs", () => s3fs(cluster));
}

function awsCli(cluster: () => S3Cluster): void {
  test("syncs a directory in both directions and removes the bucket", async () => {
    const listing = await cluster().shell(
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

  test("does a multipart upload and presigns a URL", async () => {
    await createBucket(cluster(), "aws-large");
    const out = await cluster().shell(
      "aws CLI",
      `aws s3 cp --quiet big s3://aws-large/big
      aws s3 cp --quiet s3://aws-large/big back
      cmp big back
      aws s3 presign s3://aws-large/big`,
    );
    const link = await fetch(out.trimEnd());
    expect(link.headers.get("etag")).toMatch(/-3"$/);
    await cluster().expectBig(await link.arrayBuffer());
  });

  test("uploads and verifies a SHA-256 checksum", async () => {
    await createBucket(cluster(), "aws-sums");
    const out = await cluster().shell(
      "aws CLI",
      `aws s3api put-object --bucket aws-sums --key big --body big --checksum-algorithm SHA256
      aws s3api get-object --bucket aws-sums --key big --checksum-mode ENABLED back > /dev/null
      cmp big back`,
    );
    const digest = createHash("sha256").update(await readFile(cluster().big));
    expect(JSON.parse(out).ChecksumSHA256).toBe(digest.digest("base64"));
  });
}

function s3cmd(cluster: () => S3Cluster): void {
  test("puts, gets, syncs and deletes", async () => {
    const out = await cluster().shell(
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

function rclone(cluster: () => S3Cluster): void {
  test("syncs both ways, checks, copies and deletes", async () => {
    const out = await cluster().shell(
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
    const left = ["copy", ...tree.map((name) => `tree/${name}`)];
    expect(out.trimEnd().split("\n").toSorted()).toEqual(left);
  });

  test("the backup procedure in docs/how-to/operations.md keeps object metadata", async () => {
    const manual = await readFile("docs/how-to/operations.md", "utf8");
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
    const out = await cluster().shell(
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

function restic(cluster: () => S3Cluster): void {
  test("backs up, restores, prunes and checks", async () => {
    await cluster().shell(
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

function curl(cluster: () => S3Cluster): void {
  test("signs uploads and downloads", async () => {
    const unsigned = '-H "x-amz-content-sha256: UNSIGNED-PAYLOAD"';
    const listing = await cluster().shell(
      "curl",
      `bucket=${cluster().endpoint}/curl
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

function s3fs(cluster: () => S3Cluster): void {
  test("mounts a bucket as a directory", async () => {
    await createBucket(cluster(), "photos");
    await cluster().shell(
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
