/** Shares a bucket and backs up all buckets with rclone, as in docs/how-to/users.md. */
import { expect, onTestFinished, test } from "vitest";
import { interopTool } from "../../harness/interop.ts";
import { S3Cluster } from "./s3-cluster.ts";

interopTool({ command: "rclone", debianPackage: "rclone" })("rclone", () => {
  test("uploads under a grant, and copies every bucket with a key that writes nothing", async () => {
    const cluster = await S3Cluster.start();
    onTestFinished(() => cluster.close());
    /** Creates a key, and returns an rclone remote that uses it. */
    const createRemote = async (...args: string[]) => {
      const { accessKey, secretKey } = JSON.parse(await cluster.kelp("user", ...args, "--json"));
      return `kelp,access_key_id=${accessKey},secret_access_key=${secretKey}:`;
    };
    const bob = await createRemote("create", "bob", "--groups", "staff");
    const carol = await createRemote("create", "carol", "--tenant", "acme");
    const backup = await createRemote("key", "create", "alice", "--read-all-buckets");
    await cluster.shell("rclone", "rclone mkdir kelp:team");
    await cluster.kelp(
      "bucket",
      "grant",
      "team",
      "--group",
      "staff",
      "--write",
      "--prefix",
      "inbox/",
    );
    const listing = await cluster.shell(
      "rclone",
      `rclone sync tree ${bob}bobs
      rclone sync tree ${carol}team
      rclone sync --s3-no-check-bucket --retries-sleep 1s tree ${bob}team/inbox/
      rclone check --download tree kelp:team/inbox
      refused() { rclone --retries 1 --s3-no-check-bucket "$@" 2>&1 | grep -q AccessDenied; }
      for bucket in bobs team; do
        refused copy tree ${backup}$bucket/new
        refused delete ${backup}$bucket
      done
      rclone sync --metadata ${backup} all
      for copy in bobs acme:team team/inbox; do diff -r tree all/$copy; done
      rclone sync ${bob} own
      rclone lsf ${bob}`,
    );
    expect(listing).toBe("bobs/\n");
    expect(await cluster.kelp("bucket", "ls")).toMatch(/^alice +shared +4 .* team$/m);
  }, 180_000);
});
