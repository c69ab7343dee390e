import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import {
  CreateBucketCommand,
  GetObjectCommand,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { readLayout } from "../../../../agent/layout/data-directory.ts";
import type { ConnectionInfo } from "../../../../agent/local/local-cluster.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { runInProcess } from "../../kelp-command.ts";

const OBJECT = { Bucket: "photos", Key: "one" };
const POLL = { timeout: 60_000, interval: 250 };

const directory = useTemporaryDirectory(beforeEach);
const kelp = (...args: string[]) => runInProcess([...args, "--dir", directory]);

async function runProcess(...args: string[]): Promise<string> {
  const all = [KELP_SCRIPT, ...args, "--dir", directory];
  return (await promisify(execFile)(process.execPath, all)).stdout;
}

const fsck = (osd: number) => runInProcess(["osd", "fsck", "--dir", join(directory, `osd.${osd}`)]);
const untilRepaired = () =>
  expect.poll(() => readLayout(directory)?.corruptReplica, POLL).toBeUndefined();

test("scrub detects and repairs a corrupted replica, also across a restart", async () => {
  const options = ["--port", "0", "--monitors", "1", "--osds", "3"];
  const up = (...args: string[]) => runProcess("up", "--detach", "--json", ...args);
  try {
    const { s3 }: ConnectionInfo = JSON.parse(await up(...options));
    const client = new S3Client({
      endpoint: s3.endpoint,
      region: "us-east-1",
      forcePathStyle: true,
      credentials: { accessKeyId: s3.accessKey, secretAccessKey: s3.secretKey },
    });
    onTestFinished(() => client.destroy());
    const refusal = async (osd: number) =>
      (await kelp("osd", "corrupt", `${osd}`)).err.replaceAll(/\s+/g, " ");
    await expect.poll(() => refusal(1), POLL).toMatch(/osd\.1 .*64 KiB/);
    await kelp("pool", "create", "pairs", "1", "--size", "2");
    await kelp("object", "put", "pairs", "a", fileURLToPath(import.meta.url));
    const { acting } = JSON.parse(
      (await kelp("pg", "map", "--pool", "pairs", "--object", "a", "--json")).out,
    );
    await expect.poll(() => refusal(acting.primary), POLL).toContain("too little redundancy");
    const body = randomBytes(300_000);
    await client.send(new CreateBucketCommand({ Bucket: OBJECT.Bucket }));
    await client.send(new PutObjectCommand({ ...OBJECT, Body: body }));

    const { out } = await kelp("osd", "corrupt", "1");
    const [replica = "no replica"] = /the replica of "\S+" in PG \S+ on osd\.1/.exec(out) ?? [];
    expect(out).toContain(`corrupted ${replica}`);
    expect(await refusal(2)).toContain(replica);
    const readLog = async () => (await kelp("log")).out;
    await expect.poll(readLog, POLL).toContain("cleared: PG_DAMAGED");
    await untilRepaired();
    expect(await readLog()).toContain("1 pg inconsistent (PG_DAMAGED)");
    expect(await readLog()).toContain(`deep scrub found a checksum error in ${replica}`);
    await expect.poll(readLog, POLL).toContain(`deep scrub repaired ${replica}`);

    await expect.poll(async () => (await kelp("osd", "corrupt", "2")).exitCode, POLL).toBe(0);
    await runProcess("down");
    expect(await fsck(1)).toMatchObject({ exitCode: 0 });
    expect((await fsck(2)).out).toContain("missing or corrupt");
    await up();
    await untilRepaired();
    await expect.poll(readLog, POLL).toMatch(/deep scrub repaired .* on osd\.2/);
    const { Body } = await client.send(new GetObjectCommand(OBJECT));
    expect(body.equals((await Body?.transformToByteArray()) ?? Buffer.of())).toBe(true);
  } finally {
    await runProcess("down");
  }
  expect(await fsck(2)).toMatchObject({ exitCode: 0 });
});
