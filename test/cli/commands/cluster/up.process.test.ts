import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import {
  CreateBucketCommand,
  GetObjectCommand,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { writeLayout } from "../../../../agent/layout/data-directory.ts";
import type { ConnectionInfo } from "../../../../agent/local/local-cluster.ts";
import { newLayout } from "../../../../agent/local/local-layout.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { sendFourLetterWord } from "../../../../cluster/coordination/four-letter-word.ts";
import { fetchBounded } from "../../../../cluster/net/bounded-fetch.ts";
import { REAL_MACHINE } from "../../../../cluster/runtime/real-machine.ts";
import { signingClient } from "../../../admin/api/api-client.ts";
import { spawnKelp } from "../../../harness/cluster/daemon.ts";
import { listShellCommands } from "../../../harness/guides.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { runInProcess } from "../../kelp-command.ts";

const directory = useTemporaryDirectory(beforeEach);

describe("kelp up refuses to start", () => {
  const up = (...args: string[]) => runInProcess(["up", "--dir", directory, ...args]);

  test.each([
    [["--monitors", "2"], /1, 3 or 5/],
    [["--port", "70000"], /--port .*65000.*70000/],
    [["--listen", "0.0.0.0:9000"], /--listen/],
    [["--listen", "203.0.113.77"], /203.0.113.77/],
    [["--osds", "0"], /--osds/],
  ])("with %o", async (args, why) => {
    expect(await up(...args)).toMatchObject({ exitCode: 2, err: expect.stringMatching(why) });
  });

  test("in a directory with unrelated files", async () => {
    await writeFile(join(directory, "thesis.txt"), "");
    expect((await up()).err).toMatch(/thesis\.txt.*use an empty directory/);
  });

  test("with fewer OSDs than the existing cluster has", async () => {
    await writeLayout(directory, newLayout("x", {}));
    const { exitCode, err } = await up("--osds", "2");
    expect([exitCode, err]).toEqual([3, expect.stringMatching(/it has 4 OSDs[\s\S]*--fresh/)]);
  });
});

/** Lists the processes whose command line mentions the data directory. */
async function processes(): Promise<string[]> {
  const text = await new Promise<string>((resolve, reject) => {
    execFile("ps", ["-eo", "pid,args"], (error, out) => (error ? reject(error) : resolve(out)));
  });
  return text.split("\n").filter((line) => line.includes(directory));
}

/** Returns the last PID that appears in a daemon's log. */
async function pidIn(log: string): Promise<number> {
  const text = await readFile(join(directory, "log", log), "utf8");
  const pids = [...text.matchAll(/"pid":(\d+)/g)].map(([, pid]) => Number(pid));
  // Never default to 0: signalling PID 0 would hit the test runner's process group.
  return assertDefined(pids.at(-1), `a process in ${log}`);
}

function clientOf({ accessKey, secretKey, endpoint }: ConnectionInfo["s3"]): S3Client {
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  return new S3Client({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
}

async function textOf(
  client: S3Client,
  location: { Bucket: string; Key: string },
): Promise<string> {
  const { Body } = await client.send(new GetObjectCommand(location));
  return (await Body?.transformToString()) ?? "";
}

/** Returns the magic string with which an NBD server greets its clients. */
async function readGreeting(url = ""): Promise<string> {
  const { hostname, port } = new URL(url);
  const socket = connect(Number(port), hostname);
  const [greeting] = await once(socket, "data").finally(() => socket.destroy());
  return greeting.toString("latin1", 0, 8);
}

const OBJECT = { Bucket: "photos", Key: "one" };

test("starts a cluster, restarts crashed daemons and leaves no processes behind", async () => {
  const up = spawnKelp(["up", "--json", "--port", "0", "--dir", directory]);
  try {
    const { s3, swift, nbd, admin, dir, zookeeper }: ConnectionInfo = JSON.parse(
      await up.waitForLine(/^\{/),
    );
    expect(dir).toBe(directory);
    for (const monitor of zookeeper.split(",")) {
      const options = { ...REAL_MACHINE, timeoutMs: 10_000 };
      expect(await sendFourLetterWord(monitor, "ruok", options)).toEqual({ text: "imok" });
    }
    const client = clientOf(s3);
    await client.send(new CreateBucketCommand({ Bucket: OBJECT.Bucket }));
    await client.send(new PutObjectCommand({ ...OBJECT, Body: "a picture" }));
    const login = { "x-auth-user": swift.user, "x-auth-key": swift.key };
    const { headers } = await fetch(swift.authUrl, { headers: login });
    const download = await fetch(`${headers.get("x-storage-url")}/photos/one`, {
      headers: { "x-auth-token": headers.get("x-auth-token") ?? "" },
    });
    expect(await download.text()).toBe("a picture");
    // The printed key is not an admin.
    const api = signingClient(admin, "admin", s3);
    expect(await api.send("GET", "/v1/buckets")).toMatchObject({ status: 200 });
    expect(await api.send("GET", "/v1/health")).toMatchObject({ status: 403 });
    expect(await readGreeting(nbd)).toBe("NBDMAGIC");
    const nbdPid = await pidIn("nbd.1.log");
    process.kill(nbdPid, "SIGKILL");
    const killedPid = await pidIn("osd.1.log");
    process.kill(killedPid, "SIGKILL");
    await expect.poll(() => pidIn("osd.1.log")).not.toBe(killedPid);
    expect(await textOf(client, OBJECT)).toBe("a picture");
    client.destroy();
    await expect.poll(() => pidIn("nbd.1.log")).not.toBe(nbdPid);
    await expect.poll(() => readGreeting(nbd)).toBe("NBDMAGIC");
    expect(await processes()).toHaveLength(11);
    const killCommand = spawnKelp(["osd", "kill", "2", "--dir", directory]);
    await killCommand.waitForLine(/osd\.2 killed/);
    expect((await processes()).filter((line) => line.includes("osd.2"))).toEqual([]);
  } finally {
    await up.kill("SIGINT");
  }
  expect(up.exitCode).toBe(0);
  expect(await processes()).toEqual([]);
});

test("data survives kelp down and kelp up", async () => {
  const kelp = async (...args: string[]): Promise<string> => {
    const all = [KELP_SCRIPT, ...args, "--dir", directory];
    return (await promisify(execFile)(process.execPath, all)).stdout;
  };
  const up = async (...args: string[]): Promise<ConnectionInfo> =>
    JSON.parse(await kelp("up", "--detach", "--json", ...args));
  try {
    const { s3, nbd, nfs } = await up("--port", "0", "--monitors", "1", "--osds", "1");
    const client = clientOf(s3);
    await client.send(new CreateBucketCommand({ Bucket: OBJECT.Bucket }));
    await client.send(new PutObjectCommand({ ...OBJECT, Body: "a picture" }));
    await kelp("down");
    expect(await processes()).toEqual([]);
    expect(await up()).toMatchObject({ s3, nbd, nfs });
    const status = await kelp("status");
    expect(status).toContain(`1 server: ${nbd}\niscsi     1 server: 127.0.0.1:`);
    expect(status).toContain(`\nnfs       1 server: ${nfs}\n`);
    const versions = await kelp("versions");
    expect(versions).toMatch(/^nbd .*\nnfs /m);
    expect(versions.match(/(?<=^Release )[^,]+/gm)).toEqual([(await kelp("--version")).trim()]);
    expect(versions).not.toMatch(/^.{81}/m);
    expect(await textOf(client, OBJECT)).toBe("a picture");
    client.destroy();
  } finally {
    await kelp("down");
  }
});

test("shuts down gracefully on repeated SIGHUP", async () => {
  const small = ["--port", "0", "--monitors", "1", "--osds", "1", "--no-nbd", "--no-nfs"];
  const up = spawnKelp(["up", "--json", ...small, "--dir", directory]);
  try {
    expect(await up.waitForLine(/^\{/)).not.toMatch(/"nbd"|"nfs"/);
  } finally {
    const again = setInterval(() => void up.kill("SIGHUP"), 10);
    await up.kill("SIGHUP");
    clearInterval(again);
  }
  expect(up.exitCode).toBe(0);
  expect(await processes()).toEqual([]);
});

test("kelp down succeeds if no cluster is running", async () => {
  const { out, exitCode } = await runInProcess(["down", "--dir", "/nowhere"]);
  expect([out, exitCode]).toEqual([expect.stringContaining("/nowhere"), 0]);
});

test("--single serves preset buckets from one process, and takes new keys and addresses", async () => {
  const start = async (secret: string, ...args: string[]) => {
    const env = { KELP_ACCESS_KEY: "app", KELP_SECRET_KEY: secret, KELP_BUCKETS: "photos" };
    const options = ["--single", "--tls", "--port", "0", "--dir", directory, ...args];
    const up = spawnKelp(["up", ...options], { env });
    onTestFinished(() => up.kill());
    await up.waitForLine(/^ {2}https:/);
    expect(up.stdout).not.toContain("#/sign-in");
    expect(up.stdout + up.stderr).not.toContain(secret);
    return up;
  };
  const kelp = (line: string) => runInProcess([...line.split(" "), "--dir", directory]);
  const s3 = (secret: string, line: string) =>
    kelp(`s3 ${line} --access-key app --secret-key ${secret}`);
  const first = await start("first-secret");
  expect(await processes()).toHaveLength(1);
  expect(await s3("first-secret", "cp LICENSE s3://photos/")).toMatchObject({ exitCode: 0 });
  expect(await kelp("restart --rolling --force")).toMatchObject({ exitCode: 0 });
  await first.kill("SIGTERM");
  expect(first.exitCode).toBe(0);
  const second = await start("second-secret", "--listen", "127.0.0.2");
  expect(second.stdout).toContain("https://127.0.0.2:");
  expect((await s3("second-secret", "ls s3://photos")).out).toContain("LICENSE");
  expect((await s3("first-secret", "ls s3://photos")).err).toContain("SignatureDoesNotMatch");
  await second.kill();
}, 90_000);

test("a plain dashboard port also serves HTTPS under the name of the chart's Service", async () => {
  const args = ["up", "--single", "--json", "--port", "0", "--dir", directory];
  const up = spawnKelp(args, { env: { KELP_DASHBOARD_HOST: "localhost" } });
  onTestFinished(() => up.kill());
  const url = new URL("/healthz", JSON.parse(await up.waitForLine(/^\{/)).dashboard);
  const { out: ca } = await runInProcess(["auth", "ca", "--dir", directory]);
  for (const protocol of ["http:", "https:"]) {
    url.protocol = protocol;
    expect((await fetchBounded(url, { ca }, 60_000)).ok).toBe(true);
  }
  await up.kill("SIGINT");
}, 120_000);

test("the README's quick start works", async () => {
  const readme = await readFile("README.md", "utf8");
  const section = readme.split(/^## /m).find((text) => text.startsWith("Quick start"));
  const [start, ...commands] = listShellCommands(assertDefined(section, "the quick start"));
  const shell = async (line: string) => {
    // If npx did not find the command in this clone, it would download an unrelated package.
    const script = `npx() { shift; "$NODE" "$KELP" "$@"; }\n${line}`;
    const env = { ...process.env, NODE: process.execPath, KELP: KELP_SCRIPT, KELP_DIR: directory };
    return (await promisify(execFile)("sh", ["-ec", script], { env })).stdout;
  };
  // .ci/run has run `npm ci`.
  expect(start).toBe("npm ci && npm start");
  const { s3 }: ConnectionInfo = JSON.parse(
    await shell("npm start --silent -- --detach --json --port 0"),
  );
  try {
    const downloads: string[] = [];
    for (const command of commands) {
      if (command === "npx kelp watch") {
        const watch = spawnKelp(["watch", "--dir", directory]);
        const isHealed = () => watch.stdout.includes("HEALTH_OK; OSDs: 3 of 4 up, 3 in");
        await watch
          .until("the cluster has healed", isHealed, { timeoutMs: 180_000 })
          .finally(() => watch.kill("SIGINT"));
        continue;
      }
      const output = await shell(command.replace("http://127.0.0.1:9000", s3.endpoint));
      if (command.startsWith("curl http")) downloads.push(output);
    }
    expect(downloads).toEqual([readme, readme]);
  } finally {
    await shell("npx kelp down");
  }
});
