import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import {
  CreateBucketCommand,
  GetObjectCommand,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { writeLayout } from "../../../../cli/local-cluster/data-directory.ts";
import { newLayout } from "../../../../cli/local-cluster/layout.ts";
import type { Ready } from "../../../../cli/local-cluster/ready-report.ts";
import { present } from "../../../../cluster/base/assert.ts";
import { Daemon } from "../../../monitor/cluster/daemon.ts";
import { KELP_SCRIPT } from "../../../support/kelp-script.ts";
import { KelpCommand, type Outcome } from "../../kelp-command.ts";

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-up-"));
});
afterEach(async () => {
  await rm(directory, { recursive: true });
});

describe("nothing starts, and nothing is changed", () => {
  async function up(...words: string[]): Promise<Outcome> {
    const kelp = await KelpCommand.start();
    const outcome = await kelp.run("up", "--dir", directory, ...words);
    await kelp.stop();
    return outcome;
  }

  test.each([
    [["--monitors", "2"], /1, 3 or 5/],
    [["--port", "70000"], /70000 is no port/],
    [["--osds", "0"], /--osds/],
  ])("for %o", async (words, why) => {
    expect(await up(...words)).toMatchObject({ exitCode: 2, err: expect.stringMatching(why) });
  });

  test("where something else is in the directory", async () => {
    await writeFile(join(directory, "thesis.txt"), "");
    expect((await up()).err).toMatch(/thesis\.txt.*name an empty directory/);
  });

  test("for fewer OSDs than there are", async () => {
    await writeLayout(directory, newLayout("x", {}));
    const { exitCode, err } = await up("--osds", "2");
    expect([exitCode, err]).toEqual([3, expect.stringMatching(/it has 4 OSDs[\s\S]*--fresh/)]);
  });
});

/** Whoever has the directory's name among its words. */
async function processes(): Promise<string[]> {
  const text = await new Promise<string>((resolve, reject) => {
    execFile("ps", ["-eo", "pid,args"], (error, out) => (error ? reject(error) : resolve(out)));
  });
  return text.split("\n").filter((line) => line.includes(directory));
}

/** The process that writes it now. */
async function pidIn(log: string): Promise<number> {
  const text = await readFile(join(directory, "log", log), "utf8");
  const pids = [...text.matchAll(/"pid":(\d+)/g)].map(([, pid]) => Number(pid));
  // Never 0, which would be the whole process group of whoever runs the tests.
  return present(pids.at(-1), `a process in ${log}`);
}

/** Also of the admin API, which is signed in the same way. */
function clientOf({ accessKey, secretKey }: Ready["s3"], endpoint: string): S3Client {
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  return new S3Client({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
}

async function textOf(client: S3Client, place: { Bucket: string; Key: string }): Promise<string> {
  const { Body } = await client.send(new GetObjectCommand(place));
  return (await Body?.transformToString()) ?? "";
}

const PLACE = { Bucket: "photos", Key: "one" };

test("a cluster starts, keeps an object, gets back who is killed, and leaves no process", async () => {
  const up = new Daemon(KELP_SCRIPT, ["up", "--json", "--port", "0", "--dir", directory]);
  try {
    const { s3, admin, dir }: Ready = JSON.parse(await up.line(/^\{/));
    expect(dir).toBe(directory);
    const client = clientOf(s3, s3.endpoint);
    await client.send(new CreateBucketCommand({ Bucket: PLACE.Bucket }));
    await client.send(new PutObjectCommand({ ...PLACE, Body: "a picture" }));
    const operator = clientOf(s3, admin);
    const health = await textOf(operator, { Bucket: "v1", Key: "health" });
    expect(JSON.parse(health)).toMatchObject({ status: expect.stringMatching(/^HEALTH_/) });
    operator.destroy();
    const killed = await pidIn("osd.1.log");
    process.kill(killed, "SIGKILL");
    await expect.poll(() => pidIn("osd.1.log"), { timeout: 10_000 }).not.toBe(killed);
    expect(await textOf(client, PLACE)).toBe("a picture");
    client.destroy();
    expect(await processes()).toHaveLength(9);
    const order = new Daemon(KELP_SCRIPT, ["osd", "kill", "2", "--dir", directory]);
    await order.line(/osd\.2 is killed/);
    expect((await processes()).filter((line) => line.includes("osd.2"))).toEqual([]);
  } finally {
    await up.end("SIGINT");
  }
  expect(up.exitCode).toBe(0);
  expect(await processes()).toEqual([]);
}, 60_000);

test("what was stored is there after kelp down and another kelp up", async () => {
  const kelp = async (...words: string[]): Promise<string> => {
    const all = [KELP_SCRIPT, ...words, "--dir", directory];
    return (await promisify(execFile)(process.execPath, all)).stdout;
  };
  const up = async (...words: string[]): Promise<Ready> =>
    JSON.parse(await kelp("up", "--detach", "--json", ...words));
  try {
    const { s3 } = await up("--port", "0", "--monitors", "1", "--osds", "1");
    const client = clientOf(s3, s3.endpoint);
    await client.send(new CreateBucketCommand({ Bucket: PLACE.Bucket }));
    await client.send(new PutObjectCommand({ ...PLACE, Body: "a picture" }));
    await kelp("down");
    expect(await processes()).toEqual([]);
    expect((await up()).s3).toEqual(s3);
    expect(await textOf(client, PLACE)).toBe("a picture");
    client.destroy();
  } finally {
    await kelp("down");
  }
}, 60_000);

test("a terminal that is closed ends it in order, however often that is said", async () => {
  const small = ["--port", "0", "--monitors", "1", "--osds", "1"];
  const up = new Daemon(KELP_SCRIPT, ["up", "--json", ...small, "--dir", directory]);
  try {
    await up.line(/^\{/);
  } finally {
    const again = setInterval(() => void up.end("SIGHUP"), 10);
    await up.end("SIGHUP");
    clearInterval(again);
  }
  expect(up.exitCode).toBe(0);
  expect(await processes()).toEqual([]);
}, 60_000);
