/** The tests run in order, after the cluster that made the backups has been destroyed. */
import * as fs from "node:fs";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import type { Item } from "../../../../admin/backup/extract/extract.ts";
import { runInProcess } from "../../../cli/kelp-command.ts";
import { spawnKelp } from "../../../harness/cluster/daemon.ts";
import { useLocalCluster } from "../../../harness/cluster/local-cluster.ts";
import { temporaryDirectory, useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { describeDirectory } from "./fixture.ts";
import { CUSTOMER_OBJECT, createSampleBackup, expectExtracted } from "./sample-backup.ts";

const remote = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd", "--no-nfs");
const directory = useTemporaryDirectory(beforeAll);
const command = ["backup", "extract", "--backup-key", join(directory, "key")];
const fromCopy = [...command, "--from", join(directory, "bucket")];
let finishedMs: number[] = [];
let newest: Record<string, string> = {};

beforeAll(async () => {
  ({ finishedMs } = await createSampleBackup({
    directory,
    remote: remote.info.s3,
    bucket: "vault",
  }));
  newest = describeDirectory(join(directory, "expected/3"));
});

/** Forwards requests to the remote, and records their methods. It holds back those after `limit`. */
async function startProxy(limit = Infinity) {
  const methods: string[] = [];
  const server = createServer((incoming, response) => {
    const { method = "", url, headers } = incoming;
    if (url?.includes("-chunk-") && methods.filter((each) => each === "chunk").length >= limit) {
      methods.push("held");
      return;
    }
    methods.push(method, ...(url?.includes("-chunk-") ? ["chunk"] : []));
    const forwarded = request(remote.info.s3.endpoint + url, { method, headers }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)),
    );
    incoming.pipe(forwarded.on("error", () => response.destroy()));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  onTestFinished(() => server.close().closeAllConnections());
  const from = `http://127.0.0.1:${(server.address() as AddressInfo).port}/vault`;
  const { accessKey, secretKey } = remote.info.s3;
  const env = { AWS_ACCESS_KEY_ID: accessKey, AWS_SECRET_ACCESS_KEY: secretKey };
  return {
    methods,
    start: (...args: string[]) => spawnKelp([...command, "--from", from, ...args], { env }),
  };
}

test("returns every byte of each backup from a copy of the bucket", async () => {
  await expectExtracted(directory, finishedMs);
});

test("lists the backups and their contents, and verifies them", async () => {
  const json = async (...args: string[]) => {
    const { out, err, exitCode } = await runInProcess([...fromCopy, "--json", ...args]);
    expect(exitCode, err).toBe(0);
    return JSON.parse(out);
  };
  const { backups } = await json();
  expect(backups.filter(({ name }: Item) => name === "clone").length).toBeGreaterThanOrEqual(3);
  const { Bucket, Key } = CUSTOMER_OBJECT;
  expect((await json(`s3://${Bucket}`)).items).toContainEqual(
    expect.objectContaining({ name: `s3://${Bucket}/${Key}`, note: "SSE-C" }),
  );
  // The SSE-C object and three noncurrent versions are verified too.
  const files = Object.values(newest).filter((each) => each !== "empty").length + 4;
  const verified = await json("--verify");
  expect(verified).toMatchObject({ items: [], problems: 0 });
  expect(verified.files).toBeGreaterThanOrEqual(files);
});

test("resumes after each kill, and only reads from the remote", async () => {
  const root = temporaryDirectory();
  for (const limit of [3, 12, 12]) {
    const { methods, start } = await startProxy(limit);
    const killed = start("--to", root);
    await killed.until("a request is held", () => methods.includes("held"));
    await killed.kill("SIGKILL");
    for (const [path, each] of Object.entries(describeDirectory(root)))
      if (each !== "empty")
        expect(each.split(" ").at(-1), path).toBe(newest[path]?.split(" ").at(-1));
  }
  const { methods, start } = await startProxy();
  const { code, stdout } = await start("--to", root, "--json").waitForExit();
  expect([code, JSON.parse(stdout).existing > 0]).toEqual([0, true]);
  expect(describeDirectory(root)).toEqual(newest);
  expect(fs.readdirSync(join(root, ".kelp-extract"))).toEqual(["journal"]);
  const earlier = start("--verify", "--at", new Date().toISOString());
  expect(await earlier.waitForExit()).toMatchObject({ code: 0 });
  expect(methods.filter((each) => !["GET", "HEAD", "chunk"].includes(each))).toEqual([]);
});

test("extracts the rest after damage, and fails", async () => {
  const [copy, root] = [temporaryDirectory(), temporaryDirectory()];
  fs.cpSync(join(directory, "bucket"), copy, { recursive: true });
  const [shared = ""] = fs.globSync(`${copy}/*/shared/*/1/*chunk*`);
  fs.rmSync(shared);
  const args = [...command, "--from", copy, "--json"];
  const { out, exitCode } = await runInProcess([...args, "--to", root]);
  const failed = JSON.parse(out).items.filter(({ outcome }: Item) => outcome === "failed");
  expect([exitCode, failed.at(-1).file]).toEqual([1, "damaged/volumes/disk.img"]);
  const { "volumes/disk.img": image, ...rest } = newest;
  const { "damaged/volumes/disk.img": damaged, ...extracted } = describeDirectory(root);
  expect(extracted).toEqual(rest);
  expect(damaged).not.toBe(image);
  expect((await runInProcess([...args, "--verify"])).exitCode).toBe(1);
});

test("a wrong key is an error, and creates no destination", async () => {
  const root = temporaryDirectory();
  fs.writeFileSync(join(root, "key"), "0".repeat(64));
  const args = [...fromCopy, "--backup-key", join(root, "key"), "--to", join(root, "out")];
  expect((await runInProcess(args)).exitCode).toBe(3);
  expect(fs.readdirSync(root)).toEqual(["key"]);
});
